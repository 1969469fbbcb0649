//! Tests of the pure decisions, with scripted inputs and no cluster.

use coterie_core::command::{Event, EventKind, GroupConfig, GroupEvent, GroupView, LeaveReason, MemberView, Presence};
use coterie_core::{ErrorCode, EventId, GroupName, MemberId, Rejection, RequestId, Revision, SessionId, Term};

use super::join::{join_error, orphans};
use super::membership::is_past_deadline;
use super::probe::{FailureCounter, ProbeAction, ProbeResult, classify_response};
use super::state::{GroupState, MembershipControl, SessionLimits, decide, has_left, position_of};
use crate::applications::sessions::SessionStatus;
use crate::applications::sessions::claim::bind_request_id;
use crate::base::session_state::SessionState;

const OWN: MemberId = MemberId(5);
const OTHER: MemberId = MemberId(7);

fn id(revision: u64, ordinal: u32) -> EventId {
    EventId { revision: Revision(revision), ordinal }
}

fn member(id: MemberId) -> MemberView {
    MemberView {
        id,
        session: SessionId(1),
        sidecar: "member-1".into(),
        metadata: Default::default(),
        zone: String::new(),
        candidate: true,
        presence: Presence::Stream,
        joined_ms: 0,
    }
}

/// A group at `revision` that `leader` leads in term 1.
fn view(revision: u64, leader: Option<MemberId>, members: &[MemberId]) -> GroupView {
    GroupView {
        name: "g".into(),
        term: Term(1),
        leader,
        releasing: false,
        members: members.iter().copied().map(member).collect(),
        config: GroupConfig { release_timeout_ms: 300, ..GroupConfig::default() },
        config_revision: Revision(1),
        revision: Revision(revision),
        last_event: id(revision, 2),
        suspensions: [].into(),
        omits_members: false,
    }
}

fn led_by_own() -> GroupState {
    GroupState::from_view(&view(5, Some(OWN), &[OWN]), 0)
}

fn event(at: EventId, kind: GroupEvent) -> Event {
    Event { id: at, primitive: (&GroupName::from("g")).into(), kind: EventKind::Group(kind) }
}

fn live_until(valid_until_ms: u64) -> SessionStatus {
    SessionStatus { state: SessionState::Live, valid_until_ms }
}

fn limits(status: SessionStatus) -> SessionLimits {
    SessionLimits { status, release_until_ms: None, is_removed: false, confirmed_until_ms: u64::MAX }
}

fn leads(group_state: &GroupState, session: SessionStatus, control: &MembershipControl, now_ms: u64) -> Option<u64> {
    let state = decide(OWN, group_state, limits(session), control, now_ms);
    assert_eq!(state.leads, state.valid_until_ms > now_ms, "{state:?}");
    state.leads.then_some(state.valid_until_ms)
}

#[test]
fn s22_leadership_is_promised_until_the_session_deadline() {
    let (group_state, none) = (led_by_own(), MembershipControl::default());
    assert_eq!(leads(&group_state, live_until(100), &none, 99), Some(100));
    assert_eq!(leads(&group_state, live_until(100), &none, 100), None);
    let suspended = SessionStatus { state: SessionState::Suspended, valid_until_ms: 100 };
    assert_eq!(leads(&group_state, suspended, &none, 50), Some(100));
    assert_eq!(leads(&group_state, suspended, &none, 101), None);
}

#[test]
fn s38_a_session_that_was_not_kept_alive_in_time_is_suspended_even_if_unnoticed() {
    let at =
        |now_ms| decide(OWN, &led_by_own(), limits(live_until(100)), &MembershipControl::default(), now_ms).session;
    assert_eq!((at(99), at(100)), (SessionState::Live, SessionState::Suspended));
}

#[test]
fn s37_a_lost_session_leads_nothing_whatever_the_watch_says() {
    let lost = SessionStatus { state: SessionState::Lost, valid_until_ms: 1_000 };
    assert_eq!(leads(&led_by_own(), lost, &MembershipControl::default(), 1), None);
}

#[test]
fn s22_a_member_that_does_not_lead_gets_no_promise() {
    let group_state = GroupState::from_view(&view(8, Some(OTHER), &[OWN, OTHER]), 0);
    assert_eq!(leads(&group_state, live_until(100), &MembershipControl::default(), 1), None);
}

#[test]
fn d20_nothing_is_promised_beyond_a_lease() {
    let limits = SessionLimits { confirmed_until_ms: 40, ..limits(live_until(100)) };
    let states = [39, 40].map(|now_ms| decide(OWN, &led_by_own(), limits, &MembershipControl::default(), now_ms));
    assert_eq!(states.map(|state| (state.leads, state.valid_until_ms)), [(true, 40), (false, 0)]);
}

#[test]
fn d16_nothing_is_promised_beyond_a_release_timeout() {
    let mut group_state = led_by_own();
    let releasing = GroupEvent::Releasing { term: Term(1), leader: OWN, timeout_ms: 30, reason: "drain".to_owned() };
    group_state.apply_event(&event(id(6, 0), releasing), 10);
    let state = decide(OWN, &group_state, limits(live_until(100)), &MembershipControl::default(), 20);
    assert!(state.leads && state.releasing);
    assert_eq!(state.valid_until_ms, 40);
    assert_eq!(leads(&group_state, live_until(100), &MembershipControl::default(), 40), None);
}

#[test]
fn d16_a_release_counts_before_the_watch_reports_it() {
    let releasing = SessionLimits { release_until_ms: Some(40), ..limits(live_until(100)) };
    let state = decide(OWN, &led_by_own(), releasing, &MembershipControl::default(), 20);
    assert_eq!((state.leads, state.valid_until_ms), (true, 40));
    assert!(!decide(OWN, &led_by_own(), releasing, &MembershipControl::default(), 40).leads);
}

#[test]
fn a_leader_that_its_session_has_lost_stops_before_the_watch_reports_it() {
    let removed = SessionLimits { is_removed: true, ..limits(live_until(100)) };
    assert!(!decide(OWN, &led_by_own(), removed, &MembershipControl::default(), 20).leads);
}

#[test]
fn d16_a_released_term_is_not_promised_but_the_next_one_is() {
    let mut group_state = led_by_own();
    let control = MembershipControl { released: Some(Term(1)), ..MembershipControl::default() };
    assert_eq!(leads(&group_state, live_until(100), &control, 1), None);
    group_state.apply_event(&event(id(6, 0), GroupEvent::Vacated { term: Term(1), leader: OWN }), 1);
    group_state.apply_event(&event(id(6, 1), GroupEvent::Term(Term(2))), 1);
    assert_eq!(leads(&group_state, live_until(100), &control, 1), None);
    group_state.apply_event(&event(id(6, 2), GroupEvent::Elected { term: Term(2), leader: OWN }), 1);
    assert_eq!(leads(&group_state, live_until(100), &control, 1), Some(100));
}

#[test]
fn d16_a_draining_sidecar_promises_no_later_term() {
    let mut group_state = led_by_own();
    let control = MembershipControl { last_term: Some(Term(1)), ..MembershipControl::default() };
    assert_eq!(leads(&group_state, live_until(100), &control, 1), Some(100));
    group_state.apply_event(&event(id(6, 0), GroupEvent::Elected { term: Term(2), leader: OWN }), 1);
    assert_eq!(leads(&group_state, live_until(100), &control, 1), None);
}

#[test]
fn d20_a_silent_application_stays_a_member_until_its_promise_ends() {
    let group_state = led_by_own();
    let promised = MembershipControl { withdrawals: 1, promised: Some((Term(1), 90)), ..MembershipControl::default() };
    assert_eq!(leads(&group_state, live_until(100), &promised, 10), None);
    assert_eq!(promised.promise_left_ms(OWN, &group_state, 10), 80);
    assert_eq!(promised.promise_left_ms(OWN, &group_state, 90), 0);
}

#[test]
fn d20_a_member_may_leave_at_once_after_a_release_without_a_promise_or_when_another_leads() {
    let group_state = led_by_own();
    let released =
        MembershipControl { promised: Some((Term(1), 90)), released: Some(Term(1)), ..MembershipControl::default() };
    assert_eq!(released.promise_left_ms(OWN, &group_state, 10), 0);
    assert_eq!(MembershipControl::default().promise_left_ms(OWN, &group_state, 10), 0);
    let promised = MembershipControl { promised: Some((Term(1), 90)), ..MembershipControl::default() };
    let other = GroupState::from_view(&view(8, Some(OTHER), &[OWN, OTHER]), 0);
    assert_eq!(promised.promise_left_ms(OWN, &other, 10), 0);
}

#[test]
fn s33_older_events_and_views_change_nothing() {
    let mut group_state = GroupState::from_view(&view(9, Some(OTHER), &[OWN, OTHER]), 0);
    let before = group_state.clone();
    assert!(!group_state.apply_event(&event(id(8, 0), GroupEvent::Elected { term: Term(1), leader: OWN }), 0));
    assert!(!group_state.apply_view(&view(7, Some(OWN), &[OWN]), 0));
    assert!(!group_state.apply_view(&view(9, Some(OTHER), &[OWN, OTHER]), 0));
    assert_eq!(group_state, before);
}

#[test]
fn d17_a_newer_view_replaces_the_state() {
    let mut group_state = led_by_own();
    assert!(group_state.apply_view(&view(9, Some(OTHER), &[OTHER]), 0));
    assert_eq!(group_state.leader, Some(OTHER));
    assert!(group_state.is_gone(OWN));
    assert_eq!(group_state.at, position_of(&view(9, None, &[])));
}

#[test]
fn a_view_does_not_restart_the_release_timeout() {
    let mut group_state = led_by_own();
    let releasing = |revision| GroupView { releasing: true, ..view(revision, Some(OWN), &[OWN]) };
    group_state.apply_view(&releasing(6), 10);
    group_state.apply_view(&releasing(7), 200);
    assert_eq!(group_state.release_until_ms, Some(310));
}

#[test]
fn s11_a_member_that_left_is_gone_and_leads_no_more() {
    let mut group_state = led_by_own();
    assert!(!group_state.is_gone(OWN));
    group_state.apply_event(&event(id(6, 0), GroupEvent::Left { member: OWN, reason: LeaveReason::SessionExpired }), 0);
    assert!(group_state.is_gone(OWN));
    assert_eq!(group_state.leader, None);
}

#[test]
fn a_member_that_the_watch_has_not_reached_yet_is_not_gone() {
    let group_state = GroupState::from_view(&view(5, None, &[]), 0);
    assert!(!group_state.is_gone(MemberId(6)));
}

#[test]
fn a_deleted_group_has_no_member_and_no_leader() {
    let mut group_state = led_by_own();
    group_state.apply_event(&event(id(6, 0), GroupEvent::Deleted), 0);
    assert!(!group_state.exists && group_state.is_gone(OWN));
    assert_eq!(leads(&group_state, live_until(100), &MembershipControl::default(), 1), None);
}

#[test]
fn d11_a_join_that_is_sent_again_is_bound_to_each_session_once() {
    let first = RequestId { client: 7, request: 0x0193_0000_1234_7abc_8def_0000_0000_0001 };
    let bound = bind_request_id(first, 3);
    assert_eq!(bound, bind_request_id(first, 3));
    assert_ne!(bound, bind_request_id(first, 4));
    assert_ne!(bound, bind_request_id(RequestId { request: first.request + 1, ..first }, 3));
    assert_ne!(bound, first);
    assert_eq!((bound.client, bound.issued_ms()), (first.client, first.issued_ms()));
    let uuid = uuid::Uuid::from_u128(bound.request);
    assert_eq!((uuid.get_version_num(), uuid.get_variant()), (7, uuid::Variant::RFC4122));
}

#[test]
fn d11_a_member_on_the_session_without_a_membership_is_an_orphan() {
    let mut group = view(9, Some(OTHER), &[OWN, OTHER, MemberId(8)]);
    group.members[0].session = SessionId(2);
    assert_eq!(orphans(&group, SessionId(1), |member| member == OTHER), [MemberId(8)]);
    assert!(orphans(&group, SessionId(1), |_| true).is_empty());
}

#[test]
fn d11_a_join_with_a_minted_id_is_unknown_rather_than_expired() {
    let expired = Rejection::new(ErrorCode::Expired, "too old");
    assert_eq!(join_error(&expired, true).code, ErrorCode::Unknown);
    assert_eq!(join_error(&expired, false), expired);
    let other = Rejection::new(ErrorCode::NoQuorum, "no majority");
    assert_eq!(join_error(&other, true), other);
}

#[test]
fn d11_a_view_older_than_its_reply_means_that_the_member_has_left() {
    assert!(!has_left(&view(5, Some(OWN), &[OWN]), Revision(5)));
    assert!(has_left(&view(5, Some(OWN), &[OWN]), Revision(9)));
}

#[test]
fn d16_a_drain_does_not_wait_beyond_the_session_deadline() {
    assert!(!is_past_deadline(live_until(100), 99));
    assert!(is_past_deadline(live_until(100), 100));
    assert!(is_past_deadline(SessionStatus { state: SessionState::Lost, valid_until_ms: 100 }, 1));
}

fn actions(results: &[ProbeResult]) -> Vec<ProbeAction> {
    let mut failures = FailureCounter::new(2);
    results.iter().map(|result| failures.observe(result)).collect()
}

#[test]
fn d20_a_probed_application_leaves_after_two_failures_and_joins_again() {
    let (healthy, closed) = (ProbeResult::Healthy, ProbeResult::Closed("refused".to_owned()));
    let results = [healthy.clone(), closed.clone(), closed.clone(), closed, healthy];
    let expected =
        [ProbeAction::Join, ProbeAction::Wait, ProbeAction::LeaveNow, ProbeAction::LeaveNow, ProbeAction::Join];
    assert_eq!(actions(&results), expected);
}

#[test]
fn d20_one_failure_between_successes_is_forgotten() {
    let (healthy, unhealthy) = (ProbeResult::Healthy, ProbeResult::Unhealthy("500".to_owned()));
    let results = [unhealthy.clone(), healthy, unhealthy.clone(), unhealthy];
    assert_eq!(actions(&results), [ProbeAction::Wait, ProbeAction::Join, ProbeAction::Wait, ProbeAction::LeaveLater]);
}

#[test]
fn d20_a_probe_checks_the_status_line() {
    for healthy in ["HTTP/1.1 200 OK\r\n", "HTTP/1.0 204 No Content\r\n", "HTTP/1.1 302 Found\r\n"] {
        assert_eq!(classify_response(healthy.as_bytes()), ProbeResult::Healthy, "{healthy}");
    }
    for unhealthy in ["HTTP/1.1 503 Service Unavailable\r\n", "HTTP/1.1 100 Continue\r\n", "SSH-2.0-x\r\n", "", "200"] {
        assert!(matches!(classify_response(unhealthy.as_bytes()), ProbeResult::Unhealthy(_)), "{unhealthy}");
    }
}

proptest::proptest! {
    #[test]
    fn d20_a_response_of_any_bytes_is_classified(bytes in proptest::collection::vec(proptest::prelude::any::<u8>(), 0..60), status in 0_u16..) {
        classify_response(&bytes);
        classify_response(&[b"HTTP/1.1 ", &bytes[..]].concat());
        let healthy = classify_response(format!("HTTP/1.1 {status} x\r\n").as_bytes()) == ProbeResult::Healthy;
        proptest::prop_assert_eq!(healthy, (200..400).contains(&status));
    }
}

#[test]
fn the_reply_to_a_join_hides_no_departure_that_the_watch_has_yet_to_report() {
    let mut group_state = led_by_own();
    group_state.learn_election(&view(7, Some(OTHER), &[OTHER]), 0);
    assert_eq!(group_state.leader, Some(OTHER));
    assert!(!group_state.is_gone(OWN) && !group_state.is_gone(OTHER));
    let election = group_state.election();
    let left = GroupEvent::Left { member: OWN, reason: LeaveReason::Left };
    let vacated = GroupEvent::Vacated { term: Term(1), leader: OWN };
    for (id, kind) in [(id(6, 0), left), (id(6, 1), vacated), (id(7, 0), GroupEvent::Joined(member(OTHER)))] {
        group_state
            .apply_event(&Event { id, primitive: (&GroupName::from("g")).into(), kind: EventKind::Group(kind) }, 0);
    }
    assert!(group_state.is_gone(OWN) && !group_state.is_gone(OTHER));
    assert!(group_state.election() == election, "older events change nothing that wakes the memberships");
}
