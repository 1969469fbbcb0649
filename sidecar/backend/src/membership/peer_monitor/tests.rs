//! Hellos between two monitors.

use super::*;
use crate::base::identity::EphemeralIdentity;

const MEMBER_TIMEOUT_MS: u64 = 5_000;
const CLIENT_TIMEOUT_MS: u64 = 30_000;

fn member(name: &str, voter: bool, timing: Timing) -> PeerMonitor {
    member_of(name, voter, timing, Versions::default())
}

fn member_of(name: &str, voter: bool, timing: Timing, versions: Versions) -> PeerMonitor {
    let own = LocalMember {
        run: 1,
        versions,
        address: String::new(),
        zone: String::new(),
        voter,
        timing,
        session_timeout_ms: if voter { MEMBER_TIMEOUT_MS } else { CLIENT_TIMEOUT_MS },
        voters: Vec::new(),
        marks: Vec::new(),
        partitions: Partitions::default(),
    };
    let identity_store = Arc::new(EphemeralIdentity::new("default", &MemberName(name.to_owned())));
    PeerMonitor::new(&coterie_env::real::real(), own, identity_store)
}

#[tokio::test]
async fn members_with_different_timing_profiles_refuse_each_other_until_they_agree() {
    let normal = member("a", true, Timing::Normal);
    let fast = member("b", true, Timing::Fast);
    for (one, other, expected) in [(&normal, &fast, "b runs with `timing: fast`"), (&fast, &normal, "a runs with")] {
        let refused = one.handle_hello(other.hello(), None).await.refused;
        assert!(refused.starts_with(&format!("invalid_argument: {expected}")), "{refused}");
    }
    let name = MemberName("b".to_owned());
    assert!(!normal.reachable(&name));
    let changed = member("b", true, Timing::Normal);
    assert_eq!(normal.handle_hello(changed.hello(), None).await.refused, "");
    assert!(normal.reachable(&name));
}

#[tokio::test]
async fn peers_need_a_common_wire_version_and_a_refusal_names_both_ranges() {
    let speaks = |name, oldest, newest| {
        let versions = Versions { wire: WireVersions { oldest, newest }, ..Versions::default() };
        member_of(name, true, Timing::Normal, versions)
    };
    let (one, next, later) = (speaks("a", 4, 4), speaks("b", 4, 5), speaks("c", 5, 6));
    assert_eq!(one.handle_hello(next.hello(), None).await.refused, "");
    assert_eq!(next.handle_hello(one.hello(), None).await.refused, "");
    // A newest version of 0 advertises only the oldest.
    let before = peer::HelloRequest { newest_wire_version: 0, ..one.hello() };
    assert_eq!(next.handle_hello(before, None).await.refused, "");
    let refused = one.handle_hello(later.hello(), None).await.refused;
    let expected = "invalid_argument: c speaks versions 5 to 6 between sidecars, this member 4 to 4";
    assert!(refused.starts_with(expected), "{refused}");
    assert!(!later.handle_hello(one.hello(), None).await.refused.is_empty());
}

#[tokio::test]
async fn a_peer_older_than_the_previous_release_is_refused_with_the_step_to_take() {
    let peer_at = |machine, voter, timing| member_of("b", voter, timing, Versions { machine, ..Versions::default() });
    let expected = format!("invalid_argument: `b` runs a release that is too old: {}", version::STEP_FROM_OLDER);
    let name = MemberName("b".to_owned());

    for (voter, timing) in [(true, Timing::Normal), (true, Timing::Fast), (false, Timing::Normal)] {
        let own = member("a", true, Timing::Normal);
        let too_old = peer_at(version::OLDEST_SERVED - 1, voter, timing);
        assert_eq!(own.handle_hello(too_old.hello(), None).await.refused, expected);
        assert!(!own.reachable(&name));

        let upgraded = peer_at(version::OLDEST_SERVED, voter, Timing::Normal);
        assert_eq!(own.handle_hello(upgraded.hello(), None).await.refused, "");
    }
}

#[tokio::test]
async fn measurements_reach_members_and_no_client_sidecar() {
    let voter = member("a", true, Timing::Normal);
    voter.exchange_delays(peer::Delays::default());
    for is_member in [true, false] {
        let response = voter.handle_hello(member("b", is_member, Timing::Normal).hello(), None).await;
        assert_eq!(response.from.unwrap().delays.is_some(), is_member);
    }
}

#[tokio::test]
async fn the_session_timeout_of_a_client_sidecar_is_passed_on_twice_and_no_further() {
    let members = ["a", "b", "c", "d"].map(|name| member(name, true, Timing::Normal));
    let mut sender = &member("client", false, Timing::Normal);
    for receiver in &members {
        assert_eq!(receiver.handle_hello(sender.hello(), None).await.refused, "");
        sender = receiver;
    }

    let expected = [CLIENT_TIMEOUT_MS, CLIENT_TIMEOUT_MS, CLIENT_TIMEOUT_MS, MEMBER_TIMEOUT_MS];
    assert_eq!(members.each_ref().map(PeerMonitor::longest_promise_ms), expected);
}

#[tokio::test]
async fn a_client_sidecar_may_use_another_timing_profile() {
    let voter = member("a", true, Timing::Fast);
    let client = member("c", false, Timing::Normal);
    assert_eq!(voter.handle_hello(client.hello(), None).await.refused, "");
    assert_eq!(client.handle_hello(voter.hello(), None).await.refused, "");
}
