//! A bounded model of a primary-backup partition with three replicas. It runs the real code of
//! `coterie_core::primary_backup`, and shows for each rule of the protocol what breaks without it.
//!
//! Messages arrive in any order or never. Configuration changes are recorded and learned at any time. Any replica may
//! suspect any other at any time. A process crashes, or is presumed dead and keeps running. One clock tick stands for a
//! lease.
//!
//! The first steps are explored exhaustively. Deeper states are reached by random walks with fixed seeds.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use bytes::Bytes;
use coterie_core::Run;
use coterie_core::primary_backup::{
    Append, AppendResponse, ChangeRequest, Configuration, LogPosition, OutgoingMessage, Replica, Timing,
};
use coterie_env::Random as _;
use coterie_env::mem::SeededRandom;
use coterie_mutants::{Mutant, switch_on};
use stateright::{Checker, Expectation, Model, Property};

const REPLICAS: usize = 3;
/// Every silence counts as a timeout, and no lease outlives its tick.
const TIMING: Timing =
    Timing { lease_ms: 1, grace_ms: 1, heartbeat_ms: 1, backup_silence_ms: 0, primary_silence_ms: 0, ahead_ms: 0 };

/// The depth of the exhaustive search.
const DEPTH: usize = 8;
/// The number of random walks, and the steps in each.
const WALKS: u64 = 20_000;
const STEPS: usize = 120;

/// The bounds of the model.
#[derive(Clone, Copy, Debug)]
struct Bounds {
    writes: u8,
    crashes: u8,
    /// The highest configuration version.
    version: u64,
    until_ms: u64,
    /// Messages in flight.
    messages: usize,
    /// How often the partition moves off a process or back.
    moves: u8,
    /// [`Timing::ahead_ms`].
    ahead_ms: u64,
    /// Whether heartbeats overtake appends, and the management group's confirmations arrive at any later time.
    has_slow_links: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Message {
    Append(Append),
    Answer(AppendResponse),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Process {
    run: Run,
    /// The generation of the partition that the replica belongs to.
    generation: u64,
    /// `None` if the process has crashed or hosts no replica.
    replica: Option<Replica>,
    /// The applied entries, in order.
    applied: Vec<Option<u8>>,
    /// Whether the process runs without a replica.
    has_ended: bool,
    /// A registry state that it has read but not acted on: the configuration and the placement.
    seen: Option<(Configuration, BTreeSet<Run>)>,
    /// Whether the registry has replaced it with another process.
    is_replaced: bool,
    /// A confirmation in flight from the management group: the time of its request, and the last entry before it.
    confirmation: Option<(u64, LogPosition)>,
}

impl Process {
    fn new(run: Run, ahead_ms: u64) -> Self {
        let replica = Some(Replica::new(run, Timing { ahead_ms, ..TIMING }, 1));
        Self {
            run,
            generation: 0,
            replica,
            applied: Vec::new(),
            has_ended: false,
            seen: None,
            is_replaced: false,
            confirmation: None,
        }
    }

    /// Applies ready entries, as a sidecar does after each step.
    fn apply(&mut self) {
        let Some(replica) = &self.replica else {
            self.applied.clear();
            return;
        };
        let ready = replica.ready_after(self.applied.len() as u64);
        self.applied.extend(ready.map(|(_, entry)| entry.body.first().copied()));
    }

    /// Returns the applied entries that are committed.
    fn committed_entries(&self) -> &[Option<u8>] {
        let committed = self.replica.as_ref().map_or(0, Replica::committed);
        &self.applied[..self.applied.len().min(committed as usize)]
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct World {
    now_ms: u64,
    processes: Vec<Process>,
    recorded: Configuration,
    /// The desired placement.
    placed: BTreeSet<Run>,
    /// Configuration changes in flight to the management group.
    asked: Vec<(usize, ChangeRequest)>,
    /// Messages in flight: sender, receiver, generation, message. Their order has no meaning.
    sent: Vec<(usize, usize, u64, Message)>,
    /// Unacknowledged writes: process, log index, value.
    written: Vec<(usize, u64, u8)>,
    /// Acknowledged writes: generation and value, and the time.
    acknowledged: BTreeMap<(u64, u8), u64>,
    writes: u8,
    crashes: u8,
    moves: u8,
    ahead_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Action {
    Write(usize),
    Send(usize, usize),
    Heartbeat(usize, usize),
    /// The management group confirms the process, or that confirmation arrives.
    Confirm(usize),
    Deliver(usize),
    Lose(usize),
    Ask(usize),
    Record(usize),
    Learn(usize),
    Tick,
    Crash(usize),
    /// The process announces that it is about to stop.
    Leave(usize),
    /// The process transfers leadership and stays.
    HandOver(usize),
    /// The registry replaces the process, which has crashed or keeps running.
    Replace(usize),
    /// The placement drops the process, or includes it again.
    Move(usize),
    /// The process reads the registry, and acts on it later.
    See(usize),
    Follow(usize),
}

impl World {
    fn new(ahead_ms: u64) -> Self {
        let runs = (1..).map(Run).take(REPLICAS);
        let mut world = Self {
            now_ms: 1,
            // Two replicas are in sync, and the third is new.
            recorded: Configuration::initial(1, Run(1), [Run(1), Run(2)]),
            placed: runs.clone().collect(),
            processes: runs.map(|run| Process::new(run, ahead_ms)).collect(),
            asked: Vec::new(),
            sent: Vec::new(),
            written: Vec::new(),
            acknowledged: BTreeMap::new(),
            writes: 0,
            crashes: 0,
            moves: 0,
            ahead_ms,
        };
        (0..REPLICAS).for_each(|index| world.learn(index));
        world
    }

    /// Returns the processes that host a replica: the placement and the in-sync set.
    fn hosting(recorded: &Configuration, placed: &BTreeSet<Run>) -> BTreeSet<Run> {
        placed.union(&recorded.in_sync).copied().collect()
    }

    fn live(&self) -> impl Iterator<Item = (usize, &Replica)> {
        self.processes.iter().enumerate().filter_map(|(index, process)| Some((index, process.replica.as_ref()?)))
    }

    /// Returns the processes that would serve a read now.
    fn reading(&self) -> impl Iterator<Item = &Process> {
        let reads = |replica: &Replica| replica.leased_until_ms(self.now_ms).is_some();
        self.processes.iter().filter(move |process| process.replica.as_ref().is_some_and(reads))
    }

    fn learn(&mut self, index: usize) {
        let (recorded, placed) = (self.recorded.clone(), self.placed.clone());
        self.follow(index, &recorded, &placed);
    }

    /// Acts on a possibly stale registry state, as a sidecar does.
    fn follow(&mut self, index: usize, recorded: &Configuration, placed: &BTreeSet<Run>) {
        let (others, now_ms) = (Self::hosting(recorded, placed), self.now_ms);
        let process = &mut self.processes[index];
        if process.generation < recorded.generation && !process.has_ended {
            // Like a sidecar, discard the state of the older generation.
            *process = Process { generation: recorded.generation, ..Process::new(process.run, self.ahead_ms) };
            self.written.retain(|(by, ..)| *by != index);
        }
        if let Some(replica) = &mut self.processes[index].replica {
            replica.configure(recorded, others.clone(), now_ms);
        }
        let process = &mut self.processes[index];
        let is_leaving = !placed.contains(&process.run);
        match &mut process.replica {
            Some(replica) if is_leaving && placed.is_subset(&recorded.in_sync) => replica.withdraw(),
            Some(_) => {}
            None if process.has_ended && !is_leaving => {
                let timing = Timing { ahead_ms: self.ahead_ms, ..TIMING };
                let mut replica = Replica::new(process.run, timing, 1);
                replica.configure(recorded, others.clone(), now_ms);
                (process.replica, process.has_ended) = (Some(replica), false);
            }
            None => {}
        }
        let may_end = process.replica.as_ref().is_some_and(|replica| replica.may_close(recorded));
        if is_leaving && may_end {
            (process.replica, process.has_ended) = (None, true);
            self.written.retain(|(by, ..)| *by != index);
            self.asked.retain(|(by, _)| *by != index);
            // No replica is left to receive the messages in flight.
            self.sent.retain(|(_, to, ..)| *to != index);
        }
    }

    /// Acknowledges the writes that their primary has applied. An asynchronous acknowledgement counts only once the
    /// backups have the write, because it may be lost until then.
    fn acknowledge(&mut self) {
        self.processes.iter_mut().for_each(Process::apply);
        let written = std::mem::take(&mut self.written);
        for (index, position, value) in written {
            let process = &self.processes[index];
            match process.committed_entries().get(position as usize - 1) {
                Some(found) if *found == Some(value) => {
                    self.acknowledged.insert((process.generation, value), self.now_ms);
                }
                Some(_) => {}
                None if process.replica.is_none() => {}
                None => self.written.push((index, position, value)),
            }
        }
    }
}

impl Model for Bounds {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        vec![World::new(self.ahead_ms)]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        if world.now_ms < self.until_ms {
            actions.push(Action::Tick);
        }
        for (index, replica) in world.live() {
            if world.writes < self.writes && replica.is_established_primary() {
                actions.push(Action::Write(index));
            }
            if self.ahead_ms > 0 && replica.is_established_primary() {
                actions.push(Action::HandOver(index));
            }
            if world.crashes < self.crashes {
                actions.extend([Action::Crash(index), Action::Leave(index)]);
            }
            if replica.configuration().is_none_or(|known| known.version < world.recorded.version) {
                actions.push(Action::Learn(index));
            }
            if world.recorded.version < self.version && !world.asked.iter().any(|(by, _)| *by == index) {
                actions.push(Action::Ask(index));
            }
            if world.sent.len() < self.messages {
                let others = 0..world.processes.len();
                let others = others.filter(|to| *to != index && world.processes[*to].replica.is_some());
                actions.extend(others.clone().map(|to| Action::Send(index, to)));
                if self.has_slow_links && replica.is_established_primary() {
                    actions.extend(others.map(|to| Action::Heartbeat(index, to)));
                }
            }
            if self.has_slow_links && replica.is_alone() {
                actions.push(Action::Confirm(index));
            }
        }
        if self.moves > 0 {
            for (index, process) in world.processes.iter().enumerate() {
                let is_there = !process.is_replaced && (process.replica.is_some() || process.has_ended);
                if is_there
                    && world.moves < self.moves
                    && (world.placed.len() > 1 || !world.placed.contains(&process.run))
                {
                    actions.push(Action::Move(index));
                }
                if is_there {
                    actions.push(if process.seen.is_some() { Action::Follow(index) } else { Action::See(index) });
                }
            }
        }
        actions.extend((0..world.sent.len()).flat_map(|at| [Action::Deliver(at), Action::Lose(at)]));
        actions.extend((0..world.asked.len()).map(Action::Record));
        if world.processes.len() < REPLICAS + usize::from(self.crashes) {
            let runs_on = |process: &Process| process.replica.is_some() || process.has_ended;
            let may_run_on = !world.processes.iter().any(|process| process.is_replaced && runs_on(process));
            let replaced = world.processes.iter().enumerate();
            let replaced = replaced.filter(|(_, it)| !it.is_replaced && (may_run_on || !runs_on(it)));
            actions.extend(replaced.map(|(index, _)| Action::Replace(index)));
        }
    }

    fn next_state(&self, last: &World, action: Action) -> Option<World> {
        let mut world = last.clone();
        let now_ms = world.now_ms;
        match action {
            Action::Tick => {
                world.now_ms += 1;
                for process in &mut world.processes {
                    let Some(replica) = &mut process.replica else { continue };
                    if !process.is_replaced && !self.has_slow_links {
                        replica.renew_registry_lease(now_ms + 1);
                    }
                    replica.tick(now_ms + 1);
                }
            }
            Action::Write(index) => {
                world.writes += 1;
                let value = world.writes;
                let replica = world.processes[index].replica.as_mut()?;
                let position = replica.propose(Bytes::copy_from_slice(&[value]), now_ms).ok()?;
                world.written.push((index, position.index, value));
            }
            Action::Send(from, to) => {
                let run = world.processes[to].run;
                let next = world.processes[from].replica.as_mut()?.next_message(run, usize::MAX, now_ms)?;
                let OutgoingMessage::Append(append) = next else { panic!("the model never compacts its log") };
                world.sent.push((from, to, world.processes[from].generation, Message::Append(append)));
            }
            Action::Heartbeat(from, to) => {
                let heartbeat = world.processes[from].replica.as_ref()?.unordered_heartbeat(now_ms)?;
                world.sent.push((from, to, world.processes[from].generation, Message::Append(heartbeat)));
            }
            Action::Confirm(index) => {
                let process = &mut world.processes[index];
                let replica = process.replica.as_mut()?;
                match process.confirmation.take() {
                    Some((requested_ms, last)) => {
                        replica.renew_registry_lease(requested_ms);
                        replica.confirm_entries(last);
                        replica.tick(now_ms);
                    }
                    None => process.confirmation = (!process.is_replaced).then(|| (now_ms, replica.last())),
                }
            }
            Action::Deliver(at) => {
                let (from, to, generation, message) = world.sent.remove(at);
                let run = world.processes[from].run;
                if world.processes[to].generation != generation {
                    return Some(world);
                }
                let replica = world.processes[to].replica.as_mut()?;
                match message {
                    Message::Append(append) => {
                        let epoch = append.epoch;
                        let answer = replica.append(append, now_ms);
                        if answer.is_behind && answer.epoch == epoch && replica.reset_if_diverged() {
                            world.processes[to].applied.clear();
                        }
                        world.sent.push((to, from, generation, Message::Answer(answer)));
                    }
                    Message::Answer(answer) => replica.handle_response(run, &answer, now_ms),
                }
            }
            Action::Lose(at) => {
                let (from, to, _, message) = world.sent.remove(at);
                let (primary, backup) = match message {
                    Message::Append(_) => (from, to),
                    Message::Answer(_) => (to, from),
                };
                let run = world.processes[backup].run;
                if let Some(replica) = &mut world.processes[primary].replica {
                    replica.resend_unacknowledged(run);
                }
            }
            Action::Ask(index) => {
                let asked = world.processes[index].replica.as_mut()?.change_request(now_ms)?;
                world.asked.push((index, asked));
            }
            Action::Record(at) => {
                let (by, asked) = world.asked.remove(at);
                if let Ok(changed) = world.recorded.change(asked, world.recorded.generation + 1) {
                    world.recorded = changed;
                } else if world.recorded.version > asked.version {
                    // The rejection carries the current configuration.
                    world.learn(by);
                } else if let Some(replica) = &mut world.processes[by].replica {
                    replica.handle_rejection(asked);
                }
            }
            Action::Learn(index) => world.learn(index),
            Action::Crash(index) => {
                world.crashes += 1;
                (world.processes[index].replica, world.processes[index].seen) = (None, None);
                world.written.retain(|(by, ..)| *by != index);
                world.asked.retain(|(by, _)| *by != index);
                world.sent.retain(|(from, to, ..)| ![from, to].contains(&&index));
            }
            Action::Leave(index) => {
                world.crashes += 1;
                world.processes[index].replica.as_mut()?.leave();
            }
            Action::HandOver(index) => {
                let replica = world.processes[index].replica.as_mut()?;
                replica.transfer_primary(replica.successor()?);
            }
            Action::Replace(index) => {
                world.processes[index].is_replaced = true;
                let (gone, new) = (world.processes[index].run, Run(world.processes.len() as u64 + 1));
                world.recorded = world.recorded.without(gone).unwrap_or(world.recorded);
                if world.placed.remove(&gone) {
                    world.placed.insert(new);
                }
                world.processes.push(Process::new(new, world.ahead_ms));
                world.learn(world.processes.len() - 1);
            }
            Action::Move(index) => {
                world.moves += 1;
                let run = world.processes[index].run;
                world.recorded = match world.placed.remove(&run) {
                    true => world.recorded.moved(&[run], &[]),
                    false => {
                        world.placed.insert(run);
                        world.recorded.moved(&[], &[run])
                    }
                };
            }
            Action::See(index) => world.processes[index].seen = Some((world.recorded.clone(), world.placed.clone())),
            Action::Follow(index) => {
                let (recorded, placed) = world.processes[index].seen.take()?;
                world.follow(index, &recorded, &placed);
            }
        }
        world.acknowledge();
        // Sort the messages, so that states that differ only in their order are equal.
        world.sent.sort_by_cached_key(|sent| BuildHasherDefault::<DefaultHasher>::default().hash_one(sent));
        (world != *last).then_some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("a replica that serves reads has every acknowledged write", |_, world: &World| {
                world.reading().all(|process| {
                    let mut acknowledged =
                        world.acknowledged.keys().filter(|(generation, _)| *generation == process.generation);
                    acknowledged.all(|(_, value)| process.applied.contains(&Some(*value)))
                })
            }),
            Property::always("a confirmed replica has every write from before its confirmation", |_, world: &World| {
                world.live().all(|(index, replica)| {
                    let Process { generation: own, applied, .. } = &world.processes[index];
                    let mut earlier = world.acknowledged.iter().filter(|(_, ms)| Some(**ms) < replica.confirmed_ms());
                    earlier.all(|((generation, value), _)| generation < own || applied.contains(&Some(*value)))
                })
            }),
            Property::always("at most one replica serves reads", |_, world: &World| world.reading().count() <= 1),
            Property::always("all replicas apply the same entries in the same order", |_, world: &World| {
                let all = &world.processes;
                let is_same = |a: &Process, b: &Process| {
                    a.generation != b.generation
                        || a.committed_entries().iter().zip(b.committed_entries()).all(|(a, b)| a == b)
                };
                all.iter().enumerate().all(|(at, one)| all[at + 1..].iter().all(|other| is_same(one, other)))
            }),
            Property::sometimes("a write is acknowledged after another replica took over", |_, world: &World| {
                world.recorded.epoch > 1 && world.acknowledged.len() > 1
            }),
        ]
    }
}

/// A state that the model must reach, or it proves nothing.
const REACHED: &str = "a write is acknowledged after another replica took over";

const BOUNDS: Bounds = Bounds {
    writes: 2,
    crashes: 2,
    version: 4,
    until_ms: 3,
    messages: 2,
    moves: 0,
    ahead_ms: 0,
    has_slow_links: false,
};
const BOUNDS_OF_WALKS: Bounds = Bounds {
    writes: 5,
    crashes: 3,
    version: 9,
    until_ms: 6,
    messages: 3,
    moves: 0,
    ahead_ms: 0,
    has_slow_links: false,
};
/// The bounds while the partition moves.
const BOUNDS_OF_MOVES: Bounds = Bounds { version: 16, crashes: 1, moves: 4, ..BOUNDS_OF_WALKS };
const BOUNDS_OF_SLOW_LINKS: Bounds = Bounds { has_slow_links: true, until_ms: 12, ..BOUNDS_OF_WALKS };
/// The bounds for asynchronous replication.
const BOUNDS_AHEAD: Bounds = Bounds { ahead_ms: 2, ..BOUNDS_OF_WALKS };
const BOUNDS_AHEAD_OF_MOVES: Bounds = Bounds { ahead_ms: 2, ..BOUNDS_OF_MOVES };

/// Returns the state after these steps, or `None` if one of them is not enabled.
fn outcome(bounds: &Bounds, steps: &[Action]) -> Option<World> {
    steps.iter().try_fold(World::new(bounds.ahead_ms), |world, step| {
        let mut possible = Vec::new();
        bounds.actions(&world, &mut possible);
        bounds.next_state(&world, possible.into_iter().find(|it| it == step)?)
    })
}

/// Runs seeded random walks that start with the steps `first`. Returns how many reached the expected state, or the
/// first violated property with a minimized list of steps.
fn random_walks(bounds: &Bounds, first: &[Action]) -> Result<usize, (&'static str, Vec<Action>)> {
    let properties = bounds.properties();
    let mut reached = 0;
    let violated = |world: &World| {
        let is_violated =
            |it: &&Property<Bounds>| it.expectation == Expectation::Always && !(it.condition)(bounds, world);
        properties.iter().find(is_violated).map(|property| property.name)
    };
    for walk in 0..WALKS {
        let rng = SeededRandom::new(walk);
        let (mut world, mut steps) = (outcome(bounds, first).expect("the first steps are enabled"), first.to_vec());
        for _ in 0..STEPS {
            let mut possible = Vec::new();
            bounds.actions(&world, &mut possible);
            if possible.is_empty() || violated(&world).is_some() {
                break;
            }
            let step = possible.swap_remove(rng.next_u64() as usize % possible.len());
            // Some steps change nothing.
            if let Some(next) = bounds.next_state(&world, step.clone()) {
                world = next;
                steps.push(step);
            }
        }
        if let Some(property) = violated(&world) {
            // Minimize: drop every step that the violation does not need.
            let mut at = 0;
            while at < steps.len() {
                let fewer = [&steps[..at], &steps[at + 1..]].concat();
                match outcome(bounds, &fewer).is_some_and(|world| violated(&world) == Some(property)) {
                    true => (steps, at) = (fewer, 0),
                    false => at += 1,
                }
            }
            return Err((property, steps));
        }
        reached += usize::from(properties.iter().all(|it| (it.condition)(bounds, &world)));
    }
    Ok(reached)
}

/// Returns steps that are too rare in random walks. The partition moves off the third process and back. The primary
/// learns only the final state, when that process has already closed its replica and opened a new one.
fn away_and_back(mutant: Mutant) -> Vec<Action> {
    use Action::{Deliver, Follow, Learn, Move, See, Send, Write};
    let answered = |to| [Send(0, to), Deliver(0), Deliver(0)];
    let written = [answered(1).to_vec(), answered(2).to_vec(), vec![Write(0)], answered(2).to_vec()].concat();
    let moves = match mutant {
        // It replies to the primary of the next epoch, and only then acts on the registry state that it read earlier.
        Mutant::CloseOnStaleConfiguration => {
            [&[Move(2), See(2), Move(2), Learn(0)][..], &answered(2), &[Follow(2), See(2), Follow(2)]].concat()
        }
        _ => vec![Move(2), See(2), Follow(2), Move(2), See(2), Follow(2), Learn(0)],
    };
    [written, moves].concat()
}

/// Returns steps in which a primary transfers leadership before its backup has the last acknowledged write.
fn handed_over_ahead() -> Vec<Action> {
    use Action::{Ask, Deliver, HandOver, Learn, Record, Send, Write};
    let answered = [Send(0, 1), Deliver(0), Deliver(0)];
    let handed_over = [Write(0), HandOver(0), Ask(0), Record(0), Learn(1)];
    [&answered[..], &[Write(0)], &answered, &handed_over].concat()
}

#[test]
fn acknowledged_writes_survive_and_every_rule_is_needed() {
    let started = std::time::Instant::now();
    let checker = BOUNDS.checker().threads(2).target_max_depth(DEPTH).spawn_bfs().join();
    println!("{} states in {:?}, all paths of up to {DEPTH} steps", checker.unique_state_count(), started.elapsed());
    let wrong = checker.discoveries().into_iter().map(|(name, path)| (name, path.into_actions()));
    assert_eq!(wrong.filter(|(name, _)| *name != REACHED).collect::<Vec<_>>(), []);

    for bounds in [BOUNDS_OF_WALKS, BOUNDS_OF_SLOW_LINKS, BOUNDS_OF_MOVES, BOUNDS_AHEAD, BOUNDS_AHEAD_OF_MOVES] {
        let started = std::time::Instant::now();
        let reached =
            random_walks(&bounds, &[]).unwrap_or_else(|(property, steps)| panic!("violated `{property}`: {steps:?}"));
        println!("{WALKS} random walks in {:?} with {bounds:?}; {REACHED} on {reached} of them", started.elapsed());
        assert!(reached > 0, "the model never reaches a takeover");
    }

    let of_walks = Mutant::PRIMARY_BACKUP.map(|mutant| (mutant, BOUNDS_OF_WALKS, Vec::new()));
    let of_moves = Mutant::MOVES.map(|mutant| (mutant, BOUNDS_OF_MOVES, away_and_back(mutant)));
    let first = |mutant| if mutant == Mutant::TransferWhileAhead { handed_over_ahead() } else { Vec::new() };
    let ahead = Mutant::AHEAD.map(|mutant| (mutant, BOUNDS_AHEAD, first(mutant)));
    for (mutant, bounds, first) in of_walks.into_iter().chain(of_moves).chain(ahead) {
        let started = std::time::Instant::now();
        switch_on(mutant);
        let Err((property, steps)) = random_walks(&bounds, &first) else { panic!("{mutant:?} was not found") };
        println!("{mutant:?} in {:?}: violated `{property}`: {steps:?}", started.elapsed());
    }
}
