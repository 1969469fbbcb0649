//! The operator's metrics. A test compares them with docs/reference/operator-metrics.md.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use coterie_crds::{Backup, Cluster, ScheduledBackup};
use kube::ResourceExt as _;
use kube::core::DeserializeGuard;
use kube::runtime::reflector::Store;
use prometheus::proto::MetricFamily;
use prometheus::{
    Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGaugeVec, Opts, Registry, TextEncoder,
};

const VALID: &str = "names and labels are valid, distinct constants";

/// The metrics of this replica. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Metrics {
    reconciles: IntCounterVec,
    failures: IntCounterVec,
    durations: HistogramVec,
    /// Set once this replica is active. A replica that loses the Lease exits.
    clusters: Arc<OnceLock<Store<DeserializeGuard<Cluster>>>>,
    backups: Arc<OnceLock<Store<DeserializeGuard<Backup>>>>,
    schedules: Arc<OnceLock<Store<DeserializeGuard<ScheduledBackup>>>>,
}

/// The metrics of one controller. Cheap to clone.
#[derive(Clone)]
pub(crate) struct ControllerMetrics {
    reconciles: IntCounter,
    failures: IntCounter,
    duration: Histogram,
}

impl Metrics {
    /// Creates the metrics of a replica that stands by.
    pub(crate) fn new() -> Self {
        let counter = |name, help| IntCounterVec::new(Opts::new(name, help), &["kind"]).expect(VALID);
        let durations =
            HistogramOpts::new("coterie_operator_reconcile_duration_seconds", "The time of a reconciliation.");
        Self {
            reconciles: counter("coterie_operator_reconciles_total", "Reconciliations, including those that failed."),
            failures: counter("coterie_operator_reconcile_failures_total", "Reconciliations that failed."),
            durations: HistogramVec::new(durations, &["kind"]).expect(VALID),
            clusters: Arc::default(),
            backups: Arc::default(),
            schedules: Arc::default(),
        }
    }

    /// Reports this replica as active, and the Clusters of this cache.
    pub(crate) fn activate(&self, clusters: Store<DeserializeGuard<Cluster>>) {
        self.clusters.get_or_init(|| clusters);
    }

    /// Reports the Backups and ScheduledBackups of these caches.
    pub(crate) fn activate_backups(
        &self,
        backups: Store<DeserializeGuard<Backup>>,
        schedules: Store<DeserializeGuard<ScheduledBackup>>,
    ) {
        self.backups.get_or_init(|| backups);
        self.schedules.get_or_init(|| schedules);
    }

    /// Starts the series of one kind at zero, so that its first failure shows as an increase.
    pub(crate) fn controller(&self, kind: &str) -> ControllerMetrics {
        ControllerMetrics {
            reconciles: self.reconciles.with_label_values(&[kind]),
            failures: self.failures.with_label_values(&[kind]),
            duration: self.durations.with_label_values(&[kind]),
        }
    }

    /// Renders the Prometheus text format.
    pub(crate) fn render(&self) -> String {
        TextEncoder::new().encode_to_string(&self.gather()).expect("a registry omits empty families")
    }

    /// Each scrape has its own registry, so a deleted Cluster leaves no series behind.
    fn gather(&self) -> Vec<MetricFamily> {
        let registry = Registry::new();
        registry.register(Box::new(self.reconciles.clone())).expect(VALID);
        registry.register(Box::new(self.failures.clone())).expect(VALID);
        registry.register(Box::new(self.durations.clone())).expect(VALID);
        let help = "1, with the operator's release as a label.";
        gauge(&registry, "coterie_operator_build_info", ["version"], help)([env!("CARGO_PKG_VERSION")], 1);
        let help = "1 if this replica runs the controllers, 0 if it stands by.";
        gauge(&registry, "coterie_operator_active", [], help)([], self.clusters.get().is_some().into());
        if let Some(clusters) = self.clusters.get() {
            report_clusters(&registry, clusters);
        }
        if let Some((backups, schedules)) = self.backups.get().zip(self.schedules.get()) {
            report_backups(&registry, backups);
            report_schedules(&registry, schedules);
        }
        registry.gather()
    }
}

impl ControllerMetrics {
    /// Runs a reconciliation, and records its outcome and its duration.
    pub(crate) async fn measure<T, E>(self, reconciliation: impl Future<Output = Result<T, E>>) -> Result<T, E> {
        let started = Instant::now();
        let result = reconciliation.await;
        self.duration.observe(started.elapsed().as_secs_f64());
        self.reconciles.inc();
        self.failures.inc_by(result.is_err().into());
        result
    }
}

fn report_clusters(registry: &Registry, clusters: &Store<DeserializeGuard<Cluster>>) {
    let set_phase = gauge(
        registry,
        "coterie_operator_cluster_phase",
        ["namespace", "coterie_cluster", "phase"],
        "1 for the current phase of a Cluster.",
    );
    let set_condition = gauge(
        registry,
        "coterie_operator_cluster_condition",
        ["namespace", "coterie_cluster", "condition", "status"],
        "1 for the current status of each condition of a Cluster: `True`, `False` or `Unknown`.",
    );
    let set_ca_expiry = gauge(
        registry,
        "coterie_operator_cluster_ca_expiry_timestamp_seconds",
        ["namespace", "coterie_cluster"],
        "When the certificate authority of a Cluster expires, in Unix seconds.",
    );
    for object in clusters.state() {
        let (namespace, name) = (object.namespace().unwrap_or_default(), object.name_any());
        let Ok(cluster) = &object.0 else {
            set_phase([&namespace, &name, "Invalid"], 1);
            continue;
        };
        let Some(status) = &cluster.status else { continue };
        set_phase([&namespace, &name, &status.phase], 1);
        for condition in &status.conditions {
            set_condition([&namespace, &name, &condition.type_, &condition.status], 1);
        }
        if let Some(expires) = &status.authority_expires {
            set_ca_expiry([&namespace, &name], expires.0.as_second());
        }
    }
}

fn report_backups(registry: &Registry, backups: &Store<DeserializeGuard<Backup>>) {
    let labels = ["namespace", "coterie_cluster"];
    let help = "When the newest completed Backup of a Cluster ended, in Unix seconds.";
    let set_time = gauge(registry, "coterie_operator_backup_last_success_timestamp_seconds", labels, help);
    let help = "The size of the newest completed Backup of a Cluster.";
    let set_size = gauge(registry, "coterie_operator_backup_last_size_bytes", labels, help);
    let help = "The Backups of a Cluster in each phase.";
    let set_count = gauge(registry, "coterie_operator_backups", ["namespace", "coterie_cluster", "phase"], help);
    let (objects, mut counts) = (backups.state(), BTreeMap::new());
    let readable = objects.iter().flat_map(|object| &object.0);
    let mut oldest_first: Vec<_> = readable.filter_map(|backup| Some((backup, backup.status.as_ref()?))).collect();
    oldest_first.sort_by_key(|(_, status)| status.completion_time.clone());
    for (backup, status) in oldest_first {
        let (namespace, cluster) =
            (backup.metadata.namespace.as_deref().unwrap_or_default(), backup.spec.cluster_ref.name.as_str());
        *counts.entry([namespace, cluster, status.phase.as_str()]).or_default() += 1;
        if let Some((time, bytes)) = status.completion_time.as_ref().zip(status.size_bytes) {
            set_time([namespace, cluster], time.0.as_second());
            set_size([namespace, cluster], bytes);
        }
    }
    counts.into_iter().for_each(|(labels, count)| set_count(labels, count));
}

fn report_schedules(registry: &Registry, schedules: &Store<DeserializeGuard<ScheduledBackup>>) {
    let labels = ["namespace", "coterie_cluster", "scheduled_backup", "phase"];
    let set_phase = gauge(
        registry,
        "coterie_operator_scheduled_backup_phase",
        labels,
        "1 for the current phase of a ScheduledBackup.",
    );
    for object in schedules.state() {
        let (cluster, phase) = match &object.0 {
            Ok(ScheduledBackup { spec, status: Some(status), .. }) => {
                (spec.cluster_ref.name.as_str(), status.phase.as_str())
            }
            Ok(_) => continue,
            Err(_) => ("", "Invalid"),
        };
        set_phase([&object.namespace().unwrap_or_default(), cluster, &object.name_any(), phase], 1);
    }
}

/// Registers a gauge, and returns the function that sets one of its samples.
fn gauge<const LABELS: usize>(
    registry: &Registry,
    name: &str,
    labels: [&str; LABELS],
    help: &str,
) -> impl Fn([&str; LABELS], i64) + use<LABELS> {
    let gauge = IntGaugeVec::new(Opts::new(name, help), &labels).expect(VALID);
    registry.register(Box::new(gauge.clone())).expect(VALID);
    move |values, value| gauge.with_label_values(&values).set(value)
}

#[cfg(test)]
mod tests {
    use kube::runtime::reflector::store::Writer;
    use kube::runtime::watcher::Event;
    use serde_json::json;

    use super::*;

    fn cluster() -> DeserializeGuard<Cluster> {
        let time = "2030-01-01T00:00:00Z";
        let ready =
            json!({"type": "Ready", "status": "False", "reason": "", "message": "", "lastTransitionTime": time});
        let cluster = json!({"metadata": {"name": "orders", "namespace": "shop"}, "spec": {},
            "status": {"phase": "Degraded", "conditions": [ready], "authorityExpires": time}});
        DeserializeGuard(Ok(serde_json::from_value(cluster).unwrap()))
    }

    fn activate(metrics: &Metrics) -> Writer<DeserializeGuard<Cluster>> {
        let mut cache = Writer::default();
        cache.apply_watcher_event(&Event::Apply(cluster()));
        metrics.activate(cache.as_reader());
        cache
    }

    fn activate_backups(metrics: &Metrics) {
        let object = |name: &str, status| {
            let spec = json!({"clusterRef": {"name": "orders"}, "storage": {}, "schedule": "@daily"});
            json!({"metadata": {"name": name, "namespace": "shop"}, "spec": spec, "status": status})
        };
        let (mut backups, mut schedules) = (Writer::default(), Writer::default());
        for (year, phase, bytes) in
            [("2030", "Completed", Some(7)), ("2029", "Completed", Some(9)), ("2031", "Failed", None)]
        {
            let status =
                json!({"phase": phase, "sizeBytes": bytes, "completionTime": format!("{year}-01-01T00:00:00Z")});
            backups.apply_watcher_event(&Event::Apply(DeserializeGuard(Ok(serde_json::from_value::<Backup>(object(
                year, status,
            ))
            .unwrap()))));
        }
        let schedule: ScheduledBackup = serde_json::from_value(object("nightly", json!({"phase": "Failing"}))).unwrap();
        schedules.apply_watcher_event(&Event::Apply(DeserializeGuard(Ok(schedule))));
        metrics.activate_backups(backups.as_reader(), schedules.as_reader());
    }

    #[test]
    fn the_newest_completed_backup_and_a_failing_schedule_are_reported() {
        let metrics = Metrics::new();
        activate_backups(&metrics);
        for line in [
            r#"backup_last_size_bytes{coterie_cluster="orders",namespace="shop"} 7"#,
            r#"backup_last_success_timestamp_seconds{coterie_cluster="orders",namespace="shop"} 1893456000"#,
            r#"backups{coterie_cluster="orders",namespace="shop",phase="Completed"} 2"#,
            r#"scheduled_backup_phase{coterie_cluster="orders",namespace="shop",phase="Failing",scheduled_backup="nightly"} 1"#,
        ] {
            assert_shows(&metrics, line);
        }
    }

    fn assert_shows(metrics: &Metrics, line: &str) {
        let text = metrics.render();
        assert!(text.contains(&format!("\ncoterie_operator_{line}\n")), "no `{line}` in:\n{text}");
    }

    #[test]
    fn the_active_replica_reports_a_cluster_until_it_is_deleted() {
        let metrics = Metrics::new();
        assert_shows(&metrics, "active 0");
        let mut cache = activate(&metrics);
        for line in [
            "active 1",
            r#"cluster_phase{coterie_cluster="orders",namespace="shop",phase="Degraded"} 1"#,
            r#"cluster_condition{condition="Ready",coterie_cluster="orders",namespace="shop",status="False"} 1"#,
            r#"cluster_ca_expiry_timestamp_seconds{coterie_cluster="orders",namespace="shop"} 1893456000"#,
        ] {
            assert_shows(&metrics, line);
        }
        cache.apply_watcher_event(&Event::Delete(cluster()));
        assert!(!metrics.render().contains("orders"));
    }

    #[tokio::test]
    async fn reconciliations_and_their_failures_are_counted_by_kind() {
        let metrics = Metrics::new();
        for (kind, result) in [("Cluster", Ok(())), ("Cluster", Err(())), ("Recovery", Ok(()))] {
            assert_eq!(metrics.controller(kind).measure(async { result }).await, result);
        }
        assert_shows(&metrics, r#"reconciles_total{kind="Cluster"} 2"#);
        assert_shows(&metrics, r#"reconcile_duration_seconds_count{kind="Cluster"} 2"#);
        assert_shows(&metrics, r#"reconcile_failures_total{kind="Cluster"} 1"#);
        assert_shows(&metrics, r#"reconcile_failures_total{kind="Recovery"} 0"#);
    }

    #[test]
    fn the_reference_lists_every_metric() {
        let metrics = Metrics::new();
        activate(&metrics);
        activate_backups(&metrics);
        metrics.controller("Cluster");
        let row = |family: &MetricFamily| {
            let kind = format!("{:?}", family.get_field_type()).to_lowercase();
            let labels = family.get_metric()[0].get_label().iter().map(|label| format!("`{}`", label.name()));
            format!(
                "| `{}` | {kind} | {} | {} |\n",
                family.name(),
                labels.collect::<Vec<_>>().join(", "),
                family.help()
            )
        };
        let table: String = metrics.gather().iter().map(row).collect();
        let page = include_str!("../../docs/reference/operator-metrics.md");
        assert!(page.ends_with(&format!("---|\n{table}")), "operator-metrics.md must end with:\n{table}");
    }
}
