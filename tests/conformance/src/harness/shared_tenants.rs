//! The tenants of the shared cluster. Two run each test at the same time and with the same names, each on a thread of its
//! own. The third is at all its quotas. A tenant's namespace and its partition group have the same name.

use std::cell::Cell;

use coterie_cli::local::LocalCluster;
use coterie_core::config::Timing;
use coterie_core::config::builder::{Builder, Group};
use coterie_core::tenancy::{Access, ClientIdentity, ClientRule, Quota};
use futures_util::future::LocalBoxFuture;

use super::{block_on, grpc, member_names, shared_cluster, start, unique_number};
use crate::wait::eventually;
use crate::wire::Primitives as _;
use crate::wire::primitives::put;

/// A tenant that runs the tests.
#[derive(Clone, Copy)]
pub(super) struct Tenant {
    pub(super) name: &'static str,
    /// The indexes of its client sidecars.
    pub(super) sidecars: [usize; 3],
}

pub(super) const TENANTS: [Tenant; 2] =
    [Tenant { name: "production", sidecars: [3, 4, 5] }, Tenant { name: "staging", sidecars: [6, 7, 8] }];

pub(super) const FULL: &str = "full";
const FULL_SIDECAR: usize = 9;
const FULL_QUOTA: Quota = Quota { memory_bytes: Some(1 << 20), names: Some(1), client_sidecars: Some(1) };
const FULL_MAP: &str = "ballast";
const VALUE_BYTES: usize = 64 << 10;

thread_local! {
    static CURRENT: Cell<Tenant> = const { Cell::new(TENANTS[0]) };
    /// The number of the test that both tenants run, and how many names it has taken on this thread.
    static NAMES: Cell<Option<(u32, u32)>> = const { Cell::new(None) };
}

/// Returns the tenant of this thread.
pub(super) fn current() -> Tenant {
    CURRENT.get()
}

/// Returns the end of this test's next name, which the other tenant gets too. `None` outside [`run_as_both`].
pub(super) fn next_name_suffix() -> Option<String> {
    let (test, taken) = NAMES.get()?;
    NAMES.set(Some((test, taken + 1)));
    Some(format!("{test}-{taken}"))
}

/// Declares a partition group like `group` for each tenant. The cluster's default is closed to those that run tests.
pub(super) fn declare(builder: Builder, group: &Group) -> Builder {
    let owned_by = |namespace| {
        let rule = ClientRule { is_default: true, ..ClientRule::new(namespace, Access::Administer) };
        group.clone().partitions(3).clients([rule])
    };
    // With the normal timing, the heartbeats of eight partitions take a third of a core in a debug build.
    let builder = builder
        .timing(Timing::Slow)
        .management_group(Group::raft(member_names()))
        .partition_group(FULL, owned_by(FULL).partitions(1).quota(FULL_QUOTA))
        .default_partition_group(FULL);
    TENANTS.iter().fold(builder, |builder, tenant| builder.partition_group(tenant.name, owned_by(tenant.name)))
}

/// Starts the client sidecars of all tenants, and fills the third tenant's quotas.
pub(super) async fn start_clients(cluster: &LocalCluster) {
    let namespaces = TENANTS.iter().flat_map(|tenant| tenant.sidecars.map(|_| tenant.name)).chain([FULL]);
    let add = |(number, namespace): (u32, &str)| {
        let identity = ClientIdentity::new(namespace, "default");
        cluster.add_client(&format!("client-{number}"), &identity, |builder| builder).expect("add a client")
    };
    start(cluster, (1..).zip(namespaces).map(add).collect::<Vec<_>>()).await;

    let full = grpc(cluster, FULL_SIDECAR);
    full.put(put(FULL_MAP, "first", "")).await.expect("the first name is within the quota");
    let refusal = full.put(put("another", "first", "")).await.expect_err("the second name is beyond the quota");
    assert!(refusal.message.contains("quota.names"), "{refusal}");
    eventually("the third tenant is at its quota", || write_beyond_quota(cluster)).await;
}

/// Adds an entry as the third tenant. Succeeds if its quota refuses that.
async fn write_beyond_quota(cluster: &LocalCluster) -> Result<(), String> {
    let request = put(FULL_MAP, &unique_number().to_string(), &"x".repeat(VALUE_BYTES));
    match grpc(cluster, FULL_SIDECAR).put(request).await {
        Err(refusal) if refusal.code == "storage_full" && refusal.message.contains("quota.memory") => Ok(()),
        other => Err(format!("{other:?}")),
    }
}

/// Runs a test as both tenants at once, and checks that the third is still refused.
pub(super) fn run_as_both(test: &(dyn Fn() -> LocalBoxFuture<'static, ()> + Sync)) {
    let number = unique_number();
    std::thread::scope(|scope| {
        for tenant in TENANTS {
            let run = move || {
                CURRENT.set(tenant);
                NAMES.set(Some((number, 0)));
                block_on(test());
            };
            std::thread::Builder::new().name(tenant.name.to_owned()).spawn_scoped(scope, run).expect("start a thread");
        }
    });

    block_on(async { write_beyond_quota(shared_cluster().await).await.expect("the third tenant stays at its quota") });
}
