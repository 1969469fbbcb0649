//! Locks.

use super::*;

/// Returns a partition with three sessions.
fn partition() -> (Partition, [SessionId; 3]) {
    let mut partition = Partition::with(Machine::new(2));
    let sessions = ["pod-1", "pod-2", "pod-3"].map(|pod| partition.session(pod));
    (partition, sessions)
}

fn request_lock(partition: &mut Partition, session: SessionId) -> (Token, LockRequestState) {
    lock_request(&partition.ok(acquire("l", session)))
}

fn events(applied: &Applied) -> Vec<LockEvent> {
    let of = |event: &Event| match &event.kind {
        EventKind::Lock(event) => event.clone(),
        other => panic!("{other:?} is not of a lock"),
    };
    applied.events.iter().map(of).collect()
}

fn holder(partition: &Partition) -> Option<Token> {
    partition.machine.lock_view(&"l".into()).held_tokens().first().copied()
}

fn granted(token: Token, sidecar: &str) -> LockEvent {
    LockEvent::Granted { token, sidecar: sidecar.into() }
}

fn left(token: Token, reason: LockLeaveReason) -> LockEvent {
    LockEvent::Left { token, reason }
}

#[test]
fn a_lock_is_granted_in_request_order_and_its_tokens_rise() {
    let (mut partition, sessions) = partition();
    let requests = sessions.map(|session| request_lock(&mut partition, session));
    assert_eq!(
        requests.map(|(_, state)| state),
        [LockRequestState::Granted, LockRequestState::Waiting, LockRequestState::Waiting]
    );
    let [first, second, third] = requests.map(|(token, _)| token);
    assert!(Token(2 << TERM_BITS) < first && first < second && second < third);
    let applied = partition.send(lock("l", LockOp::Release(first)));
    assert_eq!(events(&applied), [left(first, LockLeaveReason::Released), granted(second, "pod-2")]);
    partition.ok(lock("l", LockOp::Release(second)));
    assert_eq!(holder(&partition), Some(third));
    partition.ok(lock("l", LockOp::Release(third)));
    assert_eq!((holder(&partition), partition.machine.locks.len()), (None, 0), "a free lock takes no memory");
    assert!(request_lock(&mut partition, sessions[0]).0 > third);
}

#[test]
fn tokens_are_above_those_of_the_partition_that_had_the_name_before() {
    let mut partition = Partition::with(Machine::new(3));
    let session = partition.session("pod-1");
    partition.join("g", session);
    partition.ok(op("g", GroupOp::Delete));
    let (token, _) = request_lock(&mut partition, session);
    assert_eq!(token, Token((3 << TERM_BITS) + partition.revision));
}

#[test]
fn a_waiter_may_leave_the_queue() {
    let (mut partition, sessions) = partition();
    let [first, second, third] = sessions.map(|session| request_lock(&mut partition, session).0);
    let applied = partition.send(lock("l", LockOp::Release(second)));
    assert_eq!(events(&applied), [left(second, LockLeaveReason::Released)]);
    partition.ok(lock("l", LockOp::Release(first)));
    assert_eq!(holder(&partition), Some(third));
}

#[test]
fn a_held_lock_rejects_a_request_that_does_not_wait() {
    let (mut partition, sessions) = partition();
    let now = |session| lock("l", LockOp::Acquire { session, wait: false });
    partition.ok(now(sessions[0]));
    assert_eq!(partition.rejected(now(sessions[1])).code, ErrorCode::LockHeld);
}

#[test]
fn a_released_request_cannot_be_released_again() {
    let (mut partition, sessions) = partition();
    let (token, _) = request_lock(&mut partition, sessions[0]);
    let release = Envelope { request: Some(request(1, 1_000, 0)), command: lock("l", LockOp::Release(token)) };
    partition.apply(&release).outcome.unwrap();
    assert_eq!(partition.rejected(release.command.clone()).code, ErrorCode::TokenUnknown);
    assert_eq!(partition.apply(&release).outcome, Ok(Reply::Done), "d11: a retry returns the stored result");
}

#[test]
fn d16_the_lock_requests_of_a_session_end_with_it_and_the_next_is_granted_once() {
    let (mut partition, [one, two, three]) = partition();
    let tokens = [one, one, two, one, three].map(|session| request_lock(&mut partition, session).0);
    let applied = partition.send(Command::ExpireSessions(vec![one, two]));
    let expired = |token| left(token, LockLeaveReason::SessionExpired);
    let mut expected: Vec<_> = tokens[..4].iter().copied().map(expired).collect();
    expected.push(granted(tokens[4], "pod-3"));
    assert_eq!(events(&applied), expected);
    let applied = partition.send(Command::CloseSession(three));
    assert_eq!(events(&applied), [left(tokens[4], LockLeaveReason::SessionClosed)]);
}

#[test]
fn d11_a_retried_acquire_returns_its_token_and_current_state() {
    let (mut partition, sessions) = partition();
    let (first, _) = request_lock(&mut partition, sessions[0]);
    let again = Envelope { request: Some(request(1, 1_000, 0)), command: acquire("l", sessions[1]) };
    let (token, state) = lock_request(&partition.apply(&again).outcome.unwrap());
    assert_eq!(state, LockRequestState::Waiting);
    partition.ok(lock("l", LockOp::Release(first)));
    assert_eq!(lock_request(&partition.apply(&again).outcome.unwrap()), (token, LockRequestState::Granted));
    partition.ok(lock("l", LockOp::Release(token)));
    assert_eq!(lock_request(&partition.apply(&again).outcome.unwrap()), (token, LockRequestState::Ended));
}

#[test]
fn a_lock_request_needs_a_live_session() {
    let mut partition = Partition::new();
    assert_eq!(partition.rejected(acquire("l", SessionId(9))).code, ErrorCode::SessionUnknown);
    assert!(partition.rejected(acquire("", SessionId(9))).message.starts_with("lock: is empty"));
}

#[test]
fn the_view_of_a_lock_lists_its_holder_and_waiters() {
    let (mut partition, sessions) = partition();
    let tokens = sessions.map(|session| request_lock(&mut partition, session).0);
    let Some(PrimitiveView::Lock(view)) = partition.machine.view(&(&LockName::from("l")).into()) else {
        panic!("no lock")
    };
    assert!(matches!(&view.holders, LockHolders::Whole(holder) if holder.sidecar == "pod-1".into()));
    assert_eq!(view.waiting, [(tokens[1], sessions[1]), (tokens[2], sessions[2])]);
    assert_eq!(
        tokens.map(|token| view.request_state(token)),
        [LockRequestState::Granted, LockRequestState::Waiting, LockRequestState::Waiting]
    );
    assert_eq!(view.request_state(Token(1)), LockRequestState::Ended);
}
