//! Groups of many pages, through a client sidecar with little memory.

use coterie_core::limits::{PAGE_BYTES_MAX, WATCHER_QUEUE_BYTES_MAX};
use coterie_proto::v1::group_event::Kind;
use coterie_proto::v1::groups_client::GroupsClient;
use coterie_proto::v1::{self, shards_event};
use coterie_sidecar::Node;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use crate::broken_link::until;
use crate::budgets::{LIMIT_BYTES, channel, limited, patient};
use crate::common::{Sidecar, begin_client};

const MEMBER_LIMIT_BYTES: u64 = 256 << 20;
const METADATA_BYTES: usize = 16_000;
/// They exceed the eighth of the memory limit that one answer may take.
const BEYOND_ONE_ANSWER: usize = 600;
const THREE_PAGES: usize = 150;

struct Crew {
    groups: GroupsClient<Channel>,
    ids: Vec<u64>,
    member: Sidecar,
    _client: Node,
}

fn join_request(brief: bool) -> v1::JoinRequest {
    let metadata = [("large".to_owned(), "x".repeat(METADATA_BYTES))].into();
    v1::JoinRequest { group: "crew".into(), metadata, ttl_ms: 3_600_000, brief, ..Default::default() }
}

fn ids(group: &v1::Group) -> Vec<u64> {
    group.members.iter().map(|member| member.id).collect()
}

impl Crew {
    async fn of(count: usize) -> Self {
        let member = Sidecar::start_with(limited(MEMBER_LIMIT_BYTES)).await;
        until(|| member.node.ready().is_ok()).await;
        let (client, port) = begin_client(limited(LIMIT_BYTES), "pod", &member.node, 60_000).await;
        until(|| client.ready().is_ok()).await;

        let mut groups = GroupsClient::new(channel(port).await).max_decoding_message_size(usize::MAX);
        let mut ids = Vec::new();
        for _ in 0..count {
            ids.push(groups.join(patient(join_request(true))).await.unwrap().into_inner().member.unwrap().id);
        }
        Self { groups, ids, member, _client: client }
    }

    async fn get(&mut self, page: &str) -> Result<v1::Group, Status> {
        let get = v1::GetGroupRequest { group: "crew".into(), page: page.into(), ..Default::default() };
        self.groups.get(patient(get)).await.map(tonic::Response::into_inner)
    }

    async fn step_down(&mut self) -> v1::Group {
        let step_down = v1::StepDownRequest { group: "crew".into(), ..Default::default() };
        self.groups.step_down(patient(step_down)).await.unwrap().into_inner()
    }

    /// Returns a position whose events the member has dropped. It keeps them up to an eighth of its memory.
    async fn forgotten_position(&mut self) -> String {
        let next_page = self.get("first").await.unwrap().next_page;
        for round in 0..MEMBER_LIMIT_BYTES / 8 / METADATA_BYTES as u64 {
            let metadata = [("large".to_owned(), format!("{round:0METADATA_BYTES$}"))].into();
            let set =
                v1::SetMetadataRequest { group: "crew".into(), member: self.ids[0], metadata, ..Default::default() };
            self.groups.set_metadata(patient(set)).await.unwrap();
        }
        next_page.rsplit_once('-').unwrap().1.to_owned()
    }

    async fn remove_last(&mut self) -> u64 {
        let leave = v1::LeaveRequest { group: "crew".into(), member: self.ids.pop().unwrap(), ..Default::default() };
        self.groups.leave(patient(leave.clone())).await.unwrap();
        leave.member
    }

    async fn watch(&mut self, after: String, paged: bool) -> Streaming<v1::GroupEvent> {
        let watch = v1::WatchRequest { group: "crew".into(), after, paged, ..Default::default() };
        self.groups.watch(patient(watch)).await.unwrap().into_inner()
    }
}

/// Reads the events of one snapshot or resync, and returns its members and its number of pages.
async fn view_of(events: &mut Streaming<v1::GroupEvent>) -> (Vec<u64>, usize) {
    let (mut members, mut pages) = (Vec::new(), 0);
    loop {
        let event = events.message().await.unwrap().unwrap();
        let Some(Kind::Snapshot(page) | Kind::Resync(page)) = event.kind else { panic!("{} is no view", event.id) };
        assert_eq!((page.continues, event.id.is_empty()), (pages > 0, !page.next_page.is_empty()));

        members.extend(ids(&page));
        pages += 1;
        if page.next_page.is_empty() {
            return (members, pages);
        }
    }
}

#[tokio::test]
async fn a_group_beyond_one_answer_is_read_in_pages_as_it_was_at_the_first() {
    let mut crew = Crew::of(BEYOND_ONE_ANSWER).await;
    assert!(crew.get("").await.unwrap_err().message().contains("read in pages"));

    let (expected, mut page) = (crew.ids.clone(), crew.get("first").await.unwrap());
    let (mut members, revision) = (ids(&page), page.revision);
    while !page.next_page.is_empty() {
        crew.remove_last().await;
        page = crew.get(&page.next_page).await.unwrap();
        assert!(page.continues && page.revision == revision);
        assert!(page.members.len() * METADATA_BYTES <= PAGE_BYTES_MAX);
        members.extend(ids(&page));
    }
    assert_eq!(members, expected);
}

#[tokio::test]
async fn pages_whose_view_is_lost_start_again_and_a_wrong_page_is_refused() {
    let mut crew = Crew::of(THREE_PAGES).await;
    let first = crew.get("first").await.unwrap();
    let (start, last_event) = first.next_page.rsplit_once('-').unwrap();
    let unpinned = format!("{start}-1.{}", last_event.split_once('.').unwrap().1);

    let again = crew.get(&unpinned).await.unwrap();
    assert_eq!((again.continues, ids(&again)), (false, ids(&first)));
    assert!(crew.get("second").await.unwrap_err().message().contains("page: is neither"));
}

#[tokio::test]
async fn a_write_and_a_join_return_all_members_of_a_group_that_fits_one_answer() {
    let mut crew = Crew::of(THREE_PAGES).await;
    let changed = crew.step_down().await;
    assert_eq!((ids(&changed), changed.next_page.as_str()), (crew.ids.clone(), ""));

    let member = crew.ids[100];
    let set = v1::SetMetadataRequest { group: "crew".into(), member, ..Default::default() };
    assert_eq!(crew.groups.set_metadata(patient(set)).await.unwrap().into_inner().id, member);

    let joined = crew.groups.join(patient(join_request(false))).await.unwrap().into_inner();
    crew.ids.push(joined.member.unwrap().id);
    assert_eq!(ids(&joined.group.unwrap()), crew.ids);
}

#[tokio::test]
async fn beyond_one_answer_a_write_points_to_the_pages_and_a_join_for_all_members_leaves_none_behind() {
    let mut crew = Crew::of(BEYOND_ONE_ANSWER).await;
    let changed = crew.step_down().await;
    assert_eq!((ids(&changed), changed.next_page.as_str(), changed.releasing), (Vec::new(), "first", true));

    let refused = crew.groups.join(patient(join_request(false))).await.unwrap_err();
    assert!(refused.message().contains("read in pages"), "{refused}");
    assert_eq!(view_of(&mut crew.watch(String::new(), true).await).await.0, crew.ids);
}

#[tokio::test]
async fn a_paged_listing_has_a_group_beyond_one_answer_without_its_metadata_and_a_small_one_whole() {
    let mut crew = Crew::of(BEYOND_ONE_ANSWER).await;
    crew.groups.join(patient(v1::JoinRequest { group: "small".into(), ..join_request(true) })).await.unwrap();
    let list = |paged| patient(v1::ListGroupsRequest { paged, ..Default::default() });

    let listed = crew.groups.list(list(true)).await.unwrap().into_inner().groups;
    let [large, small] = listed.as_slice() else { panic!("{} groups are listed", listed.len()) };
    assert_eq!((ids(large), large.next_page.as_str()), (crew.ids.clone(), "first"));
    assert!(large.members.iter().all(|member| member.metadata.is_empty()));
    assert_eq!((&small.members[0].metadata, small.next_page.as_str()), (&join_request(true).metadata, ""));

    assert!(crew.groups.list(list(false)).await.unwrap_err().message().contains("read in pages"));
}

#[tokio::test]
async fn a_snapshot_beyond_one_answer_arrives_in_pages_and_then_each_change() {
    let mut crew = Crew::of(BEYOND_ONE_ANSWER).await;
    let (expected, mut events) = (crew.ids.clone(), crew.watch(String::new(), true).await);
    let removed = crew.remove_last().await;

    assert_eq!(view_of(&mut events).await, (expected, 10));
    let event = events.message().await.unwrap().unwrap();
    assert!(matches!(event.kind, Some(Kind::Left(left)) if left.member == removed));
}

#[tokio::test]
async fn a_resync_beyond_one_answer_arrives_in_pages_and_suspends_a_watcher_without_pages_until_it_fits() {
    let mut crew = Crew::of(BEYOND_ONE_ANSWER).await;
    let position = crew.forgotten_position().await;
    assert_eq!(view_of(&mut crew.watch(position.clone(), true).await).await, (crew.ids.clone(), 10));

    let mut events = crew.watch(position, false).await;
    let connection = |state: v1::SessionState| Some(Kind::Connection(v1::Connection { state: state.into() }));
    assert_eq!(events.message().await.unwrap().unwrap().kind, connection(v1::SessionState::Suspended));

    // A watcher that leaves so large a view unread would be ended.
    let shrink = async {
        while crew.ids.len() > THREE_PAGES {
            crew.remove_last().await;
        }
    };
    let ((members, pages), ()) = tokio::join!(view_of(&mut events), shrink);
    assert!(members.starts_with(&crew.ids) && pages == 1);
    assert_eq!(events.message().await.unwrap().unwrap().kind, connection(v1::SessionState::Live));
}

#[tokio::test]
async fn a_barrier_counts_the_members_of_a_group_beyond_one_answer_also_after_a_resync() {
    let mut crew = Crew::of(BEYOND_ONE_ANSWER).await;
    crew.forgotten_position().await;
    let (members, member) = (u32::try_from(BEYOND_ONE_ANSWER).unwrap() + 1, crew.ids[0]);
    let wait =
        |wait_ms| v1::WaitForMembersRequest { group: "crew".into(), members, member, wait_ms, ..Default::default() };
    let missed = crew.groups.wait_for_members(patient(wait(200))).await.unwrap_err();
    assert_eq!(missed.code(), tonic::Code::DeadlineExceeded);

    let mut waiter = crew.groups.clone();
    let (opened, joined) =
        tokio::join!(waiter.wait_for_members(patient(wait(60_000))), crew.groups.join(patient(join_request(true))));
    assert!(opened.is_ok() && joined.is_ok(), "{opened:?}");
}

#[tokio::test]
async fn a_resync_of_shards_with_large_owners_is_whole_where_it_fits_and_else_ends_the_watch_for_a_refusal() {
    let owners = WATCHER_QUEUE_BYTES_MAX / METADATA_BYTES + 1;
    let mut crew = Crew::of(1 + owners).await;
    let (shards, rebalance_delay_ms) = (u32::try_from(owners).unwrap(), Some(3_600_000));
    for &member in crew.ids.iter().rev() {
        let take =
            v1::TakeShardsRequest { group: "crew".into(), member, shards, rebalance_delay_ms, ..Default::default() };
        crew.groups.take_shards(patient(take)).await.unwrap();
    }

    let watch = || patient(v1::WatchShardsRequest { group: "crew".into(), ..Default::default() });
    let mut at_member = GroupsClient::new(channel(crew.member.port).await).max_decoding_message_size(usize::MAX);
    let mut fitting = at_member.watch_shards(watch()).await.unwrap().into_inner();
    let mut refused = crew.groups.watch_shards(watch()).await.unwrap().into_inner();
    let next = async |events: &mut Streaming<v1::ShardsEvent>| match events.message().await.unwrap()?.kind {
        Some(shards_event::Kind::Shards(shards)) => Some((shards.whole, shards.members.len())),
        other => panic!("{other:?} lists no shards"),
    };
    assert_eq!([next(&mut fitting).await, next(&mut refused).await], [Some((true, 1)); 2]);

    // The event that names all new owners overflows each watcher's queue.
    crew.remove_last().await;
    assert_eq!([next(&mut fitting).await, next(&mut refused).await], [Some((true, owners)), None]);
    let refusal = crew.groups.watch_shards(watch()).await.unwrap_err();
    assert!(refusal.message().contains("an eighth of its memory limit"), "{refusal}");
}
