//! Calls whose answers must agree with the rules, and the search for what a denied one has left behind.

use std::time::Duration;

use coterie_core::command::Query;
use coterie_core::machine::Machine;
use coterie_core::tenancy::Access;
use coterie_proto::v1;
use coterie_proto::v1::groups_client::GroupsClient;
use coterie_proto::v1::locks_client::LocksClient;
use coterie_proto::v1::maps_client::MapsClient;
use coterie_workloads::registers;
use coterie_workloads::rng::SeededRng;
use tonic::Status;
use tonic::transport::Channel;

use crate::application;
use crate::cluster::HostRun;
use crate::invariants::rights::Rights;
use crate::world::QUIET_HOST;

const GAP_MS: (u64, u64) = (10, 150);
const TIMEOUT: Duration = Duration::from_secs(2);
const LEASE_MS: u64 = 1_000;
const SEARCH_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Probe {
    Get,
    Put,
    Acquire,
    Join,
    /// Drops the map of the other clients. Only the host that never has the right tries it.
    Drop,
}

impl Probe {
    fn required_access(self) -> Access {
        match self {
            Self::Get => Access::Read,
            Self::Put | Self::Acquire | Self::Join => Access::Use,
            Self::Drop => Access::Administer,
        }
    }

    async fn call(self, channel: Channel, name: String, key: String) -> Result<(), Status> {
        let (mut maps, map) = (MapsClient::new(channel.clone()), registers::MAP.to_owned());
        match self {
            Self::Get => maps.get(v1::GetEntryRequest { map, key, ..Default::default() }).await.map(drop),
            Self::Put => maps.put(v1::PutRequest { map: name, key, ..Default::default() }).await.map(drop),
            Self::Acquire => {
                let request =
                    v1::AcquireRequest { lock: format!("{name}-{key}"), ttl_ms: LEASE_MS, ..Default::default() };
                LocksClient::new(channel).acquire(request).await.map(drop)
            }
            Self::Join => {
                let request =
                    v1::JoinRequest { group: format!("{name}-group"), ttl_ms: LEASE_MS, ..Default::default() };
                GroupsClient::new(channel).join(request).await.map(drop)
            }
            Self::Drop => maps.drop(v1::DropMapRequest { map, ..Default::default() }).await.map(drop),
        }
    }
}

/// Returns the name of a host's map, which also starts the names of its locks and its group.
fn name_of(host: &str) -> String {
    format!("probe-of-{host}")
}

/// Makes one call after the other through a client sidecar, until the clients stop.
pub(super) async fn run(HostRun { host, number, seed, history, .. }: HostRun) {
    let (rng, channel) = (SeededRng::new(seed, &format!("probes of {host}-{number}")), application::channel());
    let mut probes = vec![Probe::Get, Probe::Put, Probe::Put, Probe::Acquire, Probe::Join];
    probes.extend((host == QUIET_HOST).then_some(Probe::Drop));

    while !history.clients.observations().is_stopping {
        tokio::time::sleep(rng.millis(GAP_MS.0, GAP_MS.1)).await;
        let (probe, key, called_ms) = (rng.choose(&probes), history.clients.next().to_string(), history.now_ms());
        let call = probe.call(channel.clone(), name_of(host), key.clone());
        let is_served = match tokio::time::timeout(TIMEOUT, call).await {
            Ok(Ok(())) => true,
            Ok(Err(status)) if status.metadata().get("coterie-code").is_some_and(|code| code == "forbidden") => false,
            Ok(Err(_)) | Err(_) => continue,
        };

        let answer = if is_served { "served" } else { "denied" };
        history.note(host, &format!("probe {answer} {probe:?} {key}"));
        if probe == Probe::Put && !is_served {
            history.observations().rights.denied_writes.insert((name_of(host), key));
        }

        // A claim may share the denial of a session that was requested before it.
        let may_be_late = !is_served && matches!(probe, Probe::Acquire | Probe::Join);
        let possible = history.observations().rights.possible(host, called_ms..=history.now_ms());
        if !may_be_late && !possible.iter().any(|access| (*access >= probe.required_access()) == is_served) {
            let violation =
                format!("{host} was {answer} against the rules: {probe:?} at {called_ms} with {possible:?}");
            history.clients.record_violation(host, violation);
        }
    }
}

/// Searches a member's replicas for the effects of denied calls, again and again.
pub(super) async fn search_replicas(HostRun { host, node, history, .. }: HostRun) {
    loop {
        tokio::time::sleep(SEARCH_INTERVAL).await;
        for (id, partition) in node.host().partitions.all() {
            let is_management = id.group.is_system();
            let found =
                partition.with_machine(|machine| find_effect(machine, is_management, &history.observations().rights));
            if let Some(effect) = found {
                return history.clients.record_violation(host, format!("a denied call changed {id}: it has {effect}"));
            }
        }
    }
}

fn find_effect(machine: &Machine, is_management: bool, rights: &Rights) -> Option<String> {
    let (name, mut image) = (name_of(QUIET_HOST), Vec::<u8>::new());
    machine.image().chunks().for_each(|chunk| image.extend_from_slice(&chunk));
    if image.windows(name.len()).any(|bytes| bytes == name.as_bytes()) {
        return Some(format!("the name {name}"));
    }

    // Any admitted sidecar may register with the management group.
    if !is_management && machine.sessions().iter().any(|session| session.member.as_str().starts_with(QUIET_HOST)) {
        return Some(format!("a session of {QUIET_HOST}"));
    }

    rights.denied_writes.iter().find_map(|(map, key)| {
        let query = Query::Entry { map: map.as_str().into(), key: key.as_str().into() };
        let (entry, _) = machine.query(&query).ok()?.into_entry()?;
        entry.map(|_| format!("the key {key} in {map}"))
    })
}
