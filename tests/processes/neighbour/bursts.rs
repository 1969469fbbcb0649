//! What the neighbour does: the named bursts, and those that a seed draws.

use std::fmt;
use std::time::Duration;

use coterie_core::limits::{METADATA_BYTES_MAX, WATCHES_MAX};
use coterie_workloads::rng::SeededRng;

use crate::calls::{CALLS, Call};
use crate::request::{Api, STATE_BYTES, Sizes, Wire};

const MEGABYTE: usize = 1_000_000;
/// Nearly all that a sidecar serves at once.
const CALLS_MAX: usize = 1_000;

const HOLD: Duration = Duration::from_secs(3);
/// A debug build takes seconds to copy a large value for hundreds of watchers.
const NAMED_HOLD: Duration = Duration::from_secs(15);

/// What the neighbour does with the answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reader {
    Prompt,
    Slow,
    /// It never reads.
    Stalled,
    /// It cancels its calls.
    Impatient,
    /// It connects, and sends nothing.
    Idle,
}

/// Many concurrent calls of one kind.
#[derive(Clone, Copy)]
pub(crate) struct Load {
    pub(crate) call: &'static Call,
    pub(crate) wire: Wire,
    pub(crate) reader: Reader,
    pub(crate) count: usize,
    /// The HTTP/2 connections that share the calls. On the wire of operations, each has one stream.
    pub(crate) connections: usize,
    pub(crate) sizes: Sizes,
}

impl fmt::Display for Load {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { call, wire, reader, count, connections, sizes } = self;
        let Sizes { value_bytes, state_bytes, shards, page } = sizes;
        let connections = if *wire == Wire::Http { count } else { connections.min(count) };
        write!(f, "{count} x {} wire={wire:?} reader={reader:?} connections={connections} ", call.name)?;
        write!(f, "value_bytes={value_bytes} state_bytes={state_bytes} shards={shards} page={page}")
    }
}

/// Loads that run together.
pub(crate) struct Burst {
    pub(crate) name: String,
    pub(crate) loads: Vec<Load>,
    /// Whether the members are replaced meanwhile.
    pub(crate) has_rollout: bool,
    /// How long streams and unread answers stay open, once no further call succeeds.
    pub(crate) hold: Duration,
}

/// Returns the worst cases that are known.
pub(crate) fn named() -> Vec<Burst> {
    use Reader::{Idle, Prompt, Stalled};
    use Wire::{Grpc, Http, Stream};

    let sizes = |value_bytes, state_bytes| Sizes { value_bytes, state_bytes, ..Sizes::LARGEST };
    let one_value = sizes(MEGABYTE, MEGABYTE);
    let large_values = sizes(MEGABYTE, STATE_BYTES);
    let metadata = sizes(METADATA_BYTES_MAX, STATE_BYTES);
    #[rustfmt::skip]
    let table = [
        // The name, the call, the wire, the reader, the count, the connections and the sizes.
        ("gets-stream", "get", Stream, Prompt, CALLS_MAX, 1, one_value),
        ("gets-grpc", "get", Grpc, Prompt, CALLS_MAX, 1, one_value),
        ("gets-http", "get", Http, Prompt, CALLS_MAX, 1, one_value),
        ("gets-stalled", "get", Stream, Stalled, CALLS_MAX, 64, one_value),
        ("puts-stream", "put", Stream, Prompt, CALLS_MAX, 64, large_values),
        ("puts-grpc", "put", Grpc, Prompt, CALLS_MAX, 8, large_values),
        ("puts-http", "put", Http, Prompt, CALLS_MAX, 1, large_values),
        ("watchers-http", "watch/empty", Http, Prompt, 500, 1, one_value),
        ("watchers-http-stalled", "watch/empty", Http, Stalled, 500, 1, one_value),
        ("maps-stalled", "watch/spread", Stream, Stalled, 150, 64, one_value),
        ("consumers-stalled", "consume", Grpc, Stalled, 100, 1, large_values),
        ("first-views", "watch", Stream, Prompt, 100, 8, sizes(16 << 10, STATE_BYTES)),
        ("large-replies", "send", Stream, Prompt, 512, 1, one_value),
        ("group-reads-stream", "get_group", Stream, Prompt, CALLS_MAX, 1, sizes(METADATA_BYTES_MAX, 2 << 20)),
        ("group-reads-grpc", "get_group", Grpc, Prompt, 100, 1, metadata),
        ("group-listings", "list_groups", Http, Prompt, 100, 1, metadata),
        ("idle-connections", "status", Http, Idle, 10_000, 1, Sizes::SMALL),
        ("quiet-watches-rollout", "watch/quiet", Stream, Prompt, WATCHES_MAX, 1, sizes(16, 4 << 20)),
    ];
    let burst = |(name, call, wire, reader, count, connections, sizes): (&str, _, _, _, _, _, _)| Burst {
        name: name.to_owned(),
        loads: vec![Load { call: Call::named(call), wire, reader, count, connections, sizes }],
        has_rollout: name.ends_with("-rollout"),
        hold: NAMED_HOLD,
    };
    table.into_iter().map(burst).collect()
}

/// Returns a few small calls of each kind on each wire. They show that the table's rows work.
pub(crate) fn each_call() -> Vec<Burst> {
    let burst = |call: &'static Call| {
        let load = |wire| Load { call, wire, reader: Reader::Prompt, count: 3, connections: 1, sizes: Sizes::SMALL };
        Burst {
            name: format!("call-{}", call.name),
            loads: Wire::of(call).into_iter().map(load).collect(),
            has_rollout: false,
            hold: HOLD,
        }
    };
    CALLS.iter().map(burst).collect()
}

/// Returns a seed's burst with this number. It does not depend on the earlier ones.
pub(crate) fn drawn(seed: u64, number: usize) -> Burst {
    let name = format!("drawn-{number}");
    let rng = SeededRng::new(seed, &name);
    let kinds = rng.choose(&[1, 1, 1, 1, 2, 3]);
    let loads = (0..kinds).map(|_| draw_load(&rng, kinds)).collect();
    Burst { name, loads, has_rollout: number % 12 == 2, hold: HOLD }
}

/// Draws one of `kinds` loads, which share the quota and the limit of watches.
fn draw_load(rng: &SeededRng, kinds: usize) -> Load {
    // Half of all numbers are at their limit. The others spread over the orders of magnitude below it.
    let up_to = |limit: usize| match rng.below(2) {
        0 => limit,
        _ => (limit >> rng.below(u64::from(limit.ilog2()) + 1)).max(1),
    };

    let call = &CALLS[rng.below(CALLS.len() as u64) as usize];
    let is_streaming = Api::get().method(call).is_server_streaming();
    Load {
        call,
        wire: rng.choose(&Wire::of(call)),
        reader: rng.choose(&[Reader::Prompt, Reader::Prompt, Reader::Slow, Reader::Stalled, Reader::Impatient]),
        count: up_to(if is_streaming { WATCHES_MAX / kinds } else { CALLS_MAX }),
        connections: rng.choose(&[1, 1, 8, 64]),
        sizes: Sizes {
            value_bytes: up_to(Sizes::LARGEST.value_bytes),
            state_bytes: up_to(STATE_BYTES / kinds),
            shards: up_to(Sizes::LARGEST.shards),
            page: up_to(Sizes::LARGEST.page),
        },
    }
}
