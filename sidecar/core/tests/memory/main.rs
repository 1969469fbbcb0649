//! Compares the memory that a partition is charged with what the allocator has handed out.
//!
//! `cargo test -p coterie-core --test memory each_kind -- --nocapture` prints both for each kind of state.

mod admission;
mod commands;
mod kinds;
mod registry;
mod tenant;

use std::collections::BTreeSet;

use coterie_core::command::LockOp;
use coterie_core::machine::Machine;
use coterie_core::machine::snapshot::Restorer;
use coterie_core::quota::PEAK_PER_QUOTA;

use commands::CASES;
use kinds::{FLOODS, KINDS, Kind};
use tenant::{ALLOWANCE, QUOTA_BYTES, Tenant};

/// The first nodes and chunks of a partition's own collections.
const BASE_BYTES: u64 = 8 * 1024;
/// What an allocator loses on average by rounding a small block up.
const BLOCK_BYTES: u64 = 8;
const TEXT_BYTES: [usize; 2] = [16, 200];
const SEEDS: u64 = 24;

fn restore(machine: &Machine) -> Machine {
    let mut restorer = Restorer::new();
    machine.image().chunks().for_each(|chunk| restorer.push_chunk(&chunk).expect("a valid chunk"));
    restorer.finish().expect("a whole snapshot")
}

fn allocated_bytes(machine: Machine) -> u64 {
    let freed = allocation_counter::measure(|| drop(machine));
    freed.bytes_current.unsigned_abs() + BLOCK_BYTES * freed.count_current.unsigned_abs()
}

#[derive(Debug)]
struct Comparison {
    charged: u64,
    /// By the replica that has applied the commands, and by one that has restored its snapshot.
    allocated: [u64; 2],
}

impl Comparison {
    fn of(machine: Machine) -> Self {
        let (footprint, restored) = (machine.footprint(), restore(&machine));
        assert_eq!(restored.footprint(), footprint);
        Self {
            charged: footprint.memory_bytes + footprint.bookkeeping_bytes,
            allocated: [machine, restored].map(allocated_bytes),
        }
    }

    fn is_close(&self) -> bool {
        self.allocated.iter().all(|bytes| self.charged.max(*bytes) <= BASE_BYTES + self.charged.min(*bytes) * 3 / 2)
    }
}

/// Sends commands of some kinds, which the seed chooses. Returns the kinds that have succeeded.
fn send_mixture(tenant: &mut Tenant, seed: u64) -> BTreeSet<&'static str> {
    let chosen = (0..).zip(CASES).filter(|(index, _)| index % 8 == seed % 8 || tenant.below(4) == 0);
    let cases: Vec<_> = chosen.map(|(_, case)| case).collect();
    let steps_per_name = [10, 40, 200][tenant.below(3)];
    tenant.clients = [0, 0, 3, 100][tenant.below(4)];

    let mut succeeded = BTreeSet::new();
    for step in 0..1_200 {
        if !tenant.machine.has_session(tenant.session) {
            tenant.open_session();
        }
        if step % steps_per_name == 0 {
            let task = tenant.rename().submission();
            kinds::deliver(tenant, 0, task);
            if step / steps_per_name % 2 == 1 {
                tenant.lock(LockOp::Acquire { session: tenant.session, wait: true });
            }
        }
        let (name, send) = cases[tenant.below(cases.len())];
        succeeded.extend(send(tenant).then_some(*name));
    }
    succeeded
}

#[test]
fn each_kind_of_state_is_charged_what_it_allocates() {
    println!("| state | charged, KiB | allocated, KiB | after a snapshot, KiB |\n|---|---|---|---|");
    let mut wrong = Vec::new();
    for (kind, steps, send) in KINDS {
        let [short, long] = TEXT_BYTES.map(|text_bytes| {
            let mut tenant = Tenant::new(0, text_bytes);
            (0..*steps).for_each(|step| assert!(send(&mut tenant, step), "{kind}: step {step}"));
            Comparison::of(tenant.machine)
        });

        let [charged, applied, restored] = [short.charged, short.allocated[0], short.allocated[1]].map(|it| it / 1024);
        println!("| {kind} | {charged} | {applied} | {restored} |");
        wrong.extend([short, long].iter().filter(|it| !it.is_close()).map(|it| format!("{kind}: {it:?}")));
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn any_mixture_of_commands_is_charged_what_it_allocates() {
    let (mut succeeded, mut wrong) = (BTreeSet::new(), Vec::new());
    for seed in 0..SEEDS {
        let mut tenant = Tenant::new(seed, TEXT_BYTES[seed as usize % 2]);
        succeeded.extend(send_mixture(&mut tenant, seed));
        let comparison = Comparison::of(tenant.machine);
        wrong.extend((!comparison.is_close()).then(|| format!("seed {seed}: {comparison:?}")));
    }

    let idle = CASES.iter().filter(|(name, _)| !succeeded.contains(name));
    wrong.extend(idle.map(|(name, _)| format!("{name} has never succeeded")));
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// Describes a machine that exceeds the bounds of docs/reference/rights-and-quotas.md.
fn beyond_overshoot(machine: Machine) -> Option<String> {
    const RETAINED_BYTES_MAX: u64 = QUOTA_BYTES / 4;
    const DATA_BYTES_MAX: u64 = QUOTA_BYTES * PEAK_PER_QUOTA - RETAINED_BYTES_MAX;
    const OUTCOMES_BYTES_MAX: u64 = QUOTA_BYTES + 2 * ALLOWANCE.bytes;

    let footprint = machine.footprint();
    let allocated = allocated_bytes(machine).saturating_sub(footprint.retained_bytes);
    let is_beyond = footprint.data_bytes() > DATA_BYTES_MAX || allocated > DATA_BYTES_MAX * 3 / 2 + OUTCOMES_BYTES_MAX;
    is_beyond.then(|| format!("{allocated} bytes are allocated for {footprint:?}"))
}

fn flood(mut tenant: Tenant, (_, steps, send): &Kind) -> Tenant {
    (0..*steps).for_each(|step| _ = send(&mut tenant, step));
    tenant
}

#[test]
fn each_flood_exceeds_the_overshoot_without_a_quota() {
    let is_harmless = |kind: &&Kind| beyond_overshoot(flood(Tenant::new(0, TEXT_BYTES[0]), kind).machine).is_none();
    let harmless: Vec<_> = FLOODS.iter().filter(is_harmless).map(|(name, ..)| name).collect();
    assert!(harmless.is_empty(), "{harmless:?}");
}

#[test]
fn a_full_tenant_stays_within_its_overshoot() {
    let mut wrong = Vec::new();
    let mut check = |what: &str, mut tenant: Tenant| {
        tenant.trim();
        wrong.extend(beyond_overshoot(tenant.machine).map(|problem| format!("{what}: {problem}")));
    };

    // The floods replace the kinds that are too small here. Sessions are bounded by the sidecars, not by memory.
    let is_small = |name: &str| name.starts_with("outcomes") || ["fences of shards", "sessions"].contains(&name);
    for kind in KINDS.iter().filter(|(name, ..)| !is_small(name)).chain(FLOODS) {
        check(kind.0, flood(Tenant::new(0, TEXT_BYTES[0]).with_quota(), kind));
    }
    for seed in 0..SEEDS {
        let mut tenant = Tenant::new(seed, TEXT_BYTES[seed as usize % 2]).with_quota();
        while tenant::send!(tenant.map(tenant.put())) {}
        send_mixture(&mut tenant, seed);
        check(&format!("seed {seed}"), tenant);
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}
