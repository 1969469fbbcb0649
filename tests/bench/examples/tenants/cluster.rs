//! Three members with mTLS, a partition group for each tenant, and the tenants' client sidecars.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use coterie_bench::load::MEMBERS;
use coterie_bench::machine;
use coterie_cli::local::{LocalCluster, Plan, READY_TIMEOUT};
use coterie_client::Client;
use coterie_core::config::builder::Group;
use coterie_core::tenancy::{Access, ClientIdentity, ClientRule, Quota};

/// Every quota is checked, and no load reaches one.
const QUOTA: Quota = Quota { memory_bytes: Some(1 << 30), names: Some(1_000), client_sidecars: Some(10) };
/// The namespaces that may read each tenant's partition group. Their rules precede the tenant's own.
const READERS: usize = 15;

/// Whether the partition groups have rules and quotas.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rules {
    Absent,
    Enforced,
}

pub(crate) struct SharedCluster(LocalCluster);

impl SharedCluster {
    pub(crate) async fn start(sidecar: &Path, tenants: usize, rules: Rules) -> Result<Self> {
        let plan = Plan { sidecar: Some(sidecar.to_owned()), ..Plan::new(MEMBERS) };
        let voters = plan.members.clone();
        let plan = plan.configure(move |_, builder| {
            let builder = builder.management_group(Group::raft(&voters)).default_partition_group(tenant_name(0));
            (0..tenants).map(tenant_name).fold(builder, |builder, name| match rules {
                Rules::Absent => builder.partition_group(name, Group::raft(&voters)),
                Rules::Enforced => {
                    builder.partition_group(&name, Group::raft(&voters).clients(client_rules(&name)).quota(QUOTA))
                }
            })
        });

        let cluster = LocalCluster::prepare(&plan)?;
        (0..MEMBERS).try_for_each(|index| cluster.spawn(index))?;
        cluster.wait_ready(READY_TIMEOUT).await?;
        Ok(Self(cluster))
    }

    /// Starts a client sidecar in a tenant's namespace, and returns its URL.
    pub(crate) async fn start_pod(&self, tenant: usize) -> Result<String> {
        self.start_pod_in(&tenant_name(tenant)).await.map(|index| self.0.endpoint(index))
    }

    async fn start_pod_in(&self, namespace: &str) -> Result<usize> {
        let name = format!("pod-{}", self.0.members().len());
        let index = self.0.add_client(&name, &ClientIdentity::new(namespace, "default"), |builder| builder)?;
        self.0.spawn(index)?;
        self.0.wait_member(index, READY_TIMEOUT).await?;
        Ok(index)
    }

    /// Fails unless a reader's write is denied. Rules that are not in effect would cost nothing.
    pub(crate) async fn ensure_rules_are_enforced(&self) -> Result<()> {
        let reader = self.start_pod_in(&reader_name(0)).await?;
        let map = Client::connect(&self.0.endpoint(reader))?.map("denied").in_partition_group(&tenant_name(0));
        let put = map.put("key", "value").await;
        let is_denied = put.as_ref().is_err_and(|error| error.code() == "forbidden");
        ensure!(is_denied, "a reader's put returned {put:?}");

        self.0.stop(reader).await?;
        Ok(())
    }

    /// Returns the CPU time of each member.
    pub(crate) fn cpu(&self) -> Result<Vec<Duration>> {
        self.of_each_member(machine::cpu)
    }

    pub(crate) fn largest_member_mib(&self) -> Result<f64> {
        Ok(self.of_each_member(machine::rss_mib)?.into_iter().fold(0.0, f64::max))
    }

    fn of_each_member<T>(&self, read: fn(u32) -> Result<T>) -> Result<Vec<T>> {
        (0..MEMBERS).map(|index| read(self.0.pid(index).context("a member is not running")?)).collect()
    }
}

/// Returns the name of a tenant's namespace and partition group.
fn tenant_name(tenant: usize) -> String {
    format!("tenant-{tenant}")
}

fn reader_name(reader: usize) -> String {
    format!("reader-{reader}")
}

fn client_rules(namespace: &str) -> Vec<ClientRule> {
    let readers = (0..READERS).map(|reader| ClientRule::new(reader_name(reader), Access::Read));
    readers.chain([ClientRule { is_default: true, ..ClientRule::new(namespace, Access::Use) }]).collect()
}
