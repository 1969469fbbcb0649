//! The active machine version.

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::registry::MemberKind;

/// The version that the next release supports.
const NEXT: u32 = MACHINE_VERSION + 1;

fn member(name: &str, machine_version: u32) -> Command {
    let record = registry::member(name, MemberKind::Persistent, 7, 1, 1);
    registry::register(MemberRecord { machine_version, ..record })
}

fn raise(to: u32) -> Envelope {
    Envelope { request: None, command: Command::RaiseVersion(to) }
}

#[test]
fn a_version_is_raised_once_and_never_lowered() {
    let mut partition = Partition::with(Machine::new(0).with_supported_version(NEXT));
    assert_eq!(partition.machine.version(), version::FIRST);
    for _ in 0..2 {
        assert_eq!(partition.apply(&raise(NEXT)).outcome, Ok(Reply::Done));
        assert_eq!(partition.machine.version(), NEXT);
    }
    let rejection = partition.rejected(Command::RaiseVersion(NEXT - 1));
    assert_eq!(rejection.code, ErrorCode::InvalidArgument);
    assert_eq!(
        rejection.message,
        format!("machine_version: is {MACHINE_VERSION}; the partition acts by {NEXT}, and that is never lowered")
    );
}

#[test]
fn a_version_that_the_binary_does_not_support_is_not_applied() {
    let mut machine = Machine::new(0);
    let before = machine.clone();
    let unknown = machine.apply(Revision(1), 1_000, &raise(NEXT)).unwrap_err();
    assert_eq!(
        unknown.to_string(),
        format!("has machine version {NEXT}; this binary supports up to {MACHINE_VERSION}")
    );
    assert_eq!(machine, before, "nothing changed");
}

#[test]
fn the_management_group_is_raised_only_once_every_recorded_member_supports_the_version() {
    let mut partition = Partition::with(Machine::management().with_supported_version(NEXT));
    partition.ok(member("a", NEXT));
    partition.ok(member("b", MACHINE_VERSION));
    let rejection = partition.rejected(Command::RaiseVersion(NEXT));
    assert_eq!(rejection.code, ErrorCode::NotInThisVersion);
    assert_eq!(
        rejection.message,
        format!("member `b` knows machine version {MACHINE_VERSION}, the cluster needs {NEXT}: run a newer version")
    );
    assert_eq!(partition.machine.version(), version::FIRST);
    partition.ok(member("b", NEXT));
    partition.ok(Command::RaiseVersion(NEXT));
    assert_eq!(
        partition.rejected(member("b", MACHINE_VERSION)),
        rejection,
        "older members are rejected after the raise"
    );
    assert_eq!(partition.rejected(member("c", MACHINE_VERSION)).code, ErrorCode::NotInThisVersion);
}

#[test]
fn a_rejected_raise_does_not_stop_an_older_binary() {
    let mut old = Partition::management();
    old.ok(member("a", NEXT));
    old.ok(member("b", MACHINE_VERSION));
    assert_eq!(old.rejected(Command::RaiseVersion(NEXT)).code, ErrorCode::NotInThisVersion);
}

#[test]
fn a_snapshot_keeps_its_version_and_is_rejected_by_an_older_binary() {
    let mut partition = Partition::with(Machine::new(0).with_supported_version(NEXT));
    partition.ok(Command::RaiseVersion(NEXT));
    partition.ok(put("m", "k", "v"));
    let chunks = chunks(&partition.machine);
    let mut restorer = Restorer::with_supported_version(NEXT);
    chunks.iter().for_each(|chunk| restorer.push_chunk(chunk).unwrap());
    assert_eq!(restorer.finish().unwrap(), partition.machine);
    let error = restore(&chunks).unwrap_err();
    assert!(error.is_unknown_version());
    assert_eq!(error.to_string(), format!("has machine version {NEXT}; this binary supports up to {MACHINE_VERSION}"));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn two_releases_have_the_same_state_until_the_older_one_stops(
        entries in properties::entries(),
        raises in vec((0..40_usize, 0..=NEXT), 0..6),
    ) {
        let mut log = properties::log(&entries);
        for (at, to) in raises {
            let at = at.min(log.len());
            log.insert(at, (1_000, raise(to)));
        }
        let (mut old, mut new) = (Machine::new(0), Machine::new(0).with_supported_version(NEXT));
        for (now_ms, envelope) in log {
            let revision = Revision(new.revision().0 + 1);
            let there = new.apply(revision, now_ms, &envelope).unwrap();
            let Ok(here) = old.apply(revision, now_ms, &envelope) else {
                prop_assert_eq!(new.version(), NEXT);
                return Ok(());
            };
            prop_assert_eq!(here, there);
            prop_assert_eq!(chunks(&old), chunks(&new));
            prop_assert!(new.version() <= MACHINE_VERSION);
        }
    }
}

#[test]
fn version_8_keeps_client_sidecars_apart_from_members_and_accepts_those_of_version_7() {
    let client = |name, machine_version| {
        registry::register(MemberRecord { machine_version, ..registry::member(name, MemberKind::Ephemeral, 0, 0, 1) })
    };
    let mut partition = Partition::management();
    partition.ok(member("m", version::CLIENT_FLEETS));
    partition.ok(client("early", version::CLIENT_FLEETS));
    partition.ok(Command::RaiseVersion(version::CLIENT_FLEETS));
    partition.ok(client("old", version::OLDEST_CLIENT));
    assert_eq!(partition.rejected(client("older", version::OLDEST_CLIENT - 1)).code, ErrorCode::NotInThisVersion);
    assert_eq!(partition.rejected(member("n", version::OLDEST_CLIENT)).code, ErrorCode::NotInThisVersion);
    assert_eq!(partition.rejected(client("m", version::CLIENT_FLEETS)).code, ErrorCode::ExistsDifferently);

    let recorded = partition.machine.registry();
    assert_eq!((recorded.members.len(), recorded.clients.len()), (1, 2));
    partition.assert_restorable();
    partition.ok(Command::Registry(RegistryOp::ForgetMember("early".into())));
    let QueryResult::Registry(sent) = partition.machine.query(&Query::Registry).unwrap() else { panic!() };
    assert_eq!(Vec::from_iter(sent.members.keys().map(MemberName::as_str)), ["m", "old"]);
}
