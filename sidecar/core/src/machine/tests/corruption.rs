//! Random and corrupted commands, queries and snapshot chunks. Checksums belong to the log and the link, so such bytes
//! may decode here. The resulting state must then be consistent.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;

use super::*;
use crate::command::{decode, encode};

/// Returns three corruptions of a valid encoding: one byte changed, truncated, and extended.
fn corrupted(whole: &[u8], (at, change, more): &(Index, u8, Vec<u8>)) -> [Vec<u8>; 3] {
    let at = at.index(whole.len());
    let mut changed = whole.to_vec();
    changed[at] ^= change;
    [changed, whole[..at].to_vec(), [whole, more].concat()]
}

fn corruptions() -> impl Strategy<Value = Vec<(Index, u8, Vec<u8>)>> {
    vec((any::<Index>(), 1_u8.., vec(any::<u8>(), 1..8)), 1..40)
}

/// Restores chunks. If that succeeds, checks that the machine survives another snapshot and still works.
fn take(chunks: &[Vec<u8>]) -> bool {
    let Ok(mut machine) = restore(chunks) else { return false };
    assert!(restore(&super::chunks(&machine)).unwrap() == machine, "the machine survives another snapshot");
    let sessions = machine.sessions().iter().map(|session| session.id).collect();
    let Some(next) = machine.revision().0.checked_add(1) else { return true };
    let expire = Envelope { request: None, command: Command::ExpireSessions(sessions) };
    machine.apply(Revision(next), 1_000, &expire).unwrap().outcome.unwrap();
    assert_eq!(machine.session_count(), 0);
    true
}

/// Applies the bytes as a command and runs them as a query, if they decode.
fn serve(machine: &mut Machine, bytes: &[u8]) {
    if let Ok(envelope) = decode::<Envelope>("command", bytes) {
        assert_eq!(decode::<Envelope>("command", &encode(&envelope)).unwrap(), envelope);
        // Only a raise to an unsupported version fails.
        let applied = machine.apply(Revision(machine.revision().0 + 1), 1_000, &envelope);
        assert!(applied.is_ok() || matches!(envelope.command, Command::RaiseVersion(_)));
    }
    if let Ok(query) = decode::<Query>("query", bytes) {
        let answer = machine.query(&query);
        assert_eq!(decode::<Result<QueryResult, Rejection>>("answer", &encode(&answer)).unwrap(), answer);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_bytes_make_the_machine_panic(commands in vec(vec(any::<u8>(), 0..60), 0..60), management in any::<bool>()) {
        let mut machine = if management { Machine::management() } else { Machine::new(0) };
        for bytes in &commands {
            serve(&mut machine, bytes);
            serve(&mut machine, &[&[crate::command::CODEC_VERSION], &bytes[..]].concat());
        }
        prop_assert!(restore(&chunks(&machine)).unwrap() == machine);
    }

    #[test]
    fn no_bytes_make_the_restorer_panic(chunks in vec(vec(any::<u8>(), 0..60), 0..6)) {
        take(&chunks);
        let mut versioned = chunks;
        if let Some(first) = versioned.first_mut() {
            first.insert(0, 6);
        }
        take(&versioned);
        if let Some(first) = versioned.first_mut() {
            first[0] = 7;
        }
        take(&versioned);
    }
}

// Fewer cases, because each builds a log first. `tests/fuzz` runs many more.
proptest! {
    #![proptest_config(ProptestConfig { cases: 48, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_corrupted_command_is_rejected_or_decodes_as_another(entries in properties::entries(), corruptions in corruptions()) {
        let mut machine = Machine::new(0);
        let log = properties::log(&entries);
        for ((now_ms, envelope), corruption) in log.iter().take(40).zip(corruptions.iter().cycle()) {
            let whole = encode(envelope);
            for bytes in corrupted(&whole, corruption) {
                prop_assert!(decode::<Envelope>("command", &bytes).ok().as_ref() != Some(envelope) || bytes.len() == whole.len());
                serve(&mut machine, &bytes);
            }
            machine.apply(Revision(machine.revision().0 + 1), *now_ms, envelope).unwrap();
        }
        prop_assert!(restore(&chunks(&machine)).unwrap() == machine);
    }

    #[test]
    fn corrupted_chunks_are_rejected_or_restore_a_consistent_machine(entries in properties::entries(), corruptions in corruptions()) {
        let mut machine = Machine::new(0);
        for (now_ms, envelope) in properties::log(&entries) {
            machine.apply(Revision(machine.revision().0 + 1), now_ms, &envelope).unwrap();
        }
        let whole = chunks(&machine);
        for corruption in &corruptions {
            let [changed, cut, grown] = corrupted(&whole[0], corruption);
            take(&[changed]);
            prop_assert!(!take(&[cut]) && !take(&[grown]), "it ends with a count of its parts");
        }
    }
}
