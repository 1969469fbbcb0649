//! A validated configuration.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

use super::address::Address;
use super::builder::{self, Timing};
use super::collector::Collector;
use super::defaults::PARTITIONS_DEFAULT;
use super::error::Problem;
use crate::ids::{MemberName, PartitionGroupName};
use crate::registry::{MemberKind, Protocol};
use crate::version;

/// A validated configuration with its defaults resolved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// The cluster's name.
    pub cluster: String,
    /// This sidecar.
    pub local: LocalMember,
    /// All declared members by name, including this one if it is declared.
    pub members: BTreeMap<MemberName, Member>,
    /// `None` if the sidecar finds the management group on other members (S96, D22).
    pub management: Option<ManagementGroup>,
    /// The partition groups that this file declares, by name. Never `system`.
    pub partition_groups: BTreeMap<PartitionGroupName, PartitionGroup>,
    /// The partition group of requests that name none (D15), until the cluster records a default.
    pub default_partition_group: Option<PartitionGroupName>,
    /// The data directory; `None` means [`Config::default_data_directory`].
    pub data_directory: Option<PathBuf>,
    /// Where the application API listens over TCP: always loopback.
    pub api: Listen,
    /// The application API's Unix socket. `None`: see [`Config::api_socket_in`].
    pub api_socket: Option<PathBuf>,
    /// Further hosts that the API accepts: in lower case and without a port, or `*`.
    pub api_allowed_hosts: Vec<String>,
    /// Further origins of web pages that may call the API, as browsers send them, or `*`.
    pub api_allowed_origins: Vec<String>,
    /// Where health and metrics listen.
    pub health: Listen,
    /// Where peers connect; `None` for a member without an address.
    pub peer: Option<Listen>,
    /// How this sidecar and its peers authenticate each other.
    pub security: Security,
    /// Raft's timers; the same on all voters.
    pub timing: Timing,
    /// Whether every fork of an in-memory management group grants claims.
    pub claims_without_majority: bool,
    /// The timeout of this sidecar's sessions, in milliseconds.
    pub session_timeout_ms: u64,
    /// The application that this sidecar joins to a group by probing it (D20).
    pub application: Option<Application>,
    /// Whether the cluster creates no partition group until a backup is restored. Only the command line sets it.
    pub awaits_restore: bool,
    /// Identifies the volume of the data directory. Empty if unknown.
    pub volume_id: String,
    /// The lowest timeline in which copied volumes continue. Raising it declares the data directory a copy.
    pub min_timeline: u32,
    /// Where spans are exported; `None` if traces are off. Only the command line and the environment set it.
    pub collector: Option<Collector>,
    /// Settings that are valid but probably unintended.
    pub warnings: Vec<Problem>,
}

/// The member that this sidecar is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalMember {
    /// Its name.
    pub name: MemberName,
    /// Persistent only if it is declared as such and the profile `client` is not given.
    pub kind: MemberKind,
    /// Where other members reach it.
    pub address: Option<Address>,
    /// Its failure domain; empty if unknown.
    pub zone: String,
    /// Whether it hosts only the partition groups that list it.
    pub is_dedicated: bool,
}

impl LocalMember {
    /// Returns a member that is not declared, and is therefore a client.
    pub(super) fn undeclared(name: MemberName) -> Self {
        Self { name, kind: MemberKind::Ephemeral, address: None, zone: String::new(), is_dedicated: false }
    }
}

/// A declared member (S111).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// Whether it may vote.
    pub kind: MemberKind,
    /// Where other members reach it; always set for a persistent member.
    pub address: Option<Address>,
    /// Its failure domain; empty if unknown.
    pub zone: String,
    /// Whether it takes part in forming the cluster.
    pub is_initial: bool,
    /// Whether it hosts only the partition groups that list it.
    pub is_dedicated: bool,
}

impl Member {
    /// Returns whether groups without a member list use this member.
    pub fn is_initially_persistent(&self) -> bool {
        self.is_initial && !self.is_dedicated && self.kind == MemberKind::Persistent
    }
}

/// The management group, as the file lists it. It is named `system` and has one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ManagementGroup {
    /// Its protocol. An in-memory management group forks during a network split, and keeps one fork's state afterwards.
    pub protocol: Protocol,
    /// Its members in the order of the list; the first one forms it.
    pub members: Vec<MemberName>,
}

/// A partition group, as the file declares it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionGroup {
    /// Its protocol.
    pub protocol: Protocol,
    /// The number of partitions, 1 to [`crate::limits::PARTITIONS_MAX`], if the file names one. Otherwise an existing
    /// group keeps its number.
    pub partitions: Option<u32>,
    /// The members that host it, in the order of the list (S105).
    pub members: Vec<MemberName>,
    /// Whether the members were listed explicitly. Replicas then never move to others.
    pub is_pinned: bool,
    /// Whether a profile creates it.
    pub is_of_profile: bool,
    /// The replicas of each partition: one on every member for Raft, else the primary and its backups.
    pub replicas: u32,
    /// The number of in-sync replicas that a write needs in a primary-backup group, if the file names one. Otherwise an
    /// existing group keeps its number.
    pub min_in_sync: Option<u32>,
    /// Whether a primary acknowledges writes before its backups have them. Never true for Raft.
    pub is_asynchronous: bool,
    /// Its rules and its quota.
    pub tenancy: builder::DeclaredTenancy,
}

impl PartitionGroup {
    /// Returns the number of partitions to create.
    pub fn partitions_to_create(&self) -> u32 {
        self.partitions.unwrap_or(PARTITIONS_DEFAULT)
    }

    /// Returns the `min_in_sync` of a new group, in a cluster whose members all support `machine_version`.
    pub fn min_in_sync_to_create(&self, machine_version: u32) -> u32 {
        let default =
            if machine_version >= version::TWO_COPIES { self.protocol.default_min_in_sync(self.replicas) } else { 1 };
        self.min_in_sync.unwrap_or(default)
    }
}

/// Where to listen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listen {
    /// On 127.0.0.1 and, where the machine has it, on ::1.
    Loopback(u16),
    /// On every address of the machine.
    Wildcard(u16),
    /// On exactly this address.
    At(SocketAddr),
}

impl Listen {
    /// Returns the port.
    pub fn port(self) -> u16 {
        match self {
            Self::Loopback(port) | Self::Wildcard(port) => port,
            Self::At(address) => address.port(),
        }
    }

    /// Returns the addresses to bind, in order. As long as one is bound, the caller may skip an address whose family
    /// the machine lacks or that an earlier one covers.
    pub fn sockets(self) -> Vec<SocketAddr> {
        let at = |ip: IpAddr, port| SocketAddr::new(ip, port);
        match self {
            Self::Loopback(port) => vec![at(Ipv4Addr::LOCALHOST.into(), port), at(Ipv6Addr::LOCALHOST.into(), port)],
            Self::Wildcard(port) => {
                vec![at(Ipv6Addr::UNSPECIFIED.into(), port), at(Ipv4Addr::UNSPECIFIED.into(), port)]
            }
            Self::At(address) => vec![address],
        }
    }

    /// Returns whether the two conflict on one machine.
    pub fn overlaps(self, other: Self) -> bool {
        let takes = |a: IpAddr, b: IpAddr| a == b || a.is_unspecified();
        let pairs = self.sockets().into_iter().flat_map(|a| other.sockets().into_iter().map(move |b| (a, b)));
        self.port() == other.port() && pairs.into_iter().any(|(a, b)| takes(a.ip(), b.ip()) || takes(b.ip(), a.ip()))
    }

    /// Returns whether only local processes can connect.
    pub fn is_loopback(self) -> bool {
        match self {
            Self::Loopback(_) => true,
            Self::Wildcard(_) => false,
            Self::At(address) => address.ip().is_loopback(),
        }
    }
}

/// How sidecars authenticate each other, with validated paths.
pub type Security = builder::Security<PathBuf>;

/// An application that the sidecar joins to a group while its probe succeeds (D20).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Application {
    /// The group.
    pub group: crate::ids::GroupName,
    /// The group's partition group; `None` means the cluster's default.
    pub partition_group: Option<PartitionGroupName>,
    /// The liveness probe.
    pub probe: Probe,
    /// The probe interval in milliseconds.
    pub interval_ms: u64,
    /// The number of consecutive failures that end the membership.
    pub failures: u32,
    /// The metadata of its membership.
    pub metadata: BTreeMap<String, String>,
}

/// A liveness probe of an application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Probe {
    /// A GET over plain HTTP that returns 2xx or 3xx.
    Http {
        /// The host and port.
        address: Address,
        /// The path with its leading slash, and the query if there is one.
        path: String,
    },
    /// A TCP connection that is accepted.
    Tcp(Address),
    /// A connection to a Unix socket that is accepted.
    Socket(PathBuf),
}

impl Config {
    /// Returns the default data directory: below `home`, by cluster and member. `home` is `$COTERIE_HOME`, or
    /// `~/.local/share/coterie`.
    pub fn default_data_directory(&self, home: &Path) -> PathBuf {
        home.join(&self.cluster).join(self.local.name.as_str())
    }

    /// Returns the path of the application API's Unix socket, given the effective data directory.
    pub fn api_socket_in(&self, data_directory: &Path) -> PathBuf {
        self.api_socket.clone().unwrap_or_else(|| data_directory.join("coterie.sock"))
    }
}
