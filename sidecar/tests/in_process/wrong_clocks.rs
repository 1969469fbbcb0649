//! Sidecars whose wall clocks are wrong.

use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

use coterie_core::command::{Command, Envelope};
use coterie_core::limits::{DEADLINE_MS_MAX, RESULT_AGE_MS_MAX};
use coterie_core::{ErrorCode, MapName, PartitionId, Rejection, RequestId, SessionId, version};
use coterie_env::{Clock as _, Env};
use coterie_proto::v1;
use coterie_proto::v1::maps_client::MapsClient;
use coterie_proto::v1::tasks_client::TasksClient;
use coterie_sidecar::base::versions::Versions;
use coterie_sidecar::{Deadline, Node};
use uuid::Uuid;

use crate::broken_link::until;
use crate::common::clock::SkippingClock;
use crate::common::{Sidecar, begin_client, begin_three_in, begin_with, groups_at};

const HOUR_MS: i64 = 3_600_000;
/// More clients than a partition keeps when they are idle.
const CLIENTS: u128 = 1_100;

fn env_with(clock: &Arc<SkippingClock>) -> Env {
    Env { clock: clock.clone(), ..coterie_env::real() }
}

fn now_ms() -> u64 {
    coterie_env::real().clock.wall_ms()
}

async fn until_upgraded(node: &Node) {
    until(|| node.ready().is_ok() && node.router().machine_version() == version::MACHINE_VERSION).await;
}

async fn put(port: u16, id: Option<RequestId>) -> Result<u64, tonic::Status> {
    let mut request = tonic::Request::new(v1::PutRequest { map: "m".into(), key: "k".into(), ..Default::default() });
    if let Some(id) = id {
        for (key, value) in [("coterie-client-id", id.client), ("coterie-request-id", id.request)] {
            request.metadata_mut().insert(key, Uuid::from_u128(value).to_string().parse().unwrap());
        }
    }
    let mut maps = MapsClient::connect(format!("http://127.0.0.1:{port}")).await.unwrap();
    Ok(maps.put(request).await?.into_inner().revision)
}

fn numbered(client: u128, number: u64) -> RequestId {
    RequestId { client: RequestId::numbered_client(client), request: Uuid::now_v7().as_u128() }.issued_at(number)
}

/// A command that changes nothing in any partition.
const IDLE: Command = Command::CloseSession(SessionId(0));

/// Lets many clients write once with clocks that are eight hours ahead, and waits until the partition forgets them.
async fn forget_clients_ahead(node: &Node, clock: &SkippingClock, partition: &PartitionId) {
    let (router, env) = (node.router(), &node.sidecar().env);
    let ahead = now_ms().saturating_add_signed(8 * HOUR_MS);
    let idle = |client| Envelope { request: Some(numbered(client, ahead)), command: IDLE };
    let written = router.write_all(partition, (1..=CLIENTS).map(idle).collect(), Deadline::for_request(env)).await;
    assert!(written.iter().all(Result::is_ok));

    let (time_ms, skip_ms) =
        (router.with_local_machine(partition, |it| it.time_ms()).unwrap(), RESULT_AGE_MS_MAX + DEADLINE_MS_MAX);
    let wall_ms = clock.wall_ms() + skip_ms;
    clock.skip(skip_ms);
    clock.set_wall_ahead((wall_ms - now_ms()).cast_signed());
    until(|| router.with_local_machine(partition, |it| !it.are_results_due(time_ms + skip_ms, wall_ms)).unwrap()).await;
}

async fn write_to_management(node: &Node) -> Result<(), Rejection> {
    let (router, deadline) = (node.router(), Deadline::for_request(&node.sidecar().env));
    router.write(router.mint(), &PartitionId::system(), IDLE, deadline).await.map(drop)
}

/// Sets a schedule that is due each second, and returns the due time of one of its first tasks.
async fn first_due_ms(port: u16, queue: &str) -> u64 {
    let mut tasks = TasksClient::connect(format!("http://127.0.0.1:{port}")).await.unwrap();
    let (group, queue, schedule) = ("g".to_owned(), queue.to_owned(), "s".to_owned());
    let list = v1::ListSchedulesRequest { group: group.clone(), queue: queue.clone(), ..Default::default() };
    let set = v1::SetScheduleRequest { group, queue, schedule, interval_ms: 1_000, ..Default::default() };
    tasks.set_schedule(set).await.unwrap();

    let submitted = async {
        loop {
            match tasks.list_schedules(list.clone()).await.unwrap().into_inner().schedules[0].last_due_ms {
                0 => tokio::time::sleep(Duration::from_millis(20)).await, // waits for a condition
                due_ms => return due_ms,
            }
        }
    };
    tokio::time::timeout(Duration::from_secs(60), submitted).await.expect("the schedule submits a task")
}

#[tokio::test]
async fn a_member_with_a_wrong_clock_is_named_and_neither_stops_nor_dates_a_write() {
    let (folder, clocks) = (tempfile::tempdir().unwrap(), [(); 3].map(|()| SkippingClock::new()));
    let log = folder.path().join("log");
    let subscriber = tracing_subscriber::fmt().with_writer(File::create(&log).unwrap()).with_ansi(false).finish();
    let _logging = tracing::subscriber::set_default(subscriber);
    let is_logged = |text: String| std::fs::read_to_string(&log).unwrap().contains(&text);

    let nodes = begin_three_in(folder.path(), clocks.each_ref().map(env_with)).await;
    let (client, client_port) = begin_client(coterie_env::real(), "pod", &nodes[0].0, 5_000).await;
    until_upgraded(&client).await;

    // Whichever member leads has a wrong clock in one of the turns.
    for ((node, port), (clock, ahead_ms)) in nodes.iter().zip(clocks.iter().zip([HOUR_MS, -HOUR_MS, 24 * HOUR_MS])) {
        clock.set_wall_ahead(ahead_ms);
        let (member, ahead_seconds) = (&node.sidecar().name().0, ahead_ms / 1_000);
        let wrong = [v1::WrongClock { member: member.clone(), ahead_seconds }];
        until(|| [&client, node].iter().all(|observer| observer.status().wrong_clocks == wrong)).await;
        assert!(is_logged(format!("clock differs from the majority member={member} ahead_seconds=")));

        for port in [*port, client_port] {
            put(port, None).await.unwrap();
            let (before_ms, join) =
                (now_ms(), v1::JoinRequest { group: "g".into(), ttl_ms: 60_000, ..Default::default() });
            let joined = groups_at(port).await.join(join).await.unwrap().into_inner().member.unwrap();
            assert!((before_ms - 2_000..=now_ms() + 2_000).contains(&joined.joined_ms), "{joined:?}");
        }
        let (before_ms, due_ms) = (now_ms(), first_due_ms(client_port, member).await);
        assert!((before_ms - 2_000..=now_ms() + 2_000).contains(&due_ms), "due at {due_ms}, set at {before_ms}");

        clock.set_wall_ahead(0);
        until(|| nodes.iter().all(|(node, _)| node.status().wrong_clocks.is_empty())).await;
        assert!(is_logged(format!("clock no longer counts as wrong member={member}")));
    }
}

#[tokio::test]
async fn d11_writes_go_on_after_clients_with_higher_numbers_are_forgotten() {
    let clock = SkippingClock::new();
    let member = Sidecar::start_with(env_with(&clock)).await;
    until_upgraded(&member.node).await;
    let router = member.node.router();
    let partition = router.locate(None, &(&MapName::from("m")).into()).unwrap().partition;
    until(|| router.with_local_machine(&partition, |it| it.version()) == Some(version::MACHINE_VERSION)).await;
    forget_clients_ahead(&member.node, &clock, &partition).await;

    let low = numbered(0, now_ms());
    let refused = put(member.port, Some(low)).await.unwrap_err();
    let next_number = refused.metadata().get("coterie-next-number").unwrap().to_str().unwrap().parse().unwrap();
    put(member.port, Some(low.issued_at(next_number))).await.unwrap();

    let (_client, client_port) = begin_client(coterie_env::real(), "pod", &member.node, 5_000).await;
    for port in [member.port, client_port] {
        put(port, None).await.unwrap();
    }
}

#[tokio::test]
async fn d11_a_management_group_that_a_corrected_clock_has_left_read_only_heals_at_the_upgrade() {
    let (folder, clock) = (tempfile::tempdir().unwrap(), SkippingClock::new());
    clock.set_wall_ahead(8 * HOUR_MS);
    let (released, _) = begin_with(env_with(&clock), folder.path().into(), Versions::default().capped(13)).await;
    until(|| released.ready().is_ok() && released.router().machine_version() == 13).await;
    forget_clients_ahead(&released, &clock, &PartitionId::system()).await;
    released.stop().await;
    drop(released);

    let (corrected, _) = begin_with(coterie_env::real(), folder.path().into(), Versions::default().capped(13)).await;
    until(|| corrected.ready().is_ok()).await;
    assert_eq!(write_to_management(&corrected).await.unwrap_err().code, ErrorCode::Expired);
    corrected.stop().await;
    drop(corrected);

    let (upgraded, port) = begin_with(coterie_env::real(), folder.path().into(), Versions::default()).await;
    until_upgraded(&upgraded).await;
    write_to_management(&upgraded).await.unwrap();
    put(port, None).await.unwrap();
}
