//! Commands, queries and their results, as sidecars exchange them: `coterie_core::command`.
//!
//! ```text
//! which u8 | bytes
//! ```
#![cfg_attr(fuzzing, no_main)]

use std::fmt::Debug;

use coterie_core::command::{self, Envelope, Event, Outcome, PrimitiveView, Query, QueryResult};
use coterie_core::machine::Machine;
use coterie_core::registry::ClusterRegistry;
use coterie_core::{EventId, GroupName, MapName, QueueId, Revision};
use coterie_fuzz::Input;
use serde::{Deserialize, Serialize};

coterie_fuzz::fuzz_target!(init: coterie_fuzz::seeds(seeds), |bytes: &[u8]| {
    let mut input = Input(bytes);
    let which = input.byte();
    let bytes = input.0;
    match which % 8 {
        0 => round_trip::<Envelope>(bytes),
        1 => round_trip::<Query>(bytes),
        2 => round_trip::<QueryResult>(bytes),
        3 => round_trip::<Outcome>(bytes),
        4 => round_trip::<EventId>(bytes),
        5 => round_trip::<ClusterRegistry>(bytes),
        6 => round_trip::<Event>(bytes),
        _ => round_trip::<PrimitiveView>(bytes),
    }
});

/// Asserts that a decoded value survives encoding and decoding.
fn round_trip<T: Serialize + for<'a> Deserialize<'a> + PartialEq + Debug>(bytes: &[u8]) {
    let Ok(value) = command::decode::<T>("value", bytes) else { return };
    let again = command::decode::<T>("value", &command::encode(&value)).expect("an encoded value decodes");
    assert_eq!(again, value);
}

fn seed<T: Serialize>(which: u8, value: &T) -> Vec<u8> {
    [&[which], &command::encode(value)[..]].concat()
}

fn seeds() -> Vec<Vec<u8>> {
    let mut machine = Machine::new(1);
    let mut seeds = Vec::new();
    for envelope in coterie_fuzz::envelopes() {
        let applied = coterie_fuzz::apply_next(&mut machine, &envelope);
        seeds.push(seed(0, &envelope));
        seeds.push(seed(3, &applied.outcome));
        seeds.extend(applied.events.first().map(|event| seed(6, event)));
    }
    let group = GroupName::from("g");
    for query in [Query::Groups, Query::Group(group.clone()), Query::Lock("l".into()), page()] {
        seeds.push(seed(1, &query));
        seeds.extend(machine.query(&query).ok().map(|answer| seed(2, &answer)));
    }
    seeds.push(seed(4, &EventId { revision: Revision(300), ordinal: 2 }));
    seeds.push(seed(5, &Machine::management().registry()));
    seeds.extend(
        [(&group).into(), (&MapName::from("m")).into()]
            .iter()
            .filter_map(|of| machine.view(of))
            .map(|view| seed(7, &view)),
    );
    seeds.extend(version_7_seeds());
    seeds
}

fn version_7_seeds() -> Vec<Vec<u8>> {
    let mut machine = Machine::new(1);
    let queue = QueueId { group: "g".into(), queue: "q".into() };
    let queries = [Query::Schedules { queue, after: String::new(), limit: 10 }, Query::Lock("l".into())];
    let mut seeds = vec![seed(1, &queries[0])];
    for envelope in coterie_fuzz::version_7_envelopes() {
        let applied = coterie_fuzz::apply_next(&mut machine, &envelope);
        assert!(applied.outcome.is_ok(), "a rejected seed reaches little code: {envelope:?}: {:?}", applied.outcome);
        seeds.extend([seed(0, &envelope), seed(3, &applied.outcome)]);
        seeds.extend(applied.events.iter().map(|event| seed(6, event)));
        seeds.extend(queries.iter().filter_map(|query| machine.query(query).ok()).map(|answer| seed(2, &answer)));
    }
    seeds
}

fn page() -> Query {
    Query::Entries { map: "m".into(), prefix: "k".to_owned(), after: String::new(), limit: 10 }
}
