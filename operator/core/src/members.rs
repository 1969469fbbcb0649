//! The members' status reports from the admin service, merged into one view.
//!
//! No single report is trusted, because an isolated member still reports the last leader that it saw. For each
//! partition the state with the highest term wins, and among those one from a member that sees a quorum. Members on
//! another cluster's volume have no say while one cluster has a quorum.

mod volumes;

use std::collections::{BTreeMap, BTreeSet};

use coterie_core::placement::zone;
use coterie_core::registry::ClientNamespaces;
use coterie_core::serving::DefaultRecords;
use coterie_core::tenancy::Tenancy;

use crate::{condition, names};

/// The management group's name.
pub const SYSTEM: &str = "system";
/// The admin service's name for the Raft protocol.
pub const RAFT: &str = "raft";
/// The admin service's name for the in-memory primary-backup protocol.
pub const PRIMARY_BACKUP: &str = "primary-backup";

/// One member's status report.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberReport {
    /// The cluster ID on the member's volume, or empty before it has one.
    pub cluster_id: String,
    /// The member's state in one word; `refused` if its data directory is refused.
    pub state: String,
    /// Why the member is in that state.
    pub reason: String,
    /// The members that this member knows.
    pub members: Vec<Member>,
    /// The partition groups that this member knows, including [`SYSTEM`].
    pub groups: Vec<Group>,
    /// When the member's certificate expires, in Unix seconds.
    pub certificate_expires: Option<i64>,
    /// How many of the member's local applications lead a group.
    pub leading_applications: u32,
    /// How many seconds the member's clock is ahead of the operator's.
    pub clock_ahead_seconds: i64,
    /// The default partition group, if the members have recorded one.
    pub default_group: Option<String>,
    /// The active machine version. Earlier releases report none.
    pub machine_version: Option<u32>,
    /// Whether the cluster serves nothing until a restore finishes. Earlier releases do not report it.
    pub awaits_restore: Option<bool>,
    /// The timeline; 0 unless the cluster was restored.
    pub timeline: u32,
    /// The client rules and quotas, by partition group. The group may not exist yet.
    pub tenancies: BTreeMap<String, Tenancy>,
    /// The namespaces that wait for their next default partition group.
    pub held_defaults: Vec<HeldDefault>,
    /// The namespaces that the members admit, once those are recorded.
    pub client_namespaces: Option<ClientNamespaces>,
    /// The partition groups that are declared open to every tenant.
    pub open_groups: Vec<String>,
    /// The token that shows names in the member's metrics. Earlier releases have none.
    pub metrics_token: Option<String>,
}

/// A namespace that keeps its former default partition group until it is moved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeldDefault {
    /// The namespace.
    pub namespace: String,
    /// The default in use.
    pub partition_group: String,
    /// The default that the rules give it, or else the Cluster's.
    pub next_partition_group: String,
}

/// A member, as it appears in a report.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    /// The member's name.
    pub name: String,
    /// Whether the member has a volume and may host replicas.
    pub is_persistent: bool,
    /// The member's failure domain.
    pub zone: String,
    /// The sidecar's version.
    pub version: String,
    /// The node ID on the member's volume, or 0 if unknown.
    pub node_id: u64,
    /// Why the member's data directory is refused, or empty if it is not.
    pub refused: String,
    /// Whether the member is retired, so that its replicas move away.
    pub is_retired: bool,
}

/// The settings of a partition group, as the operator requests them and members report them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupSpec {
    /// The name by which applications address the group.
    pub name: String,
    /// [`RAFT`] or [`PRIMARY_BACKUP`].
    pub protocol: String,
    /// The number of partitions.
    pub partitions: u32,
    /// The desired number of replicas of each partition.
    pub replicas: u32,
    /// The members that may host replicas. Empty means all that store data.
    pub members: Vec<String>,
    /// How many replicas must have a write. Primary-backup only. A request with 0 leaves it to the members.
    pub min_in_sync: u32,
    /// Whether a primary acknowledges writes before its backups have them.
    pub is_asynchronous: bool,
}

/// A partition group, as it appears in a report.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Group {
    /// The group's settings.
    pub spec: GroupSpec,
    /// The number of partition sets, one for each way in which the group's primitives are replicated.
    pub sets: u32,
    /// `forming`, `running` or `deleting`.
    pub state: String,
    /// The number of primitives in the group.
    pub primitives: u64,
    /// The number of client sidecars that count towards the group's quota.
    pub client_sidecars: u64,
    /// The partitions, by number.
    pub states: BTreeMap<u32, Partition>,
}

/// A partition, as it appears in a report.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Partition {
    /// The leader or primary.
    pub leader: Option<String>,
    /// The leader's term.
    pub term: u64,
    /// The members that host a replica.
    pub replicas: Vec<String>,
    /// The members that still host a replica that is moving away.
    pub leaving: Vec<String>,
    /// The members that are receiving a moved replica and do not count yet.
    pub coming: Vec<String>,
    /// Whether a majority of the replicas is reachable.
    pub has_quorum: bool,
    /// The replicas that lag.
    pub lagging: Vec<String>,
    /// The replicas that have every acknowledged write. Primary-backup only.
    pub in_sync: Vec<String>,
    /// How often the partition lost its data.
    pub data_losses: u64,
    /// Why the leader rejects writes, or empty while it accepts them.
    pub read_only: String,
    /// Whether writes wait and none commits.
    pub is_stalled: bool,
    /// The memory that the reporting member's replica takes.
    pub memory_bytes: u64,
}

impl Partition {
    /// Returns whether the partition has a leader with a quorum.
    pub fn is_available(&self) -> bool {
        self.has_quorum && self.leader.is_some()
    }

    /// Returns whether the partition is moving to other members.
    pub fn is_moving(&self) -> bool {
        !self.leaving.is_empty() || !self.coming.is_empty()
    }

    /// Returns whether the partition is available, commits its writes, and no replica lags.
    pub fn is_healthy(&self) -> bool {
        self.is_available() && !self.is_stalled && self.lagging.is_empty()
    }

    /// Returns whether the leader rejects writes.
    pub fn is_read_only(&self) -> bool {
        !self.read_only.is_empty()
    }

    /// Returns whether `other`, reported by member `by`, is more reliable: it has a higher term, or else is the
    /// leader's own report, or else has a leader and a quorum.
    fn is_older_than(&self, other: &Self, by: &str) -> bool {
        let rank = |state: &Self, is_own: bool| {
            (state.term, is_own && state.has_quorum, state.leader.is_some(), state.has_quorum)
        };
        rank(other, other.leader.as_deref() == Some(by)) > rank(self, false)
    }
}

/// The outcome of a request to the members' admin service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdminOutcome {
    /// The request succeeded, or none was needed.
    Done,
    /// No member could handle the request at the moment. Holds the cause.
    RetryLater(String),
    /// The members rejected the request. Holds the cause.
    Rejected(String),
}

/// The merged reports of all members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MembersView {
    reports: BTreeMap<String, Result<MemberReport, String>>,
    groups: BTreeMap<String, Group>,
}

/// Returns the members that responded, with their reports.
fn responses(reports: &BTreeMap<String, Result<MemberReport, String>>) -> impl Iterator<Item = (&str, &MemberReport)> {
    reports.iter().filter_map(|(name, report)| Some((name.as_str(), report.as_ref().ok()?)))
}

impl DefaultRecords for MembersView {
    type Name = String;

    fn held_default(&self, namespace: &str) -> Option<&String> {
        self.held_defaults().iter().find(|held| held.namespace == namespace).map(|held| &held.partition_group)
    }

    fn default_by_rule(&self, namespace: &str) -> Option<&String> {
        let mut tenancies = self.leader_report()?.tenancies.iter();
        tenancies.find(|(_, it)| it.default_namespaces().any(|named| named == namespace)).map(|(group, _)| group)
    }

    fn cluster_default(&self) -> Option<&String> {
        self.leader_report()?.default_group.as_ref()
    }

    fn only_group(&self) -> Option<&String> {
        let mut groups = self.groups.keys().filter(|name| *name != SYSTEM);
        groups.next().filter(|_| groups.next().is_none())
    }
}

impl MembersView {
    /// Merges the members' reports, keyed by member name. An error says why a member did not respond.
    pub fn new(reports: BTreeMap<String, Result<MemberReport, String>>) -> Self {
        let serving = volumes::serving_cluster(&reports);
        let counts =
            |report: &MemberReport| !report.is_refused() && !serving.is_some_and(|id| report.is_foreign_to(id));

        let mut groups: BTreeMap<String, Group> = BTreeMap::new();
        for (name, report) in responses(&reports).filter(|(_, report)| counts(report)) {
            for group in &report.groups {
                let known = groups.entry(group.spec.name.clone());
                known.and_modify(|known| known.merge(group, name)).or_insert_with(|| group.clone());
            }
        }
        Self { reports, groups }
    }

    /// Returns the view without the partition groups that no pod of StatefulSet `set` may host. A group without a
    /// member list is on all pods that are not dedicated.
    pub fn for_set(&self, set: &str, is_dedicated: bool) -> Self {
        let mut view = self.clone();
        view.groups.retain(|name, group| match &group.spec.members[..] {
            _ if name == SYSTEM => true,
            [] => !is_dedicated,
            members => members.iter().any(|member| names::index(set, member).is_some()),
        });
        view
    }

    /// Returns this member's report, or why it did not respond.
    pub fn report(&self, member: &str) -> Option<&Result<MemberReport, String>> {
        self.reports.get(member)
    }

    /// Returns whether this member reports that it runs.
    pub(crate) fn is_running(&self, member: &str) -> bool {
        matches!(self.report(member), Some(Ok(report)) if report.state == "running")
    }

    /// Returns when each member's certificate expires, in Unix seconds.
    pub fn certificates(&self) -> impl Iterator<Item = (&str, i64)> {
        responses(&self.reports).filter_map(|(name, report)| Some((name, report.certificate_expires?)))
    }

    /// Returns how many seconds each member's clock is ahead of the operator's.
    pub fn clock_skews(&self) -> impl Iterator<Item = (&str, i64)> {
        responses(&self.reports).map(|(name, report)| (name, report.clock_ahead_seconds))
    }

    /// Returns whether any member responded.
    pub fn has_reports(&self) -> bool {
        self.reports.values().any(Result::is_ok)
    }

    /// Returns the partition group of this name.
    pub fn group(&self, name: &str) -> Option<&Group> {
        self.groups.get(name)
    }

    /// Returns the partition groups, by name.
    pub fn groups(&self) -> &BTreeMap<String, Group> {
        &self.groups
    }

    /// Returns the management group's partition.
    pub fn management(&self) -> Option<&Partition> {
        self.group(SYSTEM)?.states.values().next()
    }

    /// Returns whether the management group has a leader with a quorum.
    pub fn has_management_quorum(&self) -> bool {
        self.management().is_some_and(Partition::is_available)
    }

    /// Returns every partition with its group's name and its number.
    pub fn partitions(&self) -> impl Iterator<Item = (&str, u32, &Partition)> {
        self.groups
            .iter()
            .flat_map(|(name, group)| group.states.iter().map(move |(index, state)| (name.as_str(), *index, state)))
    }

    /// Lists the partitions that match as `group/number` for a message, or returns `None` if there are none.
    pub(crate) fn list_partitions(&self, matches: impl Fn(&Partition) -> bool) -> Option<String> {
        let matching = self.partitions().filter(|(_, _, state)| matches(state));
        condition::list_all(matching.map(|(group, index, _)| format!("{group}/{index}")), ", ")
    }

    /// Returns whether the management group is known and every partition is healthy, so that one member may stop.
    pub fn is_healthy(&self) -> bool {
        self.management().is_some()
            && self.groups.values().all(Group::is_complete)
            && self.partitions().all(|(_, _, state)| state.is_healthy())
    }

    /// Returns whether the management group is known and every partition is available.
    pub fn is_available(&self) -> bool {
        self.management().is_some() && self.partitions().all(|(_, _, state)| state.is_available())
    }

    /// Returns whether this member is the only in-sync replica of an in-memory partition.
    pub fn has_last_copy(&self, member: &str) -> bool {
        self.partitions().any(|(_, _, state)| matches!(&state.in_sync[..], [last] if last == member))
    }

    /// Returns the report of the management leader, which has the newest registry. `None` while there is no leader, or
    /// the leader's own registration is missing.
    fn leader_report(&self) -> Option<&MemberReport> {
        let leader = self.management().filter(|state| state.is_available())?.leader.as_ref()?;
        let report = self.reports.get(leader)?.as_ref().ok()?;
        report.registered(leader).map(|_| report)
    }

    /// Returns a partition group as the management leader reports it.
    pub fn recorded_group(&self, name: &str) -> Option<&Group> {
        self.leader_report()?.groups.iter().find(|group| group.spec.name == name)
    }

    /// Returns the recorded default partition group, if it is known.
    pub fn default_group(&self) -> Option<&str> {
        self.leader_report()?.default_group.as_deref()
    }

    /// Returns the recorded client rules and quota of a partition group, if it is known to have any.
    pub fn tenancy(&self, name: &str) -> Option<&Tenancy> {
        self.leader_report()?.tenancies.get(name)
    }

    /// Returns whether a partition group is known to be declared open to every tenant.
    pub fn is_open(&self, name: &str) -> bool {
        self.leader_report().is_some_and(|report| report.open_groups.iter().any(|open| open == name))
    }

    /// Returns the namespaces that the members are known to admit.
    pub fn client_namespaces(&self) -> Option<&ClientNamespaces> {
        self.leader_report()?.client_namespaces.as_ref()
    }

    /// Returns the namespaces that keep a former default partition group.
    pub fn held_defaults(&self) -> &[HeldDefault] {
        self.leader_report().map_or(&[], |report| &report.held_defaults)
    }

    /// Returns the active machine version, as the management group's leader reports it.
    pub fn machine_version(&self) -> Option<u32> {
        self.leader_report()?.machine_version
    }

    /// Returns whether the cluster waits for a restore, as the management group's leader reports it.
    pub fn awaits_restore(&self) -> Option<bool> {
        self.leader_report()?.awaits_restore
    }

    /// Returns the timeline of a restored cluster.
    pub fn timeline(&self) -> Option<u32> {
        Some(self.leader_report()?.timeline).filter(|timeline| *timeline > 0)
    }

    /// Returns the only partition group, which is the default while none is recorded.
    pub fn implicit_default(&self) -> Option<&Group> {
        self.group(self.only_group()?).filter(|_| self.default_group().is_none())
    }

    /// Returns the members that have a lagging or missing replica.
    pub fn lagging(&self) -> BTreeSet<&String> {
        self.partitions().flat_map(|(_, _, state)| &state.lagging).collect()
    }

    /// Returns why a member's pod is not ready, from its report or from the failure to get one.
    pub fn unready_reason(&self, member: &str) -> &str {
        match self.reports.get(member) {
            Some(Ok(report)) if !report.reason.is_empty() => &report.reason,
            Some(Ok(report)) if report.state == "running" => "its readiness probes have not passed",
            Some(Err(cause)) => cause,
            Some(Ok(_)) | None => "not ready",
        }
    }

    /// Returns whether the management leader has responded, so that the registered members are known.
    pub fn knows_members(&self) -> bool {
        self.leader_report().is_some()
    }

    /// Returns whether a persistent member is retired, or `None` if it is not known to be registered.
    pub fn is_retired(&self, member: &str) -> Option<bool> {
        Some(self.leader_report()?.registered(member)?.is_retired)
    }

    /// Returns a persistent member's recorded zone (empty if it has none), or `None` if it is not known to be
    /// registered.
    pub fn zone(&self, member: &str) -> Option<&str> {
        Some(zone::outermost(&self.leader_report()?.registered(member)?.zone))
    }

    /// Returns whether the registry places a replica on this member.
    pub fn hosts_replica(&self, member: &str) -> bool {
        let partitions =
            self.leader_report().into_iter().flat_map(|report| &report.groups).flat_map(|group| group.states.values());
        let mut names = partitions.flat_map(|state| state.replicas.iter().chain(&state.leaving));
        names.any(|name| name == member)
    }

    /// Returns whether a member can be stopped permanently: it hosts no replica and will get none.
    pub fn is_removable(&self, member: &str) -> bool {
        let Some(report) = self.leader_report() else { return false };
        report.registered(member).is_none_or(|known| known.is_retired) && !self.hosts_replica(member)
    }

    /// Returns the cost of stopping a member. A partition leadership counts least. A local application that leads a
    /// group counts more, because a successor has to start its work. The management leadership outweighs all others, so
    /// that its holder stops last.
    pub fn leadership_weight(&self, member: &str) -> usize {
        let weight = |group: &str| if group == SYSTEM { 1_000_000 } else { 1 };
        let led_partitions = self.partitions().filter(|(_, _, state)| state.leader.as_deref() == Some(member));
        let applications = self.reports.get(member).and_then(|report| report.as_ref().ok());
        let applications = applications.map_or(0, |report| report.leading_applications as usize);
        led_partitions.map(|(group, _, _)| weight(group)).sum::<usize>() + 1_000 * applications
    }

    /// Returns a member from its own report, or else from another member's.
    pub fn member(&self, name: &str) -> Option<&Member> {
        let own = self.reports.get(name).into_iter();
        let reports = own.chain(self.reports.values()).filter_map(|report| report.as_ref().ok());
        reports.flat_map(|report| &report.members).find(|member| member.name == name)
    }
}

impl MemberReport {
    /// Returns whether the member's data directory is refused.
    pub fn is_refused(&self) -> bool {
        self.state == "refused"
    }

    /// Returns a persistent member, if it has ever registered.
    fn registered(&self, member: &str) -> Option<&Member> {
        self.members.iter().find(|known| known.name == member && known.is_persistent && known.node_id != 0)
    }
}

impl Group {
    /// Returns whether the state of every partition is known.
    pub fn is_complete(&self) -> bool {
        self.states.len() == self.all_partitions() as usize
    }

    /// Returns the number of partitions in all sets.
    pub fn all_partitions(&self) -> u32 {
        self.spec.partitions * self.sets
    }

    /// Lists the numbers of the partitions that match for a message, or returns `None` if there are none.
    pub(crate) fn list_partitions(&self, matches: impl Fn(&Partition) -> bool) -> Option<String> {
        let matching = self.states.iter().filter(|(_, state)| matches(state));
        condition::list_all(matching.map(|(index, _)| index), ", ")
    }

    /// Returns the highest replica count, desired or actual, of any partition.
    pub fn most_replicas(&self) -> u32 {
        let most = self.states.values().map(|state| state.replicas.len()).max().unwrap_or_default();
        self.spec.replicas.max(u32::try_from(most).unwrap_or(u32::MAX))
    }

    /// Adopts the newer partition states from the report of member `by`.
    fn merge(&mut self, other: &Self, by: &str) {
        for (index, state) in &other.states {
            if self.states.get(index).is_none_or(|known| known.is_older_than(state, by)) {
                self.states.insert(*index, state.clone());
            }
        }
        self.primitives = self.primitives.max(other.primitives);
        self.client_sidecars = self.client_sidecars.max(other.client_sidecars);
        if other.state == "deleting" {
            self.state.clone_from(&other.state);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partition(leader: Option<&str>, term: u64, has_quorum: bool) -> Partition {
        Partition { leader: leader.map(str::to_owned), term, has_quorum, ..Partition::default() }
    }

    fn report(id: &str, state: Partition) -> MemberReport {
        let group = Group {
            spec: GroupSpec { name: SYSTEM.to_owned(), partitions: 1, ..GroupSpec::default() },
            states: BTreeMap::from([(1, state)]),
            ..Group::default()
        };
        MemberReport { cluster_id: id.to_owned(), groups: vec![group], ..MemberReport::default() }
    }

    fn view<const N: usize>(reports: [(&str, MemberReport); N]) -> MembersView {
        MembersView::new(reports.into_iter().map(|(name, report)| (name.to_owned(), Ok(report))).collect())
    }

    #[test]
    fn the_report_with_the_highest_term_wins() {
        let old = report("1", partition(Some("a"), 4, true));
        let new = report("1", partition(Some("b"), 5, true));
        for view in [view([("a", old.clone()), ("b", new.clone())]), view([("a", new), ("b", old)])] {
            assert_eq!(view.management().and_then(|state| state.leader.as_deref()), Some("b"));
        }
    }

    #[test]
    fn the_leaders_own_report_of_lagging_replicas_wins() {
        let mut led_partitions = partition(Some("b"), 5, true);
        led_partitions.lagging = vec!["c".to_owned()];
        let view = view([("a", report("1", partition(Some("b"), 5, true))), ("b", report("1", led_partitions))]);
        assert!(view.is_available());
        assert!(!view.is_healthy());
    }

    #[test]
    fn a_stalled_partition_is_not_healthy() {
        let partition =
            |is_stalled| Partition { leader: Some("a".into()), has_quorum: true, is_stalled, ..Partition::default() };
        assert!(partition(false).is_healthy() && !partition(true).is_healthy());
    }

    #[test]
    fn nothing_is_healthy_before_the_management_group_is_known() {
        assert!(!MembersView::default().is_healthy());
        assert!(!MembersView::default().is_available());
    }

    #[test]
    fn d14_mixed_volumes_have_no_common_identity() {
        let leaderless = partition(None, 0, false);
        let view = view([("a", report("1", leaderless.clone())), ("b", report("2", leaderless))]);
        assert_eq!(view.cluster_id(), None);
        assert_eq!(view.cluster_ids().len(), 2);
    }

    #[test]
    fn d14_a_refused_member_is_named_and_its_partition_states_are_ignored() {
        let mut refused = report("2", partition(Some("a"), 99, true));
        refused.state = "refused".to_owned();
        refused.reason = "another cluster's volume".to_owned();
        let view = view([("a", report("1", partition(Some("b"), 5, true))), ("c", refused)]);
        assert_eq!(view.refused(), BTreeMap::from([("c", "another cluster's volume")]));
        assert_eq!(view.management().map(|state| state.term), Some(5));
    }
}
