//! Starts local clusters for tests, connects to their members, and runs a test with a timeout. A member is addressed by
//! its index in the cluster: 0 is `member-1`.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockWriteGuard};
use std::time::Duration;

use coterie_cli::local::{LocalCluster, LocalMember, PARTITION_GROUP, Plan, sharded_groups};
use coterie_core::config::builder::{Builder, Group, Member, Profile};
use coterie_core::routing::partition_of;
use coterie_proto::admin::PartitionGroupSpec;
use futures_util::FutureExt as _;
use tokio::sync::OnceCell;

use crate::wait::eventually;
use crate::wire::{Grpc, Wire};

mod shared_tenants;

/// The timeout of a whole test.
const TEST_TIMEOUT: Duration = Duration::from_secs(180);

static SHARED: OnceCell<LocalCluster> = OnceCell::const_new();

/// Returns the three-member cluster that all tests of this binary share. It starts on first use and stops with the
/// process. Its partition group uses Raft, or the protocol that [`PROTOCOL`] names. If [`SIDECARS`] asks for
/// client sidecars, they follow the members.
///
/// # Panics
/// If the cluster does not start.
pub async fn shared_cluster() -> &'static LocalCluster {
    let ready = || async {
        let cluster = prepare_cluster(|_, builder| match (std::env::var(PROTOCOL).as_deref(), has_tenants()) {
            (Err(_) | Ok("raft"), false) => sharded_groups(&member_names(), builder),
            (Err(_) | Ok("raft"), true) => shared_tenants::declare(builder, &Group::raft(member_names())),
            (Ok("primary-backup"), false) => primary_backup_groups(builder),
            (Ok("primary-backup"), true) => shared_tenants::declare(builder, &Group::primary_backup().backups(2)),
            (Ok(other), _) => panic!("{PROTOCOL} is `{other}`; use `raft` or `primary-backup`"),
        });
        start(&cluster, [0, 1, 2]).await;

        if has_tenants() {
            shared_tenants::start_clients(&cluster).await;
        } else if uses_client_sidecars() {
            let add =
                |name| cluster.add(name, name, |_, builder| builder.profile(Profile::Client)).expect("add a client");
            start(&cluster, ["client-1", "client-2", "client-3"].map(add)).await;
        }
        cluster
    };
    SHARED.get_or_init(ready).await
}

/// The environment variable that selects the replication protocol of the shared cluster's partition group.
pub const PROTOCOL: &str = "COTERIE_TEST_PROTOCOL";

/// The environment variable that selects the sidecars of the shared cluster that tests call: `members`, `clients` or
/// `tenants`.
pub const SIDECARS: &str = "COTERIE_TEST_SIDECARS";

/// Returns whether tests call the shared cluster through client sidecars, which have no replica.
///
/// # Panics
/// If [`SIDECARS`] has an unknown value.
pub fn uses_client_sidecars() -> bool {
    match std::env::var(SIDECARS).as_deref() {
        Err(_) | Ok("members") => false,
        Ok("clients" | "tenants") => true,
        Ok(other) => panic!("{SIDECARS} is `{other}`; use `members`, `clients` or `tenants`"),
    }
}

fn has_tenants() -> bool {
    std::env::var(SIDECARS).is_ok_and(|sidecars| sidecars == "tenants")
}

/// Returns the default partition group of the [`shared_sidecars`].
pub fn default_partition_group() -> &'static str {
    if has_tenants() { shared_tenants::current().name } else { PARTITION_GROUP }
}

/// Returns the partition groups of the shared cluster and their numbers of partitions, ordered by name.
pub fn shared_partition_groups() -> Vec<(&'static str, usize)> {
    if !has_tenants() {
        return vec![(PARTITION_GROUP, 3)];
    }
    [(shared_tenants::FULL, 1)].into_iter().chain(shared_tenants::TENANTS.map(|tenant| (tenant.name, 3))).collect()
}

/// Returns the three sidecars of the shared cluster that tests call.
pub async fn shared_sidecars() -> [Arc<LocalMember>; 3] {
    let cluster = shared_cluster().await;
    let indexes = if uses_client_sidecars() { shared_tenants::current().sidecars } else { [0, 1, 2] };
    indexes.map(|index| cluster.member(index))
}

/// Configures a Raft management group and a primary-backup partition group with the standard name.
pub fn primary_backup_groups(builder: Builder) -> Builder {
    builder
        .management_group(Group::raft(member_names()))
        .partition_group(PARTITION_GROUP, Group::primary_backup().backups(2).partitions(3))
        .default_partition_group(PARTITION_GROUP)
}

/// The session timeout of clusters whose members are killed: short, but long enough for a busy machine.
pub const SESSION_TIMEOUT_MS: u64 = 2_000;

/// Starts a cluster for one test: three members with three partitions and [`SESSION_TIMEOUT_MS`].
///
/// # Panics
/// If the cluster does not become ready.
pub async fn start_cluster() -> LocalCluster {
    let cluster =
        prepare_cluster(|_, builder| sharded_groups(&member_names(), builder).session_timeout_ms(SESSION_TIMEOUT_MS));
    start(&cluster, [0, 1, 2]).await;
    cluster
}

/// Returns the names of the three initial members.
pub fn member_names() -> Vec<String> {
    (1..=3).map(|number| format!("member-{number}")).collect()
}

/// Writes the configuration files of three members, without starting them.
///
/// # Panics
/// If the files cannot be written.
pub fn prepare_cluster(configure: impl Fn(&LocalMember, Builder) -> Builder + Send + Sync + 'static) -> LocalCluster {
    LocalCluster::prepare(&Plan::new(3).configure(configure))
        .unwrap_or_else(|error| panic!("prepare a cluster: {error}"))
}

/// Adds and starts persistent members that are not part of the initial cluster. Returns their indexes.
pub async fn add_members(cluster: &LocalCluster, names: &[&str]) -> Vec<usize> {
    let add = |name: &&str| {
        let index = cluster.add(name, name, |local, builder| {
            builder
                .member(Member::persistent(&local.name, local.peer_address()).non_initial())
                .session_timeout_ms(2_000)
        });
        index.expect("add a member")
    };
    let indexes: Vec<usize> = names.iter().map(add).collect();
    start(cluster, indexes.clone()).await;
    indexes
}

/// Starts three members, and creates partition groups of three partitions from a name, a type and a number of replicas.
/// The groups name no members, so their replicas spread to members that join. The first group is the default.
///
/// # Panics
/// If the cluster does not become ready.
pub async fn start_spreading_cluster(groups: &[(&str, &str, u32)]) -> LocalCluster {
    let cluster = prepare_cluster(|_, builder| {
        builder.management_group(Group::raft(member_names())).session_timeout_ms(SESSION_TIMEOUT_MS)
    });
    start(&cluster, [0, 1, 2]).await;
    let client = cluster.access(0).connect().await.expect("connect");
    for (name, protocol, replicas) in groups {
        let (name, r#type) = ((*name).to_owned(), (*protocol).to_owned());
        let group = PartitionGroupSpec { name, r#type, partitions: 3, replicas: *replicas, ..Default::default() };
        eventually("the group is created", || async {
            client.clone().apply_partition_group(group.clone()).await.map_err(|status| status.message().to_owned())
        })
        .await;
    }
    for index in 0..3 {
        eventually("the member knows a leader of every partition", || async {
            let known = grpc(&cluster, index).status().await.map_err(|failure| failure.to_string())?.partition_groups;
            let led = known.iter().flat_map(|group| &group.partitions).filter(|it| !it.leader.is_empty()).count();
            if led == 1 + 3 * groups.len() { Ok(()) } else { Err(format!("{known:?}")) }
        })
        .await;
    }
    cluster
}

/// Starts these members and waits until they are ready.
///
/// # Panics
/// If a member does not become ready.
pub async fn start(cluster: &LocalCluster, indexes: impl IntoIterator<Item = usize> + Clone) {
    for index in indexes.clone() {
        cluster.spawn(index).unwrap_or_else(|error| panic!("{error}"));
    }
    for index in indexes {
        cluster.wait_member(index, READY_TIMEOUT).await.unwrap_or_else(|error| panic!("{error}"));
    }
}

/// How long a member may take to become ready.
const READY_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns a client of one member.
pub fn connect<W: Wire>(cluster: &LocalCluster, index: usize) -> W {
    W::connect(&cluster.endpoint(index))
}

/// Returns a unary gRPC client of one member.
pub fn grpc(cluster: &LocalCluster, index: usize) -> Grpc {
    connect(cluster, index)
}

/// Waits until the partition of a primitive has a leader other than `not`. Returns the leader's index.
pub async fn partition_leader(cluster: &LocalCluster, kind: &str, name: &str, not: Option<usize>) -> usize {
    let partition = partition_of(kind, name, 3) as usize - 1;
    let observer = not.map_or(0, |index| (index + 1) % 3);
    eventually("the partition has a leader", || async {
        let status = grpc(cluster, observer).status().await.map_err(|failure| failure.to_string())?;
        let data = status.partition_groups.iter().find(|group| group.name == "data").ok_or("no group")?;
        let leader = &data.partitions[partition].leader;
        let index = (0..3).find(|index| *leader == format!("member-{}", index + 1) && Some(*index) != not);
        index.ok_or(format!("{leader:?}"))
    })
    .await
}

/// Returns a client for each of the [`shared_sidecars`].
pub async fn clients<W: Wire>() -> [W; 3] {
    shared_sidecars().await.map(|sidecar| W::connect(&sidecar.endpoint()))
}

/// Returns a name that no other test uses. Tenants that run the same test get the same names.
pub fn unique_name(prefix: &str) -> String {
    let suffix = shared_tenants::next_name_suffix().unwrap_or_else(|| unique_number().to_string());
    format!("{prefix}-{}-{suffix}", std::process::id())
}

fn unique_number() -> u32 {
    static NEXT: AtomicU32 = AtomicU32::new(1);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

/// Ordinary tests share this lock, and a test that needs the machine to itself takes it exclusively.
static MACHINE: RwLock<()> = RwLock::new(());

/// Waits until no other test of this binary runs, and blocks new ones until the guard is dropped.
pub fn exclusive() -> RwLockWriteGuard<'static, ()> {
    MACHINE.write().unwrap_or_else(PoisonError::into_inner)
}

/// Like [`run`], while no other test of this binary runs. For a test that saturates the CPU or measures milliseconds.
pub fn run_alone(test: impl Future<Output = ()>) {
    let _alone = exclusive();
    block_on(test);
}

/// Runs one test on its own runtime.
///
/// # Panics
/// If the test exceeds its timeout.
pub fn run(test: impl Future<Output = ()>) {
    let _shared = MACHINE.read().unwrap_or_else(PoisonError::into_inner);
    block_on(test);
}

/// Like [`run`], for a test of the shared cluster. If that has tenants, two of them run the test at once.
pub fn run_shared<F: Future<Output = ()> + 'static>(test: fn() -> F) {
    let _shared = MACHINE.read().unwrap_or_else(PoisonError::into_inner);
    // Boxed, so that the code that runs it is compiled once for all tests.
    let test = || test().boxed_local();
    if has_tenants() { shared_tenants::run_as_both(&test) } else { block_on(test()) }
}

fn block_on(test: impl Future<Output = ()>) {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_all().build().expect("build a runtime");
    let ended = runtime.block_on(async { tokio::time::timeout(TEST_TIMEOUT, test).await });
    runtime.shutdown_background();
    assert!(ended.is_ok(), "the test took longer than {TEST_TIMEOUT:?}");
}
