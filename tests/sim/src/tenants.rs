//! The parts that rules add to a chaos run. On members, they declare the rules that the driver requests and search the
//! replicas for denied writes. On client hosts, they compare each answer with the rules.

use std::time::Duration;

use coterie_core::PartitionId;
use coterie_core::command::{Command, Envelope, RegistryOp};
use coterie_core::registry::ClusterRegistry;
use coterie_core::tenancy::{Access, ClientRule, Quota, Tenancy};

use crate::cluster::{self, Cluster, HostRun};
use crate::inspector::POLL_INTERVAL;
use crate::invariants::rights::Grants;
use crate::world::{self, CLIENT_HOSTS, HOSTS, QUIET_HOST};

mod probes;

/// A namespace without pods has this prefix and the number of the set of rules.
const NUMBER_PREFIX: &str = "set-";
/// The timeout of one declaration.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Quotas that are accounted for, and that no run reaches.
const QUOTA: Quota = Quota { memory_bytes: Some(64 << 20), names: Some(1_000), client_sidecars: Some(100) };

/// Returns the most that a client host is ever granted.
pub(crate) fn access_max(host: &str) -> Access {
    if host == QUIET_HOST { Access::Read } else { Access::Administer }
}

/// Grants each client host its full access. The first call must precede the first step, so that the members start
/// with certificates.
pub(crate) fn grant_all(cluster: &Cluster<'_>) {
    let history = &cluster.history;
    history.note("all", "RIGHTS GRANTED");
    history.observations().rights.request(CLIENT_HOSTS.map(|host| (host, access_max(host))), history.now_ms());
}

/// Starts the tasks of one host.
pub(crate) fn start(host_run: &HostRun) {
    if HOSTS.contains(&host_run.host) {
        tokio::spawn(declare(host_run.clone()));
        tokio::spawn(observe(host_run.clone()));
        tokio::spawn(probes::search_replicas(host_run.clone()));
    } else {
        tokio::spawn(check_holds(host_run.clone()));
        tokio::spawn(probes::run(host_run.clone()));
    }
}

/// Proposes the latest rules while this member leads the management group.
async fn declare(HostRun { host, seed, storage, node, history, .. }: HostRun) {
    let group = cluster::register_partition(seed, storage).expect("the configuration was read before").group;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let Some(management) = node.host().partitions.get(&PartitionId::system()) else { continue };
        let leadership = management.leadership().borrow().clone();
        let (number, grants) = history.observations().rights.latest().expect("the run has rules");
        if !leadership.leading || management.with_machine(|machine| number_in(machine.registry())) == Some(number) {
            continue;
        }

        let op = RegistryOp::SetTenancy { partition_group: group.clone(), tenancy: tenancy(number, &grants) };
        let body = Envelope { request: None, command: Command::Registry(op) }.encode();
        // Bound to the term, so that a delayed set never follows a later one.
        let outcome = management.propose_in_term(leadership.term, body.into(), TIMEOUT).await;
        history.note(host, &format!("RULES {number} {grants:?}: {outcome:?}"));
    }
}

/// Records which rules this member has.
async fn observe(HostRun { host, node, history, .. }: HostRun) {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        if let Some(number) = node.router().cluster_view().view().ok().and_then(|view| number_in(&view.registry)) {
            history.observations().rights.record_known(host, number, history.now_ms());
        }
    }
}

/// Checks the promises of locks during the run, because a restored right would justify them afterwards.
async fn check_holds(HostRun { host, history, .. }: HostRun) {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let checked = {
            let (seen, observed) = (history.observations(), history.clients.observations());
            let mut own = observed.holds.iter().filter(|hold| hold.client.starts_with(host));
            own.try_for_each(|hold| seen.rights.check_hold(host, hold))
        };
        if let Err(violation) = checked {
            return history.clients.record_violation(host, violation);
        }
    }
}

/// Writes grants as rules. In every second set, a host without access has no rule at all.
fn tenancy(number: usize, grants: &Grants) -> Tenancy {
    let named = grants.iter().filter(|(_, access)| **access != Access::None || number.is_multiple_of(2));
    let rules = named.map(|(host, &access)| {
        let identity = world::identity(host);
        let (namespace, service_accounts) = (identity.namespace, vec![identity.service_account]);
        ClientRule { namespace, service_accounts, access, is_default: access >= Access::Use }
    });
    let numbered = ClientRule::new(format!("{NUMBER_PREFIX}{number}"), Access::None);
    Tenancy { clients: Some(rules.chain([numbered]).collect()), quota: QUOTA }
}

fn number_in(registry: &ClusterRegistry) -> Option<usize> {
    let mut rules = registry.tenancies.values().flat_map(|tenancy| tenancy.clients.iter().flatten());
    rules.find_map(|rule| rule.namespace.strip_prefix(NUMBER_PREFIX)?.parse().ok())
}
