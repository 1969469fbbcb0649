//! Groups of many pages, through a client sidecar with little memory.

use coterie_core::limits::PAGE_BYTES_MAX;
use coterie_proto::v1;
use coterie_proto::v1::group_event::Kind;
use coterie_proto::v1::groups_client::GroupsClient;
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
    _nodes: (Sidecar, Node),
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

        let mut groups = GroupsClient::new(channel(port).await);
        let mut ids = Vec::new();
        for _ in 0..count {
            ids.push(groups.join(patient(join_request(true))).await.unwrap().into_inner().member.unwrap().id);
        }
        Self { groups, ids, _nodes: (member, client) }
    }

    async fn get(&mut self, page: &str) -> Result<v1::Group, Status> {
        let get = v1::GetGroupRequest { group: "crew".into(), page: page.into(), ..Default::default() };
        self.groups.get(patient(get)).await.map(tonic::Response::into_inner)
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
async fn a_write_to_a_large_group_returns_no_members_and_a_join_returns_all() {
    let mut crew = Crew::of(THREE_PAGES).await;
    let step_down = v1::StepDownRequest { group: "crew".into(), ..Default::default() };
    let changed = crew.groups.step_down(patient(step_down)).await.unwrap().into_inner();
    assert_eq!((ids(&changed), changed.next_page.as_str(), changed.releasing), (Vec::new(), "first", true));

    let member = crew.ids[100];
    let set = v1::SetMetadataRequest { group: "crew".into(), member, ..Default::default() };
    assert_eq!(crew.groups.set_metadata(patient(set)).await.unwrap().into_inner().id, member);

    let joined = crew.groups.join(patient(join_request(false))).await.unwrap().into_inner();
    crew.ids.push(joined.member.unwrap().id);
    assert_eq!(ids(&joined.group.unwrap()), crew.ids);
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
async fn a_resync_of_a_large_group_arrives_in_pages_or_whole_as_its_watcher_asks() {
    let mut crew = Crew::of(THREE_PAGES).await;
    let next_page = crew.get("first").await.unwrap().next_page;
    let position = next_page.rsplit_once('-').unwrap().1;

    // The member keeps events up to an eighth of its memory.
    for round in 0..MEMBER_LIMIT_BYTES / 8 / METADATA_BYTES as u64 {
        let metadata = [("large".to_owned(), format!("{round:0METADATA_BYTES$}"))].into();
        let set = v1::SetMetadataRequest { group: "crew".into(), member: crew.ids[0], metadata, ..Default::default() };
        crew.groups.set_metadata(patient(set)).await.unwrap();
    }

    for (paged, pages) in [(true, 3), (false, 1)] {
        let mut events = crew.watch(position.to_owned(), paged).await;
        assert_eq!(view_of(&mut events).await, (crew.ids.clone(), pages));
    }
}

#[tokio::test]
async fn a_barrier_counts_the_members_of_a_group_beyond_one_answer() {
    let mut crew = Crew::of(BEYOND_ONE_ANSWER).await;
    let members = u32::try_from(BEYOND_ONE_ANSWER).unwrap();
    let wait =
        |members| v1::WaitForMembersRequest { group: "crew".into(), members, wait_ms: 200, ..Default::default() };

    crew.groups.wait_for_members(patient(wait(members))).await.unwrap();
    let missed = crew.groups.wait_for_members(patient(wait(members + 1))).await.unwrap_err();
    assert_eq!(missed.code(), tonic::Code::DeadlineExceeded);
}
