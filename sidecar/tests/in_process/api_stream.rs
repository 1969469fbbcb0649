//! Groups, tasks and messages over one stream of operations.

use crate::broken_link::until;
use crate::budgets::{channel, limited};
use crate::common::operations::{Operations, patient_batch};
use crate::common::{Sidecar, begin_client};
use coterie_core::limits::{VALUE_BYTES_MAX, WATCHES_MAX};
use coterie_proto::v1;
use coterie_proto::v1::messages_client::MessagesClient;
use coterie_proto::v1::operation::Request;
use coterie_proto::v1::result::Response;
use coterie_proto::v1::{consume_response, group_event, join_stream_response, receive_response};
use coterie_sidecar::base::limits::{MESSAGES_SENT_BYTES_MAX, MESSAGES_SENT_MAX, WAITING_ACQUIRES_MAX, WAITS_MAX};

const GROUP: &str = "workers";

fn group() -> String {
    GROUP.to_owned()
}

/// Opens a stream whose operation 1 is a membership. Also returns the member's ID.
async fn joined(sidecar: &Sidecar) -> (Operations, u64) {
    let mut stream = Operations::open(sidecar).await;
    let join = || Request::Join(v1::JoinRequest { group: group(), ..v1::JoinRequest::default() });
    let mut answer = stream.call(1, join()).await;
    // The partition may not be formed yet.
    while matches!(answer, Response::Failure(_)) {
        answer = stream.call(1, join()).await;
    }
    let Response::Join(message) = answer else { panic!("{answer:?} is no membership") };
    let Some(join_stream_response::Kind::Joined(joined)) = message.kind else { panic!("{message:?} is not the first") };
    (stream, joined.member.unwrap().id)
}

fn submit(value: &'static str) -> Request {
    let value = value.into();
    Request::Submit(v1::SubmitRequest { group: group(), queue: "mail".to_owned(), value, ..Default::default() })
}

#[track_caller]
fn assert_refused(response: Response, code: &str, limit: &str) {
    let Response::Failure(failure) = response else { panic!("it was admitted: {response:?}") };
    assert!(failure.code == code && failure.message.contains(limit), "{failure:?}");
}

async fn task(stream: &mut Operations, id: u64) -> v1::Task {
    match stream.next(id).await {
        Response::Consume(message) => match message.kind {
            Some(consume_response::Kind::Task(task)) => task,
            other => panic!("{other:?} is no task"),
        },
        other => panic!("{other:?} is no task"),
    }
}

async fn message(stream: &mut Operations, id: u64) -> v1::DirectMessage {
    match stream.next(id).await {
        Response::Receive(message) => match message.kind {
            Some(receive_response::Kind::Message(message)) => message,
            other => panic!("{other:?} is no message"),
        },
        other => panic!("{other:?} is no message"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_stream_carries_a_membership_tasks_and_messages() {
    let sidecar = Sidecar::start().await;
    let (mut stream, member) = joined(&sidecar).await;
    let queue = || "mail".to_owned();
    let consume = v1::ConsumeRequest { group: group(), queue: queue(), credit: 9, ..Default::default() };
    stream.send([(2, Request::Consume(consume)), (3, submit("to: somebody"))]).await;
    let delivered = task(&mut stream, 2).await;
    let (task, attempt, reply) = (delivered.task, delivered.attempt, Some("sent".into()));
    let ack = v1::AckRequest { group: group(), queue: queue(), task, attempt, reply, ..Default::default() };
    assert!(matches!(stream.call(4, Request::Ack(ack)).await, Response::Ack(_)));
    let Response::Submit(ended) = stream.next(3).await else { panic!("no result for the submit") };
    assert_eq!((ended.task, ended.reply.as_deref()), (task, Some(&b"sent"[..])), "the producer got the result");

    let connection = || "chat".to_owned();
    let receive = v1::ReceiveRequest { group: group(), member, connection: connection(), ..Default::default() };
    let send = || v1::SendRequest {
        group: group(),
        member: Some(member),
        connection: connection(),
        value: "hello".into(),
        ..Default::default()
    };
    stream.send([(5, Request::Receive(receive))]).await;
    // Operations start in the order in which they are sent.
    stream.send([(6, Request::Send(send()))]).await;
    let received = message(&mut stream, 5).await;
    let reply = v1::ReplyRequest { message: received.message, value: Some("hello yourself".into()), not_owner: false };
    assert!(matches!(stream.call(7, Request::Reply(reply)).await, Response::Reply(_)));
    let Response::Send(answered) = stream.next(6).await else { panic!("no result for the send") };
    assert_eq!((answered.member, answered.reply.as_deref()), (member, Some(&b"hello yourself"[..])));

    let own = Request::SelfState(v1::SelfRequest { group: group(), ..v1::SelfRequest::default() });
    let Response::SelfState(own) = stream.call(8, own).await else { panic!("no result for the self request") };
    assert!(own.leads, "the only member leads");
    drop(stream);
    sidecar.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_membership_on_a_stream_ends_when_it_is_cancelled_or_the_stream_ends() {
    let sidecar = Sidecar::start().await;
    let (mut watcher, _) = joined(&sidecar).await;
    let watch = v1::WatchRequest { group: group(), ..v1::WatchRequest::default() };
    watcher.send([(2, Request::WatchGroup(watch))]).await;
    let (mut first, first_member) = joined(&sidecar).await;
    let (second, second_member) = joined(&sidecar).await;
    let mut next_to_leave = async || loop {
        if let Response::WatchGroup(event) = watcher.next(2).await
            && let Some(group_event::Kind::Left(left)) = event.kind
        {
            break left.member;
        }
    };

    first.send([(1, Request::Cancel(v1::Cancel {}))]).await;
    while !matches!(first.next(1).await, Response::Ended(_)) {}
    assert_eq!(next_to_leave().await, first_member);

    drop(second);
    assert_eq!(next_to_leave().await, second_member);
    drop(watcher);
    sidecar.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_producers_leave_capacity_for_consumers() {
    let sidecar = Sidecar::start().await;
    let (mut stream, _) = joined(&sidecar).await;
    // More than the stream's window.
    let count = 1_200;
    stream.send((0..count).map(|number| (10 + number, submit("work")))).await;
    let consume = v1::ConsumeRequest { group: group(), queue: "mail".to_owned(), credit: 64, ..Default::default() };
    stream.send([(2, Request::Consume(consume))]).await;
    for number in 0..count {
        let v1::Task { task, attempt, .. } = task(&mut stream, 2).await;
        let ack = v1::AckRequest { group: group(), queue: "mail".to_owned(), task, attempt, ..Default::default() };
        stream.send([(10_000 + number, Request::Ack(ack))]).await;
    }
    for number in 0..count {
        let Response::Submit(ended) = stream.next(10 + number).await else { panic!("no result for the submit") };
        assert_eq!(ended.status(), v1::TaskStatus::Done);
    }
    drop(stream);
    sidecar.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reply_to_a_cancelled_message_is_rejected() {
    let sidecar = Sidecar::start().await;
    let (mut stream, member) = joined(&sidecar).await;
    let connection = || "chat".to_owned();
    let receive = v1::ReceiveRequest { group: group(), member, connection: connection(), ..Default::default() };
    let send = v1::SendRequest { group: group(), member: Some(member), connection: connection(), ..Default::default() };
    stream.send([(2, Request::Receive(receive))]).await;
    stream.send([(3, Request::Send(send))]).await;
    let received = message(&mut stream, 2).await;
    assert!(matches!(stream.call(3, Request::Cancel(v1::Cancel {})).await, Response::Ended(_)));
    let reply = v1::ReplyRequest { message: received.message, value: None, not_owner: false };
    let Response::Failure(late) = stream.call(4, Request::Reply(reply)).await else {
        panic!("a reply to a cancelled message succeeded")
    };
    assert_eq!(late.code, "message_unknown");
    drop(stream);
    sidecar.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_oversized_result_is_rejected_and_the_stream_continues() {
    let sidecar = Sidecar::start().await;
    let (mut stream, _) = joined(&sidecar).await;
    let metadata = [("notes".to_owned(), "x".repeat(15 * 1024))].into();
    let join = v1::JoinRequest { group: group(), ttl_ms: 60_000, metadata, ..Default::default() };
    // More than 3 MiB of metadata in total.
    for id in 10..220 {
        let joined = stream.call(id, Request::JoinLease(join.clone())).await;
        assert!(matches!(joined, Response::JoinLease(_) | Response::Failure(_)), "{joined:?}");
    }
    let get = || Request::GetGroup(v1::GetGroupRequest { group: group(), ..Default::default() });
    let watch = Request::Join(v1::JoinRequest { group: group(), ..Default::default() });
    for (id, request) in [(2, get()), (3, watch)] {
        let Response::Failure(rejected) = stream.call(id, request).await else {
            panic!("an oversized result was sent")
        };
        assert_eq!(rejected.code, "too_large");
    }
    let own = Request::SelfState(v1::SelfRequest { group: group(), ..v1::SelfRequest::default() });
    let Response::SelfState(own) = stream.call(4, own).await else { panic!("the stream ended") };
    assert!(own.leads, "the stream keeps its membership");
    drop(stream);
    sidecar.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_watch_of_one_membership_reports_only_its_state_and_ends_with_it() {
    let sidecar = Sidecar::start().await;
    let (leader, _) = joined(&sidecar).await;
    let (successor, member) = joined(&sidecar).await;
    let mut watcher = Operations::open(&sidecar).await;
    let watch = |member| Request::WatchGroup(v1::WatchRequest { group: group(), member, ..Default::default() });
    let leads = |response| match response {
        Response::WatchGroup(event) => match event.kind {
            Some(group_event::Kind::SelfState(state)) if state.member == member => Some(state.leads),
            other => panic!("{other:?} is not its state"),
        },
        Response::Ended(_) => None,
        other => panic!("{other:?} is not of a watch"),
    };
    assert_eq!(leads(watcher.call(1, watch(member)).await), Some(false));
    let bystander = joined(&sidecar).await;
    drop(leader);
    while !leads(watcher.next(1).await).unwrap() {}
    watcher.call(3, Request::DeleteGroup(v1::DeleteGroupRequest { group: group(), ..Default::default() })).await;
    let mut last = true;
    while let Some(state) = leads(watcher.next(1).await) {
        last = state;
    }
    assert!(!last, "a removed leader is notified before the watch ends");
    let Response::Failure(failure) = watcher.call(2, watch(u64::MAX)).await else {
        panic!("the watch of an unknown member succeeded")
    };
    assert_eq!(failure.code, "member_unknown");
    drop((watcher, successor, bystander));
    sidecar.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_acquire_that_is_repeated_on_a_second_stream_lasts_until_both_end() {
    let sidecar = Sidecar::start().await;
    let ((mut first, _), (mut second, _)) = (joined(&sidecar).await, joined(&sidecar).await);
    let acquire = || v1::AcquireRequest { lock: "nightly".to_owned(), ttl_ms: 600_000, ..Default::default() };
    let repeated = v1::Operation {
        id: 2,
        client_id: uuid::Uuid::now_v7().as_bytes().to_vec().into(),
        request_id: uuid::Uuid::now_v7().as_bytes().to_vec().into(),
        request: Some(Request::Acquire(v1::AcquireRequest { ends_with_stream: true, ..acquire() })),
        ..Default::default()
    };
    let mut tokens = Vec::new();
    for stream in [&mut first, &mut second] {
        stream.sender.send(v1::OperationBatch { operations: vec![repeated.clone()] }).await.unwrap();
        let Response::Acquire(granted) = stream.next(2).await else { panic!("the lock was not granted") };
        tokens.push(granted.token);
    }
    assert_eq!(tokens[0], tokens[1]);

    // The departure of its member shows that the first stream has ended.
    drop(first);
    let get = || Request::GetGroup(v1::GetGroupRequest { group: group(), ..Default::default() });
    while !matches!(second.call(3, get()).await, Response::GetGroup(group) if group.members.len() == 1) {}
    let renew = v1::RenewLockRequest { lock: "nightly".to_owned(), token: tokens[0], ..Default::default() };
    let renewed = second.call(4, Request::RenewLock(renew)).await;
    assert!(matches!(renewed, Response::RenewLock(_)), "{renewed:?}");

    drop(second);
    let mut rival = Operations::open(&sidecar).await;
    let granted = rival.call(1, Request::Acquire(v1::AcquireRequest { wait_ms: 60_000, ..acquire() })).await;
    assert!(matches!(granted, Response::Acquire(_)), "{granted:?}");
    drop(rival);
    sidecar.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wait_beyond_the_limit_is_rejected_and_other_calls_continue() {
    let sidecar = Sidecar::start().await;
    let (mut stream, _) = joined(&sidecar).await;
    let (map, key) = (|| "limits".to_owned(), || "k".to_owned());
    let (period_ms, wait_ms) = (3_600_000, 3_600_000);
    let take = v1::TakePermitsRequest { map: map(), key: key(), limit: 1, period_ms, wait_ms, ..Default::default() };
    assert!(matches!(stream.call(2, Request::TakePermits(take.clone())).await, Response::TakePermits(_)));

    let (first, beyond) = (10, 10 + u64::try_from(WAITS_MAX).unwrap());
    let mut streams = Vec::new();
    for ids in (first..beyond).collect::<Vec<u64>>().chunks(500) {
        let mut waiters = Operations::open(&sidecar).await;
        waiters.send(ids.iter().map(|id| (*id, Request::TakePermits(take.clone())))).await;
        // Operations start in order, so this result shows that the waits have started.
        waiters.call(1, Request::Get(v1::GetEntryRequest { map: map(), key: key(), ..Default::default() })).await;
        streams.push(waiters);
    }
    let Response::Failure(failure) = stream.call(3, Request::TakePermits(take)).await else {
        panic!("it was admitted")
    };
    assert_eq!(failure.code, "overloaded");
    assert!(failure.message.starts_with(&format!("{WAITS_MAX} waits")), "{}", failure.message);
    let put = v1::PutRequest { map: map(), key: "other".to_owned(), ..Default::default() };
    assert!(matches!(stream.call(4, Request::Put(put)).await, Response::Put(_)));
    drop((stream, streams));
    sidecar.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiting_acquire_beyond_the_limit_is_rejected_with_the_limit() {
    let sidecar = Sidecar::start().await;
    let (mut stream, _) = joined(&sidecar).await;
    let hold = v1::AcquireRequest { lock: "nightly".to_owned(), ttl_ms: 600_000, ..Default::default() };
    assert!(matches!(stream.call(2, Request::Acquire(hold.clone())).await, Response::Acquire(_)));

    let wait = Request::Acquire(v1::AcquireRequest { wait_ms: 600_000, ..hold });
    stream.sender.send(patient_batch((10..).take(WAITING_ACQUIRES_MAX), &wait)).await.unwrap();
    assert_refused(stream.call(3, wait).await, "overloaded", "8192 acquires with wait_ms");
    drop(stream);
    sidecar.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_beyond_the_limit_is_rejected_with_the_limit() {
    let sidecar = Sidecar::start().await;
    let (mut stream, _) = joined(&sidecar).await;
    let watch = Request::Watch(v1::WatchMapRequest { map: "quiet".to_owned(), ..Default::default() });

    // The membership counts as one watch.
    stream.sender.send(patient_batch((10..).take(WATCHES_MAX - 1), &watch)).await.unwrap();
    assert_refused(stream.call(2, watch).await, "limit_reached", "10000 watches");
    drop(stream);
    sidecar.node.stop().await;
}

/// Opens a stream that has so many unanswered messages to its own member. Also returns the request of one more byte.
async fn with_unanswered_messages(sidecar: &Sidecar, count: usize, bytes: usize) -> (Operations, v1::SendRequest) {
    let (mut stream, member) = joined(sidecar).await;
    let connection = || "chat".to_owned();
    let receive = v1::ReceiveRequest { group: group(), member, connection: connection(), ..Default::default() };
    stream.send([(2, Request::Receive(receive))]).await;

    let send = |bytes: usize| v1::SendRequest {
        group: group(),
        member: Some(member),
        connection: connection(),
        value: vec![0; bytes].into(),
        ..Default::default()
    };
    for id in (10..).take(count) {
        stream.sender.send(patient_batch([id], &Request::Send(send(bytes)))).await.unwrap();
        message(&mut stream, 2).await;
    }
    (stream, send(1))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_beyond_the_limit_of_its_sender_or_receiver_is_rejected_with_the_limit() {
    let sidecar = Sidecar::start().await;
    let (client, port) = begin_client(coterie_env::real(), "pod", &sidecar.node, 60_000).await;
    until(|| client.ready().is_ok()).await;
    let (mut stream, further) = with_unanswered_messages(&sidecar, MESSAGES_SENT_MAX, 1).await;

    assert_refused(stream.call(3, Request::Send(further.clone())).await, "overloaded", "512 messages in flight");
    let refusal = MessagesClient::new(channel(port).await).send(further).await.unwrap_err();
    assert_eq!(refusal.metadata().get("coterie-code").unwrap(), "overloaded");
    assert!(refusal.message().contains("512 messages that wait for this receiver"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_beyond_the_limit_of_bytes_is_rejected_with_the_limit() {
    // Less memory would lower the limit.
    let sidecar = Sidecar::start_with(limited(1 << 30)).await;
    let count = MESSAGES_SENT_BYTES_MAX / VALUE_BYTES_MAX;
    let (mut stream, further) = with_unanswered_messages(&sidecar, count, VALUE_BYTES_MAX).await;

    assert_refused(stream.call(3, Request::Send(further)).await, "overloaded", "8388608 bytes of messages");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_zero_that_a_bug_can_send_selects_no_wide_action() {
    let sidecar = Sidecar::start().await;
    let (mut stream, member) = joined(&sidecar).await;
    let configure =
        || v1::ConfigureGroupRequest { group: group(), config: Some(Default::default()), ..Default::default() };
    let set_metadata = v1::SetMetadataRequest { group: group(), member, if_term: Some(0), ..Default::default() };
    let submit = v1::SubmitRequest { group: group(), queue: "mail".into(), member: Some(0), ..Default::default() };
    let send = v1::SendRequest { group: group(), connection: "chat".into(), member: Some(0), ..Default::default() };
    let no_task = || v1::DeadRequest { group: group(), queue: "mail".into(), ..Default::default() };
    let requests = [
        ("if_term", Request::StepDown(v1::StepDownRequest { group: group(), if_term: Some(0), ..Default::default() })),
        ("if_term", Request::SetMetadata(set_metadata)),
        ("if_term", Request::ConfigureGroup(v1::ConfigureGroupRequest { if_term: Some(0), ..configure() })),
        (
            "if_config_revision",
            Request::ConfigureGroup(v1::ConfigureGroupRequest { if_config_revision: Some(0), ..configure() }),
        ),
        ("member", Request::Submit(submit)),
        ("member", Request::Send(send)),
        ("task", Request::Purge(no_task())),
        ("task", Request::Redrive(no_task())),
    ];

    for (id, (field, request)) in (2..).zip(requests) {
        let Response::Failure(failure) = stream.call(id, request).await else { panic!("{field} may be 0 in {id}") };
        assert!(failure.code == "invalid_argument" && failure.message.starts_with(field), "{failure:?}");
    }
}
