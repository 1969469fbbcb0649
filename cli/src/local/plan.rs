//! The description of a local cluster before it starts.

use std::path::PathBuf;
use std::sync::Arc;

use coterie_core::config::builder::{Builder, Group};

use super::member::LocalMember;

/// The name of a local cluster's default partition group.
pub const PARTITION_GROUP: &str = "data";

/// More voters slow down writes for little extra fault tolerance.
const VOTERS_MAX: usize = 5;

/// The directory that holds a local cluster's files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HomeDir {
    /// A new directory that is deleted at the end.
    Temporary,
    /// A new directory that is kept.
    TemporaryKept,
    /// This directory. It is kept, and a cluster that it already contains resumes.
    At(PathBuf),
}

/// The ports of the members' application APIs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ApiPorts {
    /// Any free ports.
    Free,
    /// This port for the first member, and ten higher for each next one.
    From(u16),
}

/// Adds partition groups, profiles and other settings to one member's configuration.
pub type Configure = Arc<dyn Fn(&LocalMember, Builder) -> Builder + Send + Sync>;

/// The description of a local cluster to start.
#[derive(Clone)]
pub struct Plan {
    /// The names of the persistent members.
    pub members: Vec<String>,
    /// The directory for the cluster's files.
    pub home: HomeDir,
    /// The ports of the application APIs.
    pub api_ports: ApiPorts,
    /// The sidecar binary. `None`: `$COTERIE_SIDECAR`, else the one next to this binary, else the one in PATH.
    pub sidecar: Option<PathBuf>,
    /// Extends each member's base configuration of names, addresses, ports and certificates. `None`:
    /// [`standard_groups`].
    pub configure: Option<Configure>,
}

impl Plan {
    /// Plans `members` members named `member-1` and so on, in a temporary directory, on free ports.
    pub fn new(members: usize) -> Self {
        Self {
            members: (1..=members).map(|number| format!("member-{number}")).collect(),
            home: HomeDir::Temporary,
            api_ports: ApiPorts::Free,
            sidecar: None,
            configure: None,
        }
    }

    /// Configures every member with `configure` instead of [`standard_groups`].
    #[must_use]
    pub fn configure(self, configure: impl Fn(&LocalMember, Builder) -> Builder + Send + Sync + 'static) -> Self {
        Self { configure: Some(Arc::new(configure)), ..self }
    }
}

/// Declares the management group, and the partition group [`PARTITION_GROUP`]. Both use the first members: an odd number,
/// at most five.
pub fn standard_groups(members: &[String], builder: Builder) -> Builder {
    raft_groups(members, builder, |group| group)
}

/// Like [`standard_groups`], with three partitions. Their leaders spread over the members.
pub fn sharded_groups(members: &[String], builder: Builder) -> Builder {
    raft_groups(members, builder, |group| group.partitions(3))
}

fn raft_groups(members: &[String], builder: Builder, shard: fn(Group) -> Group) -> Builder {
    let voters = members.len().min(VOTERS_MAX);
    let voters = &members[..voters - usize::from(voters > 0 && voters.is_multiple_of(2))];
    builder
        .management_group(Group::raft(voters))
        .partition_group(PARTITION_GROUP, shard(Group::raft(voters)))
        .default_partition_group(PARTITION_GROUP)
}
