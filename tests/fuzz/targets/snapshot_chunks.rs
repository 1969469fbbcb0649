//! The chunks of a snapshot, as a leader sends them: `coterie_core::machine::snapshot::Restorer`.
//!
//! ```text
//! chunk, framed | chunk, framed | …
//! ```
#![cfg_attr(fuzzing, no_main)]

use coterie_core::Revision;
use coterie_core::command::{Command, Envelope};
use coterie_core::machine::Machine;
use coterie_core::machine::snapshot::Restorer;
use coterie_fuzz::{Input, framed};

coterie_fuzz::fuzz_target!(init: coterie_fuzz::seeds(seeds), |bytes: &[u8]| {
    let mut input = Input(bytes);
    let mut restorer = Restorer::new();
    while let Some(chunk) = input.part() {
        if restorer.push_chunk(chunk).is_err() {
            return;
        }
    }
    let Ok(mut machine) = restorer.finish() else { return };
    assert!(restored(&machine) == machine, "a restored machine survives another snapshot");
    // The restored machine works: all its sessions can expire.
    let Some(next) = machine.revision().0.checked_add(1) else { return };
    let all = machine.sessions().iter().map(|session| session.id).collect();
    let expire = Envelope { request: None, command: Command::ExpireSessions(all) };
    machine.apply(Revision(next), 1_000, &expire).expect("the machine version is supported").outcome.expect("expiry is never rejected");
    assert_eq!(machine.session_count(), 0);
    assert!(restored(&machine) == machine);
});

fn restored(machine: &Machine) -> Machine {
    let mut restorer = Restorer::new();
    for chunk in machine.image().chunks() {
        restorer.push_chunk(&chunk).expect("a fresh chunk is valid");
    }
    restorer.finish().expect("the snapshot is complete")
}

fn seeds() -> Vec<Vec<u8>> {
    let of = |mut machine: Machine, envelopes: Vec<Envelope>| {
        for envelope in envelopes {
            coterie_fuzz::apply_next(&mut machine, &envelope);
        }
        machine.image().chunks().flat_map(|chunk| framed(&chunk)).collect::<Vec<u8>>()
    };
    let mut version_7 = coterie_fuzz::version_7_envelopes();
    // Keeps the shares and the ephemeral entries, which end with the last command.
    version_7.pop();
    vec![
        of(Machine::new(3), Vec::new()),
        of(Machine::new(3), version_7),
        of(Machine::new(1), coterie_fuzz::shard_envelopes()),
        of(Machine::new(3), coterie_fuzz::envelopes()),
        of(Machine::management(), coterie_fuzz::registry_commands()),
    ]
}
