//! Large answers, views and many watches, through a client sidecar with little memory.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coterie_core::command::{Command, Condition, Envelope, MapOp};
use coterie_core::machine::Machine;
use coterie_core::{RequestId, version};
use coterie_env::{Budgets, Env, FixedMemory};
use coterie_proto::v1::groups_client::GroupsClient;
use coterie_proto::v1::map_event::Kind;
use coterie_proto::v1::maps_client::MapsClient;
use coterie_proto::v1::operations_client::OperationsClient;
use coterie_proto::v1::tasks_client::TasksClient;
use coterie_proto::v1::{self, MapEvent};
use coterie_replication::Partition;
use coterie_sidecar::base::limits::ASSURED_WATCHES;
use coterie_sidecar::base::limits::{OPERATIONS_MAX, STREAM_WINDOW};
use coterie_sidecar::{Deadline, Node};
use futures_util::future::join_all;
use futures_util::stream::{self, StreamExt as _};
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use crate::broken_link::until;
use crate::client_sidecars::ready_member;
use crate::common::operations::patient_batch;
use crate::common::{Sidecar, begin_client};

const MIB: usize = 1 << 20;
/// Each budget for traffic then has 4 MiB, and that for watches 8 MiB.
pub(crate) const LIMIT_BYTES: u64 = 64 << 20;
const VALUE_BYTES: usize = 256 << 10;
const PATIENCE: Duration = Duration::from_secs(60);

struct Pod {
    budgets: Arc<Budgets>,
    port: u16,
    maps: MapsClient<Channel>,
    nodes: (Sidecar, Node),
}

pub(crate) fn limited(limit_bytes: u64) -> Env {
    Env { memory: Arc::new(FixedMemory(Some(limit_bytes))), ..coterie_env::real() }
}

pub(crate) fn patient<T>(message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.metadata_mut().insert("coterie-timeout-ms", PATIENCE.as_millis().to_string().parse().unwrap());
    request
}

pub(crate) async fn channel(port: u16) -> Channel {
    let endpoint = Channel::from_shared(format!("http://127.0.0.1:{port}")).unwrap();
    endpoint.initial_stream_window_size(1 << 16).connect().await.unwrap()
}

async fn connect(port: u16) -> MapsClient<Channel> {
    MapsClient::new(channel(port).await)
}

impl Pod {
    /// Starts a member and a client sidecar, and stores so many large values.
    async fn with_values(count: usize) -> Self {
        let (member, env) = (ready_member().await, limited(LIMIT_BYTES));
        let budgets = Arc::clone(&env.budgets);
        let (client, port) = begin_client(env, "pod", &member.node, 60_000).await;
        until(|| client.ready().is_ok()).await;

        let pod = Self { budgets, port, maps: connect(port).await, nodes: (member, client) };
        for index in 0..count {
            pod.put(&format!("large-{index:03}"), vec![7; VALUE_BYTES].into()).await;
        }
        pod
    }

    async fn put(&self, key: &str, value: Bytes) -> u64 {
        let put = v1::PutRequest { map: "m".into(), key: key.into(), value, ..Default::default() };
        self.maps.clone().put(patient(put)).await.unwrap().into_inner().revision
    }

    async fn get_first(&self) -> Bytes {
        let get = v1::GetEntryRequest { map: "m".into(), key: "large-000".into(), ..Default::default() };
        self.maps.clone().get(patient(get)).await.unwrap().into_inner().entry.unwrap().value
    }
}

async fn watch(maps: &MapsClient<Channel>, prefix: &str) -> Result<Streaming<MapEvent>, Status> {
    let watch = v1::WatchMapRequest { map: "m".into(), prefix: prefix.into(), ..Default::default() };
    maps.clone().watch(patient(watch)).await.map(tonic::Response::into_inner)
}

async fn next(events: &mut Streaming<MapEvent>) -> Result<MapEvent, Status> {
    loop {
        let event = tokio::time::timeout(PATIENCE, events.message()).await.unwrap()?.unwrap();
        if !matches!(event.kind, Some(Kind::Connection(_))) {
            return Ok(event);
        }
    }
}

/// Reads the rest of a snapshot, and returns its keys.
async fn snapshot_keys(events: &mut Streaming<MapEvent>) -> Result<Vec<String>, Status> {
    let mut keys = Vec::new();
    loop {
        let Some(Kind::Snapshot(part)) = next(events).await?.kind else { panic!("the snapshot has not ended") };
        keys.extend(part.entries.into_iter().map(|entry| entry.key));
        if part.last {
            return Ok(keys);
        }
    }
}

#[tokio::test]
async fn reads_of_many_times_the_budget_all_succeed_within_it() {
    let pod = Pod::with_values(1).await;
    let read = async |_| {
        assert_eq!(pod.get_first().await.len(), VALUE_BYTES);
        pod.budgets.answers.used()
    };

    let peak = join_all((0..200).map(read)).await.into_iter().max().unwrap();
    assert!((VALUE_BYTES..2 * pod.budgets.answers.size()).contains(&peak), "{peak} bytes were charged");
    until(|| pod.budgets.answers.used() == 0).await;
}

#[tokio::test]
async fn a_view_beyond_the_budget_arrives_in_parts_with_the_writes_that_happen_meanwhile() {
    const VALUES: usize = 64;
    let pod = Pod::with_values(VALUES).await;
    let expected: Vec<_> = (0..VALUES).map(|index| format!("large-{index:03}")).collect();
    let watchers = (0..3).map(async |_| {
        let mut events = watch(&connect(pod.port).await, "").await.unwrap();
        assert!(pod.budgets.views.used() < VALUES * VALUE_BYTES / 2);
        let revision = pod.put("large-000", "changed".into()).await;

        assert_eq!(snapshot_keys(&mut events).await.unwrap(), expected);
        while next(&mut events).await.unwrap().revision < revision {}
        events
    });
    let watchers = join_all(watchers).await;

    let last = pod.put("later", "1".into()).await;
    for mut events in watchers {
        let mut event = next(&mut events).await.unwrap();
        while event.revision < last {
            assert!(matches!(event.kind, Some(Kind::Put(_))), "{event:?}");
            event = next(&mut events).await.unwrap();
        }
        assert!(matches!(event.kind, Some(Kind::Put(entry)) if entry.key == "later"));
    }
    until(|| pod.budgets.views.used() == 0).await;
}

#[tokio::test]
async fn watchers_that_stop_reading_are_ended_for_those_that_need_their_memory() {
    let pod = Pod::with_values(4).await;
    let (unread, mut stalled) = (connect(pod.port).await, Vec::new());
    while pod.budgets.answers.has_room() {
        let charged = pod.budgets.answers.used();
        stalled.push(watch(&unread, "").await.unwrap());
        until(|| pod.budgets.answers.used() != charged).await;
    }

    assert_eq!(pod.get_first().await.len(), VALUE_BYTES);
    let views = join_all(stalled.iter_mut().map(snapshot_keys)).await;
    assert!(views.iter().any(Result::is_err), "{views:?}");
}

#[tokio::test]
async fn a_paused_view_holds_up_no_read_and_a_resync_that_breaks_off_starts_over() {
    let pod = Pod::with_values(64).await;
    let watch_after = async |after: &str| {
        let watch = v1::WatchMapRequest { map: "m".into(), after: after.into(), ..Default::default() };
        let mut events = connect(pod.port).await.watch(patient(watch)).await.unwrap().into_inner();
        let first = next(&mut events).await.unwrap();
        assert!(matches!(&first.kind, Some(Kind::Resync(part)) if !part.last && part.entries[0].key == "large-000"));
        (first.id, events)
    };

    let (id, _paused) = watch_after("1.0.00000000").await;
    let _also_paused = watch_after(&id).await;
    assert_eq!(pod.get_first().await.len(), VALUE_BYTES);
    assert_eq!(pod.nodes.0.node.sidecar().env.budgets.peer_answers.used() / VALUE_BYTES, 0);
}

#[tokio::test]
async fn paused_views_in_parts_hold_up_no_smaller_view() {
    let pod = Pod::with_values(64).await;
    let paused = watch(&connect(pod.port).await, "").await.unwrap();
    let others = [connect(pod.port).await, connect(pod.port).await, connect(pod.port).await];
    let waiting = tokio::spawn(async move { join_all(others.iter().map(|maps| watch(maps, ""))).await });

    for index in 0..10 {
        let key = format!("large-{index:03}");
        assert_eq!(snapshot_keys(&mut watch(&pod.maps, &key).await.unwrap()).await.unwrap(), [key]);
    }
    assert!(!waiting.is_finished(), "the paused view has kept its turn");
    drop(paused);
}

#[tokio::test]
async fn the_events_of_many_unread_watches_stay_within_their_budget() {
    const WATCHES: usize = 100;
    let pod = Pod::with_values(0).await;
    let (unread, mut watches) = (connect(pod.port).await, Vec::new());
    for index in 0..WATCHES {
        let mut events = watch(&unread, &format!("{index:03}")).await.unwrap();
        snapshot_keys(&mut events).await.unwrap();
        watches.push(events);
    }

    let mut peak = 0;
    for index in 0..WATCHES {
        pod.put(&format!("{index:03}"), vec![7; VALUE_BYTES].into()).await;
        peak = peak.max(pod.budgets.events.used());
    }
    assert!((VALUE_BYTES..2 * pod.budgets.events.size()).contains(&peak), "{peak} bytes were charged");
}

impl Pod {
    /// Submits a task to a queue of the group `g`, and changes the request first.
    async fn submit(&self, queue: &str, value: Vec<u8>, change: impl FnOnce(&mut v1::SubmitRequest)) {
        let channel = channel(self.port).await;
        let create = v1::CreateGroupRequest { group: "g".into(), ..Default::default() };
        GroupsClient::new(channel.clone()).create(patient(create)).await.unwrap();

        let (group, queue, complete_when) = ("g".into(), queue.into(), v1::CompleteWhen::Accepted.into());
        let mut submit = v1::SubmitRequest { group, queue, value: value.into(), complete_when, ..Default::default() };
        change(&mut submit);
        TasksClient::new(channel).submit(patient(submit)).await.unwrap();
    }

    async fn consume(&self, queue: &str, credit: u32) -> Streaming<v1::ConsumeResponse> {
        let consume = v1::ConsumeRequest { group: "g".into(), queue: queue.into(), credit, ..Default::default() };
        TasksClient::new(channel(self.port).await).consume(consume).await.unwrap().into_inner()
    }

    async fn ack(&self, queue: &str, &v1::Task { task, attempt, .. }: &v1::Task) {
        let ack = v1::AckRequest { group: "g".into(), queue: queue.into(), task, attempt, ..Default::default() };
        TasksClient::new(channel(self.port).await).ack(patient(ack)).await.unwrap();
    }
}

async fn next_task(consumer: &mut Streaming<v1::ConsumeResponse>) -> v1::Task {
    let message = tokio::time::timeout(PATIENCE, consumer.message()).await.unwrap().unwrap().unwrap();
    let Some(v1::consume_response::Kind::Task(task)) = message.kind else { panic!("the consumer has ended") };
    task
}

#[tokio::test]
async fn consumers_that_prefetch_many_times_the_budget_can_read_and_get_every_task_by_priority() {
    const QUEUES: usize = 32;
    const CREDIT: u8 = 3;
    let pod = Pod::with_values(1).await;
    let mut consumers = Vec::new();
    for queue in (0..QUEUES).map(|number| format!("large-{number}")) {
        for priority in 0..CREDIT {
            pod.submit(&queue, vec![priority; VALUE_BYTES], |submit| submit.priority = priority.into()).await;
        }
        consumers.push((pod.consume(&queue, CREDIT.into()).await, queue));
    }
    let Budgets { deliveries, task_copies, .. } = &*pod.budgets;
    until(|| !deliveries.can_spare(8 * VALUE_BYTES) && !task_copies.has_room()).await;
    assert!(deliveries.has_room() && !task_copies.is_flooded());

    let mut small = Vec::new();
    for number in 0..CREDIT {
        pod.submit("small", vec![number; VALUE_BYTES / 10], |_| {}).await;
    }
    let mut collector = pod.consume("small", CREDIT.into()).await;
    while small.len() < CREDIT.into() {
        small.push(next_task(&mut collector).await.value[0]);
    }
    assert_eq!(small, Vec::from_iter(0..CREDIT), "smaller tasks pass the unread ones");

    let work = consumers.into_iter().map(async |(mut consumer, queue)| {
        for priority in (0..CREDIT).rev() {
            let task = next_task(&mut consumer).await;
            assert!(task.value == vec![priority; VALUE_BYTES] && pod.get_first().await.len() == VALUE_BYTES);
            pod.ack(&queue, &task).await;
        }
    });
    join_all(work).await;
}

#[tokio::test]
async fn a_task_whose_hold_ends_while_it_waits_for_room_returns_its_credit() {
    let pod = Pod::with_values(0).await;
    let full = [&pod.budgets.deliveries, &pod.budgets.task_copies].map(|budget| budget.charge(2 * budget.size()));
    pod.submit("q", vec![1; VALUE_BYTES], |submit| (submit.hold_ms, submit.max_attempts) = (1_000, 1)).await;
    pod.submit("q", vec![2; VALUE_BYTES], |_| {}).await;
    let mut consumer = pod.consume("q", 1).await;

    let mut tasks = TasksClient::new(channel(pod.port).await);
    let get = v1::GetQueueRequest { group: "g".into(), queue: "q".into(), ..Default::default() };
    let has_ended = async { while tasks.get(patient(get.clone())).await.unwrap().into_inner().dead == 0 {} };
    tokio::time::timeout(PATIENCE, has_ended).await.unwrap();

    drop(full);
    assert_eq!(next_task(&mut consumer).await.value[0], 2);
}

#[tokio::test]
async fn a_watch_beyond_the_memory_is_refused_by_name_and_leaves_room_for_a_connection() {
    let pod = Pod::with_values(1).await;
    let mut watches = Vec::new();
    let refusal = loop {
        match watch(&pod.maps, "quiet").await {
            Ok(events) => watches.push(events),
            Err(refusal) => break refusal,
        }
    };

    assert_eq!(refusal.metadata().get("coterie-code").unwrap(), "limit_reached");
    assert!(refusal.message().contains("8 MiB that the sidecar's memory limit allows"), "{refusal}");
    let get = v1::GetEntryRequest { map: "m".into(), key: "large-000".into(), ..Default::default() };
    connect(pod.port).await.get(patient(get)).await.unwrap();

    drop(watches);
    until(|| pod.budgets.open.used() < MIB).await;
}

#[tokio::test]
async fn a_member_that_is_short_of_memory_refuses_a_watch_beyond_the_assured_ones_with_their_number() {
    let pod = Pod::with_values(1).await;
    let mut watches = Vec::new();
    for index in 0..ASSURED_WATCHES {
        let mut events = watch(&pod.maps, &format!("{index:03}")).await.unwrap();
        snapshot_keys(&mut events).await.unwrap();
        watches.push(events);
    }

    let open = &pod.nodes.0.node.sidecar().env.budgets.open;
    let _full = open.charge(open.size());
    let refusal = watch(&pod.maps, "one-more").await.unwrap_err();
    assert_eq!(refusal.metadata().get("coterie-code").unwrap(), "limit_reached");
    assert!(refusal.message().contains("limited to 64 watches"), "{refusal}");
}

#[tokio::test]
async fn a_member_forgets_the_oldest_outcomes_that_exceed_their_share_of_its_memory() {
    const SHARE_BYTES: u64 = MIB as u64;
    let member = Sidecar::start_with(limited(8 * SHARE_BYTES)).await;
    let is_current = |partition: &Partition| partition.with_machine(Machine::version) >= version::CORRECTED_CLOCKS;
    let find =
        || member.node.host().partitions.all().into_iter().find(|(id, it)| !id.group.is_system() && is_current(it));
    until(|| find().is_some()).await;
    let (id, partition) = find().unwrap();
    let outcomes_bytes = || partition.with_machine(Machine::outcomes_bytes);

    let mut clients = 0..;
    while outcomes_bytes() <= SHARE_BYTES {
        let puts = clients.by_ref().take(256).map(|client| Envelope {
            request: Some(RequestId { client: RequestId::numbered_client(client), ..member.node.router().mint() }),
            command: Command::Map {
                name: "m".into(),
                op: MapOp::Put { key: "k".into(), value: "v".into(), condition: Condition::Always },
            },
        });
        let written = member
            .node
            .router()
            .write_all(&id, puts.collect(), Deadline::for_request(&member.node.sidecar().env))
            .await;
        assert!(written.iter().all(Result::is_ok), "{:?}", written.iter().find(|it| it.is_err()));
    }
    until(|| outcomes_bytes() <= SHARE_BYTES).await;
}

#[tokio::test]
async fn an_operation_beyond_the_limit_of_all_streams_is_refused_by_name() {
    let member = ready_member().await;
    let (client, port) = begin_client(coterie_env::real(), "pod", &member.node, 60_000).await;
    until(|| client.ready().is_ok()).await;
    // Without a member, no operation ends before its deadline.
    member.node.stop().await;

    let get = v1::GetEntryRequest { map: "m".into(), key: "k".into(), ..Default::default() };
    let batch = patient_batch(1..=STREAM_WINDOW as u64, &v1::operation::Request::Get(get));
    let mut streams = stream::SelectAll::new();
    for _ in 0..=OPERATIONS_MAX / STREAM_WINDOW {
        let batches = stream::iter([batch.clone()]).chain(stream::pending());
        streams.push(OperationsClient::new(channel(port).await).stream(batches).await.unwrap().into_inner());
    }

    let first = streams.next().await.unwrap().unwrap().results.remove(0).response;
    let Some(v1::result::Response::Failure(refusal)) = first else { panic!("it was admitted: {first:?}") };
    assert!(refusal.code == "overloaded" && refusal.message.contains("8192 operations"), "{refusal:?}");
}
