//! Finding or forming the cluster, and a member's duties in it.
//!
//! ```text
//! greet ─▶ open (or form) the management group ─▶ register ─▶ open the replicas that the directory gives this member
//!     └──▶ (members without it) ask for the directory ────▶ register
//! ```
//!
//! Every member makes the partition groups that its own configuration declares (S88). Whoever leads the management group
//! forgets ephemeral members that are long gone, takes in empty directories instead of lost ones, and moves replicas to where they
//! should be.

use std::collections::BTreeMap;
use std::time::Duration;

use coterie_core::command::{Answer, Command, DirectoryOp, MemberKind, MemberRecord, Protocol, Query};
use coterie_core::{ErrorCode, MemberName, NodeId, PartitionId, Rejection, machine};
use coterie_proto::peer;
use coterie_replication::{Partition, Progress, ReadKind, Target};
use coterie_store::directory::Formation;
use tokio_util::sync::CancellationToken;

use crate::deadline::Deadline;
use crate::directory::{Leading, View};
use crate::formation::{self, Situation, Step};
use crate::grid;
use crate::grid::view::Reign;
use crate::identities::Identities as _;
use crate::limits;
use crate::node::Node;
use crate::peers::admission;
use crate::state::State;
use crate::versions;
use crate::volume::Store;

mod balance;
mod clients;
pub(crate) mod default_group;
mod groups;
pub(crate) mod recovery;
mod replaced;
mod replicas;
mod seats;

pub(crate) use clients::forget;
use groups::declare_partition_groups;
pub(crate) use groups::{Seen, conflict, create_partition_group, delete_partition_group, unmade};
use replicas::{drop_data, follow_partitions, open_partition};
pub(crate) use replicas::{in_memory, replicas_of, take_up};

/// Runs until the process stops or the directory is refused.
pub async fn run(node: Node) {
    node.env().spawn.spawn("directory", Box::pin(ask_for_directory(node.clone())));
    if is_in_memory(&node) {
        node.env().spawn.spawn("grid", Box::pin(grid::run(node.clone())));
    } else if has_seat(&node) {
        if !open_management(&node).await {
            return;
        }
    } else {
        node.set_state(State::WaitingForManagementGroup { reason: String::new() });
    }
    if !register(&node).await {
        return;
    }
    node.set_state(State::Running);
    node.env().spawn.spawn("manage", Box::pin(manage(node.clone())));
    node.peers().spawn_until_stop("default-group", Box::pin(default_group::follow(node.clone())));
    node.peers().spawn_until_stop("quorum", Box::pin(crate::quorum::log_changes(node.clone())));
    if let Some(application) = &node.config().application {
        node.presences().start_probe(application);
    }
    follow_directory(node).await;
}

/// Whether this member is to be one of a management group's that is in memory.
pub(crate) fn is_in_memory(node: &Node) -> bool {
    has_seat(node) && management_protocol(node) == Protocol::PrimaryBackup
}

/// How the management group is replicated, as this member has heard, or else is configured.
pub(crate) fn management_protocol(node: &Node) -> Protocol {
    match node.directory().view().is_ok_and(|view| view.reign.is_some()) {
        true => Protocol::PrimaryBackup,
        false => node.config().management.as_ref().map_or(Protocol::Raft, |group| group.protocol),
    }
}

/// Whether this member is to be one of the management group's: as its directory remembers it, and as it is configured before there is a
/// cluster.
fn has_seat(node: &Node) -> bool {
    let Some(store) = node.store() else { return false };
    let (name, identity) = (&node.config().local.name, node.identity());
    match seats::recorded(&identity, store.has_log()) {
        Some(formation) => formation.seats.iter().any(|seat| seat.member == name.0),
        // One that was proposed may never have come to be.
        None => (identity.cluster_id.is_none() || identity.formation.is_some()) && node.founders().contains(name),
    }
}

/// Records a formation durably.
pub(crate) fn record_formation(store: &Store, formation: Formation) -> Result<(), Rejection> {
    store
        .directory
        .update(|identity| {
            identity.cluster_id = Some(formation.cluster_id);
            identity.formation = Some(formation);
        })
        .map_err(|error| Rejection::new(ErrorCode::Internal, format!("record the formation: {error}")))
}

/// Opens the replica of the management group, once that is safe, unless it turns out to be elsewhere. False if that never comes.
async fn open_management(node: &Node) -> bool {
    let Some(store) = node.store() else { return false };
    let mut changes = node.greetings().changes();
    let stop = node.stopping();
    let address = node.config().local.address.as_ref().map(ToString::to_string).unwrap_or_default();
    let mut form = None;
    loop {
        changes.mark_unchanged();
        if node.is_refused() {
            return false;
        }
        if !has_seat(node) {
            return true;
        }
        let has_log = store.has_log();
        let own = store.directory.identity();
        let listed = seats::known(node, &own, has_log);
        let met = node.greetings().met();
        let greeted = node.greetings().rounds() > 0;
        let situation = Situation { own: &own, has_log, greeted, listed: &listed, met: &met, address: &address };
        match formation::decide(&situation) {
            Step::Open => break,
            Step::AwaitSeat => replaced::await_seat(node),
            Step::Wait(missing) => wait(node, State::WaitingForMembers { missing }),
            Step::Propose(seats) => match propose(node, store, seats).await {
                Ok(formation) => {
                    form = Some(formation);
                    break;
                }
                Err(rejection) => tracing::warn!(reason = %rejection.message, "the management group is not formed yet"),
            },
        }
        tokio::select! {
            changed = changes.changed() => if changed.is_err() { return false },
            () = stop.cancelled() => return false,
        }
    }
    node.set_state(State::WaitingForManagementGroup { reason: String::new() });
    match open_partition(node, store, &PartitionId::system(), 0).await {
        Some(partition) => {
            if let Some(formation) = form {
                let seats = formation.seats.iter().map(target_of_seat).collect();
                if let Err(error) = partition.form(seats).await {
                    node.fail(format!("form the management group: {error}"));
                    return false;
                }
            }
            feed_directory(node, partition);
            true
        }
        None => false,
    }
}

/// Has the replica of a management group on disks tell this member what there is.
fn feed_directory(node: &Node, partition: Partition) {
    let following = follow_management(node.clone(), partition, None, node.stopping());
    node.env().spawn.spawn("management", Box::pin(following));
}

/// Says what this member waits for, or why another one refuses it at the moment.
pub(crate) fn wait(node: &Node, awaited: State) {
    node.set_state(node.greetings().doubt().map_or(awaited, State::Refused));
}

fn target_of_seat(seat: &coterie_store::directory::Seat) -> Target {
    Target { node: NodeId(seat.node_id), member: MemberName(seat.member.clone()) }
}

/// Has every listed member record the list. The cluster's id is minted once and proposed again after a crash.
async fn propose(
    node: &Node,
    store: &Store,
    seats: Vec<coterie_store::directory::Seat>,
) -> Result<Formation, Rejection> {
    let minted = || coterie_env::random::uuid_v7(&*node.env().random, node.env().clock.wall_ms());
    let cluster_id = store.directory.identity().cluster_id.unwrap_or_else(minted);
    let formation = Formation { cluster_id, seats };
    record_formation(store, formation.clone())?;
    let own = &node.config().local.name;
    let proposal = peer::Formation {
        cluster_id: cluster_id.to_be_bytes().to_vec().into(),
        proposer: own.0.clone(),
        seats: formation
            .seats
            .iter()
            .map(|seat| peer::Seat {
                member: seat.member.clone(),
                node_id: seat.node_id,
                address: seat.address.clone(),
            })
            .collect(),
        cluster: node.config().cluster.clone(),
    };
    for seat in formation.seats.iter().filter(|seat| seat.member != own.0) {
        let member = MemberName(seat.member.clone());
        let mut client = node.peers().client(&member)?;
        let call = client.propose_formation(proposal.clone());
        let failed = |reason: String| Rejection::new(ErrorCode::NoQuorum, format!("{member}: {reason}"));
        let answer = tokio::time::timeout(Duration::from_millis(limits::TRY_MS_MAX), call)
            .await
            .map_err(|_| failed("did not record the list in time".to_owned()))?
            .map_err(|status| failed(status.message().to_owned()))?
            .into_inner();
        if !answer.refused.is_empty() {
            return Err(failed(answer.refused));
        }
    }
    tracing::info!(cluster_id = format!("{cluster_id:032x}"), "the management group is formed");
    Ok(formation)
}

/// Feeds the directory from the local replica of the management group. `founded` is the cluster's id, and whose state it is, if that
/// group is in memory.
pub(crate) async fn follow_management(
    node: Node,
    partition: Partition,
    founded: Option<(u128, Reign)>,
    stop: CancellationToken,
) {
    let mut applied = partition.applied();
    let (mut seen, mut acts_by) = (machine::Directory::default(), 0);
    loop {
        let Progress { index, revision: _ } = *applied.borrow_and_update();
        let identity = node.identity();
        if index > 0 {
            if let Some(store) = node.store().filter(|_| founded.is_none() && !identity.formed)
                && let Err(error) = store.directory.update(|identity| identity.formed = true)
            {
                node.fail(format!("record that the cluster is formed: {error}"));
                return;
            }
            let (changed, revision) = partition.with_machine(|machine| {
                let changed = *machine.directory() != seen || machine.version() != acts_by;
                if changed {
                    (seen, acts_by) = (machine.directory().clone(), machine.version());
                }
                (changed, machine.revision())
            });
            if changed || node.directory().view().is_err() {
                if founded.is_some() && !remember(&node, seen.ended_generations).await {
                    return;
                }
                let cluster_id = founded.map(|(id, _)| id).or(identity.cluster_id).unwrap_or_default();
                let (directory, reign) = (seen.clone(), founded.map(|(_, reign)| reign));
                node.directory().update(View { directory, revision, cluster_id, machine_version: acts_by, reign });
            }
        }
        tokio::select! {
            changed = applied.changed() => if changed.is_err() { return },
            () = stop.cancelled() => return,
        }
    }
}

/// Remembers how many generations a cluster in memory has come to, so that the next one begins above them (D4). False if that failed.
async fn remember(node: &Node, generation: u64) -> bool {
    let Some(store) = node.store().filter(|store| store.generation() < generation) else { return true };
    node.greetings().set_generation(generation);
    let remembered = store.remember_generation(generation).await;
    if let Err(error) = &remembered {
        node.fail(format!("remember the generation of the cluster: {error}"));
    }
    remembered.is_ok()
}

/// Asks other members for the directory: all of it on members without a replica of the management group, and who leads
/// the partitions that this member has no replica of on all.
async fn ask_for_directory(node: Node) {
    let stop = node.stopping();
    let (mut round, mut stranger_since_ms) = (0, None);
    loop {
        if node.directory().view().is_err() {
            learn_from_greetings(&node);
        }
        let members = node.peers().members();
        let reachable: Vec<_> = members.iter().filter(|member| node.greetings().reachable(member)).collect();
        if let Some(member) = reachable.get(round % reachable.len().max(1))
            && let Err(reason) = ask(&node, member, &mut stranger_since_ms).await
        {
            tracing::debug!(%member, reason, "a member did not tell its directory");
        }
        round += 1;
        tokio::select! {
            () = tokio::time::sleep(Duration::from_millis(limits::DIRECTORY_POLL_MS)) => {}
            () = stop.cancelled() => return,
        }
    }
}

async fn ask(node: &Node, member: &MemberName, stranger_since_ms: &mut Option<u64>) -> Result<(), String> {
    let mut client = node.peers().client(member).map_err(|rejection| rejection.message)?;
    let call = client.directory(peer::DirectoryRequest {});
    let answer = tokio::time::timeout(Duration::from_millis(limits::TRY_MS_MAX), call)
        .await
        .map_err(|_| "not answered in time".to_owned())?
        .map_err(|status| status.message().to_owned())?
        .into_inner();
    let has_replica = node.partitions().take_part(&PartitionId::system())
        || (has_seat(node) && (is_in_memory(node) || !replaced::is_newcomer(node)));
    let is_same_side = match has_replica {
        true => node.peers().side().takes(answer.reign.map_or(0, |reign| reign.id)),
        false => grid::follows(node, answer.reign.as_ref(), stranger_since_ms),
    };
    if !is_same_side {
        return Ok(());
    }
    for leading in answer.leading {
        let id = crate::peers::client::from_wire(leading.partition).map_err(|rejection| rejection.message)?;
        // Terms of a partition that was made again have begun anew.
        let is_same = node.directory().generation(&id).is_none_or(|life| life == leading.generation);
        if is_same && !node.partitions().take_part(&id) {
            let leading = Leading { member: MemberName(leading.leader), term: leading.term };
            node.directory().lead(&id, leading);
        }
    }
    let are_awaited = seats::are_awaited(node);
    if has_replica && !are_awaited && !seats::may_be_gone(node) {
        return Ok(());
    }
    if let Err(rejection) = versions::check(node, answer.machine_version) {
        node.greetings().refuse_self(rejection);
        return Ok(());
    }
    let mut directory: machine::Directory =
        coterie_core::command::decode("directory", &answer.directory).map_err(|error| error.to_string())?;
    directory.default_group = answer.default_partition_group.map(coterie_core::PartitionGroupName);
    // The leader may be one that this member's file does not name.
    learn_addresses(node, &directory);
    if are_awaited {
        return seats::ask(node, &directory).await;
    }
    if has_replica && !seats::is_elsewhere(node, &directory) {
        return Ok(());
    }
    let cluster_id = admission::cluster_id(&answer.cluster_id).ok_or("no cluster id")?;
    // Of a cluster in memory a volume keeps nothing.
    if answer.reign.is_none() {
        if !replaced::is_known(node, Some(cluster_id)).await? {
            return Ok(());
        }
        adopt(node, cluster_id)?;
    }
    if node.directory().view().is_ok_and(|view| view.cluster_id != cluster_id) {
        // Sessions, terms and addresses of the former cluster mean nothing in this one: a new process starts afresh.
        node.fail(format!("the cluster was made anew: {member} is of the cluster id {cluster_id:032x}"));
        return Ok(());
    }
    let (revision, machine_version) = (coterie_core::Revision(answer.revision), answer.machine_version);
    let reign = answer.reign.map(grid::reign_from_wire);
    node.directory().update(View { directory, revision, cluster_id, machine_version, reign });
    Ok(())
}

/// A member with a volume but without a seat belongs, from now on, to the cluster that it found.
fn adopt(node: &Node, cluster_id: u128) -> Result<(), String> {
    let Some(store) = node.store() else { return Ok(()) };
    if store.directory.identity().cluster_id.is_none() {
        let adopted = store.directory.update(|identity| identity.cluster_id = Some(cluster_id));
        adopted.map_err(|error| error.to_string())?;
        node.greetings().touch();
    }
    Ok(())
}

/// Says who this member is, until the management group has recorded it. False if its directory is refused.
async fn register(node: &Node) -> bool {
    let stop = node.stopping();
    loop {
        if node.is_refused() {
            return false;
        }
        // On a copy of a running member's directory it would take that one's place. Who has a seat was accepted before.
        let is_accepted = node.store().is_none() || has_seat(node) || node.greetings().is_accepted();
        if !is_accepted {
            wait(node, State::WaitingForManagementGroup { reason: String::new() });
        } else if node.directory().view().is_ok() || node.partitions().get(&PartitionId::system()).is_some() {
            match present(node).await {
                Ok(()) if node.store().is_none() && node.directory().view().is_ok() => return true,
                // An older view says of this directory what was before, and replicas come and go by it.
                Ok(()) if node.store().is_some() => {
                    let known = node.directory().has_run(&node.config().local.name, node.run());
                    if tokio::time::timeout(Duration::from_millis(limits::TRY_MS_MAX), known).await.is_ok() {
                        return true;
                    }
                }
                Ok(()) => {}
                Err(rejection) => match rejection.code {
                    // Nothing rests on it: it is taken in instead of the one that was there.
                    ErrorCode::DirectoryReplaced | ErrorCode::DirectoryRolledBack
                        if node.greetings().is_blank() && management_protocol(node) == Protocol::PrimaryBackup =>
                    {
                        if let Err(reason) = replaced::is_known(node, None).await {
                            tracing::debug!(reason, "whether this directory was taken in is not known");
                        }
                    }
                    ErrorCode::DirectoryReplaced
                    | ErrorCode::DirectoryRolledBack
                    | ErrorCode::DirectoryCopied
                    | ErrorCode::NotInThisVersion => {
                        node.greetings().refuse_self(rejection);
                        return false;
                    }
                    // Said, and logged, when it changes.
                    _ => node.set_state(waiting(node, rejection)),
                },
            }
        }
        tokio::select! {
            () = tokio::time::sleep(Duration::from_millis(limits::RETRY_PAUSE_MS_MAX)) => {}
            () = stop.cancelled() => return false,
        }
    }
}

/// Says it once.
async fn present(node: &Node) -> Result<(), Rejection> {
    grid::tell_dropped(node).await?;
    let command = Command::Directory(DirectoryOp::RegisterMember(own_record(node)));
    let deadline = Deadline::after_ms(node.env(), coterie_core::limits::DEADLINE_MS_DEFAULT);
    let router = node.router();
    router.write(router.mint(), &PartitionId::system(), command, deadline).await.map(drop)
}

/// What a member waits for that the management group has not recorded: the members that it does not hear of, if nobody
/// who leads has answered; otherwise what was answered.
fn waiting(node: &Node, rejection: Rejection) -> State {
    let members = node.peers().members().into_iter();
    let missing: Vec<String> =
        members.filter(|member| !node.greetings().reachable(member)).map(|member| member.0).collect();
    if rejection.code == ErrorCode::NoQuorum && !missing.is_empty() && node.store().is_some() {
        return State::WaitingForMembers { missing };
    }
    State::WaitingForManagementGroup { reason: rejection.message }
}

fn own_record(node: &Node) -> MemberRecord {
    let config = node.config();
    let identity = node.identity();
    let dialled = config.local.kind == MemberKind::Persistent;
    MemberRecord {
        name: config.local.name.clone(),
        kind: config.local.kind,
        address: config.local.address.as_ref().filter(|_| dialled).map(ToString::to_string).unwrap_or_default(),
        zone: config.local.zone.clone(),
        node: NodeId(identity.node_id),
        start_counter: identity.start_counter,
        run: node.run(),
        machine_version: node.versions().machine,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        lost: Vec::new(),
        is_retired: false,
        is_dedicated: config.local.is_dedicated,
    }
}

/// Opens and removes replicas as the directory says, and learns addresses from it.
async fn follow_directory(node: Node) {
    let mut changes = node.directory().subscribe();
    let stop = node.stopping();
    let (mut is_tidy, mut unknown) = (true, 0);
    loop {
        let view = changes.borrow_and_update().clone();
        if let Some(view) = view {
            // It went on without a majority, and may have lost what this member has said of itself.
            let recovered = std::mem::replace(&mut unknown, view.directory.unknown_generations) != unknown;
            let record = view.directory.members.get(&node.config().local.name);
            if recovered && record.is_none_or(|record| record.run != node.run()) && !register(&node).await {
                return;
            }
            learn_addresses(&node, &view.directory);
            if let Some(store) = node.store() {
                if let Err(error) = seats::remember(store, &view.directory, view.cluster_id) {
                    node.fail(format!("record who has the management group: {error}"));
                    return;
                }
                follow_partitions(&node, store).await;
                is_tidy = drop_data(&node, store).await;
            }
        }
        let again = if is_tidy { Duration::MAX } else { Duration::from_millis(limits::DIRECTORY_POLL_MS) };
        tokio::select! {
            () = tokio::time::sleep(again) => {}
            changed = changes.changed() => if changed.is_err() { return },
            () = stop.cancelled() => return,
        }
    }
}

/// The directory as of now, and not as this member has heard of it.
async fn directory_now(node: &Node) -> Result<machine::Directory, Rejection> {
    let deadline = Deadline::after_ms(node.env(), limits::TRY_MS_MAX);
    let read = node.router().read(&PartitionId::system(), Query::Directory, ReadKind::Linearizable, deadline).await?;
    match read.answer {
        Answer::Directory(directory) => Ok(*directory),
        _ => Err(Rejection::new(ErrorCode::Internal, "the directory was asked for, and something else answered")),
    }
}

/// Those that this member's file names may be gone, and others greet it, which say where they are.
fn learn_from_greetings(node: &Node) {
    for (member, met) in node.greetings().met().iter().filter(|(_, met)| met.refused.is_none()) {
        if met.identity.voter && node.peers().client(member).is_err() {
            node.peers().set_address(member, &met.identity.address);
        }
    }
}

/// Whom this member dials.
fn learn_addresses(node: &Node, directory: &machine::Directory) {
    for record in directory.members.values().filter(|record| record.name != node.config().local.name) {
        if !directory.counts(record) && !node.greetings().reachable(&record.name) {
            // It carries nothing, and may be away for good. Should it come back, it greets first.
            node.peers().set_address(&record.name, "");
        } else if !record.address.is_empty() {
            node.peers().set_address(&record.name, &record.address);
        }
    }
}

/// Declares this member's partition groups, and the duties of whoever leads the management group.
async fn manage(node: Node) {
    let stop = node.stopping();
    let mut absent: BTreeMap<MemberName, u64> = BTreeMap::new();
    let (mut newcomers, mut moves) = (replaced::Newcomers::default(), balance::Moves::default());
    let mut has_warned_of_name = false;
    let mut leads = balance::Leads::new(node.env().clock.monotonic_ms());
    loop {
        let system = node.partitions().get(&PartitionId::system());
        let led = system.filter(|partition| partition.leadership().borrow().leading);
        // Whoever leads need not have a group that others carry (S88), so everyone declares its own; they all say the same.
        declare_partition_groups(&node).await;
        clients::stay_registered(&node, &mut has_warned_of_name).await;
        leads.share(&node).await;
        if let Ok(view) = node.directory().view() {
            learn_addresses(&node, &view.directory);
        }
        match led {
            Some(management) => {
                clients::forget_absent(&node, &mut absent).await;
                newcomers.take_in(&node, &management).await;
                moves.step(&node, &management).await;
            }
            None => {
                absent.clear();
                (newcomers, moves) = (replaced::Newcomers::default(), balance::Moves::default());
            }
        }
        tokio::select! {
            () = tokio::time::sleep(Duration::from_millis(limits::DIRECTORY_POLL_MS)) => {}
            () = stop.cancelled() => return,
        }
    }
}
