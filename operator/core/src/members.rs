//! What the members say over the admin service, and what follows from all of their answers together.
//!
//! No single answer is trusted: a member that was cut off still tells of the leader that it last saw. Of each partition the
//! state with the highest term counts, since terms only rise, and among those one from a member that sees a quorum.

use std::collections::{BTreeMap, BTreeSet};

use coterie_core::placement::zone;

use crate::names;

/// The management group's name.
pub const SYSTEM: &str = "system";
/// What members call the protocols.
pub const RAFT: &str = "raft";
/// Partitions of this one are in memory.
pub const PRIMARY_BACKUP: &str = "primary-backup";

/// What one member answered.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Answer {
    /// The identity that its volume carries; empty before it has one.
    pub cluster_id: String,
    /// What it says of itself in a word; `refused` when its data directory is.
    pub state: String,
    /// Why.
    pub reason: String,
    /// The members that it knows.
    pub members: Vec<Member>,
    /// The partition groups that it knows, [`SYSTEM`] among them.
    pub groups: Vec<Group>,
    /// When its certificate ends, in seconds since 1970.
    pub certificate_expires: Option<i64>,
    /// How many of the applications beside it lead a group.
    pub leading_applications: u32,
    /// By how many seconds its clock is ahead of the operator's.
    pub clock_ahead: i64,
    /// The recorded default partition group. Sidecars before machine version 3 record none.
    pub default_group: Option<String>,
}

/// A member, as another sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    /// Its name.
    pub name: String,
    /// Whether it has a volume, and may carry something.
    pub is_persistent: bool,
    /// Its failure domain.
    pub zone: String,
    /// Its version.
    pub version: String,
    /// The identity of its volume; 0 when unknown.
    pub node_id: u64,
    /// Why its data directory is refused; empty when it is not.
    pub refused: String,
    /// Whether it is to carry nothing.
    pub is_retired: bool,
}

/// A partition group, as a member sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Group {
    /// Its name.
    pub name: String,
    /// Its protocol.
    pub protocol: String,
    /// How many partitions it has.
    pub partitions: u32,
    /// How many replicas each is to have.
    pub replicas: u32,
    /// The only members on which they may be; none: all that keep data.
    pub members: Vec<String>,
    /// How many of them must have a write, where they are in memory.
    pub min_in_sync: u32,
    /// Whether a primary acknowledges what its backups do not have yet.
    pub is_asynchronous: bool,
    /// In how many ways its primitives are replicated: there are so many times `partitions` of them.
    pub sets: u32,
    /// `forming`, `running` or `deleting`.
    pub state: String,
    /// How many primitives it holds.
    pub primitives: u64,
    /// Its partitions, by number.
    pub states: BTreeMap<u32, Partition>,
}

/// A partition, as a member sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Partition {
    /// Who leads it.
    pub leader: Option<String>,
    /// The leader's term.
    pub term: u64,
    /// Who keeps a replica.
    pub replicas: Vec<String>,
    /// Who has a part in it still, and is to have none.
    pub leaving: Vec<String>,
    /// Who is to have one, as it was moved, and does not count yet.
    pub coming: Vec<String>,
    /// Whether a majority of them is in touch.
    pub has_quorum: bool,
    /// Which of them are behind.
    pub lagging: Vec<String>,
    /// Those that have all that was acknowledged; only of [`PRIMARY_BACKUP`].
    pub in_sync: Vec<String>,
    /// How often it lost what it held.
    pub data_losses: u64,
    /// Why its leader refuses writes; empty while it takes them.
    pub read_only: String,
}

impl Partition {
    /// Whether it serves: a leader with a quorum.
    pub fn is_available(&self) -> bool {
        self.has_quorum && self.leader.is_some()
    }

    /// Whether it is on its way to other members.
    pub fn is_moving(&self) -> bool {
        !self.leaving.is_empty() || !self.coming.is_empty()
    }

    /// Whether it serves and could lose one replica as it was made to.
    pub fn is_healthy(&self) -> bool {
        self.is_available() && self.lagging.is_empty()
    }
}

/// All answers together.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct View {
    answers: BTreeMap<String, Result<Answer, String>>,
    groups: BTreeMap<String, Group>,
}

impl View {
    /// Joins the answers of the members, by name; an error says why a member could not be asked.
    pub fn new(answers: BTreeMap<String, Result<Answer, String>>) -> Self {
        let mut groups: BTreeMap<String, Group> = BTreeMap::new();
        for (name, answer) in &answers {
            let Ok(answer) = answer else { continue };
            if answer.is_refused() {
                continue;
            }
            for group in &answer.groups {
                match groups.get_mut(&group.name) {
                    Some(known) => known.join(group, name),
                    None => {
                        groups.insert(group.name.clone(), group.clone());
                    }
                }
            }
        }
        Self { answers, groups }
    }

    /// The same without partition groups that none of the pods of this StatefulSet may have a part in. Those without a list of
    /// members are on all that are not dedicated.
    pub fn about(&self, set: &str, is_dedicated: bool) -> Self {
        let mut view = self.clone();
        view.groups.retain(|name, group| match &group.members[..] {
            _ if name == SYSTEM => true,
            [] => !is_dedicated,
            members => members.iter().any(|member| names::index(set, member).is_some()),
        });
        view
    }

    /// What this member answered.
    pub fn answer(&self, member: &str) -> Option<&Result<Answer, String>> {
        self.answers.get(member)
    }

    /// When the members' certificates end, in seconds since 1970.
    pub fn certificates(&self) -> impl Iterator<Item = (&str, i64)> {
        let answers = self.answers.iter().filter_map(|(name, answer)| Some((name, answer.as_ref().ok()?)));
        answers.filter_map(|(name, answer)| Some((name.as_str(), answer.certificate_expires?)))
    }

    /// By how many seconds members' clocks are ahead of the operator's.
    pub fn clocks(&self) -> impl Iterator<Item = (&str, i64)> {
        let answers = self.answers.iter().filter_map(|(name, answer)| Some((name, answer.as_ref().ok()?)));
        answers.map(|(name, answer)| (name.as_str(), answer.clock_ahead))
    }

    /// Whether any member answered.
    pub fn has_answers(&self) -> bool {
        self.answers.values().any(Result::is_ok)
    }

    /// The partition group of this name.
    pub fn group(&self, name: &str) -> Option<&Group> {
        self.groups.get(name)
    }

    /// The partition groups, by name.
    pub fn groups(&self) -> &BTreeMap<String, Group> {
        &self.groups
    }

    /// The management group's partition.
    pub fn management(&self) -> Option<&Partition> {
        self.group(SYSTEM)?.states.values().next()
    }

    /// Whether the management group serves, so that something can be asked of it.
    pub fn is_managed(&self) -> bool {
        self.management().is_some_and(Partition::is_available)
    }

    /// Every partition with its group's name.
    pub fn partitions(&self) -> impl Iterator<Item = (&str, u32, &Partition)> {
        self.groups
            .iter()
            .flat_map(|(name, group)| group.states.iter().map(move |(index, state)| (name.as_str(), *index, state)))
    }

    /// Whether the management group is known and every partition is healthy: then one member may go.
    pub fn is_healthy(&self) -> bool {
        self.management().is_some()
            && self.groups.values().all(Group::is_complete)
            && self.partitions().all(|(_, _, state)| state.is_healthy())
    }

    /// Whether the management group is known and every partition serves.
    pub fn is_available(&self) -> bool {
        self.management().is_some() && self.partitions().all(|(_, _, state)| state.is_available())
    }

    /// Whether what a partition has is in the memory of this member alone.
    pub fn has_last_copy(&self, member: &str) -> bool {
        self.partitions().any(|(_, _, state)| matches!(&state.in_sync[..], [last] if last == member))
    }

    /// What the leader of the management group says, which knows first what is recorded; `None` while there is none, or it has not
    /// heard of itself.
    fn recorded(&self) -> Option<&Answer> {
        let leader = self.management().filter(|state| state.is_available())?.leader.as_ref()?;
        let answer = self.answers.get(leader)?.as_ref().ok()?;
        answer.recorded(leader).map(|_| answer)
    }

    /// A partition group, as is recorded; `None` if that is not known, or there is none.
    pub fn group_recorded(&self, name: &str) -> Option<&Group> {
        self.recorded()?.groups.iter().find(|group| group.name == name)
    }

    /// The recorded default partition group, if it is known.
    pub fn default_group(&self) -> Option<&str> {
        self.recorded()?.default_group.as_deref()
    }

    /// The only partition group, which is the default while none is recorded.
    pub fn implicit_default(&self) -> Option<&Group> {
        let mut groups = self.groups.values().filter(|group| group.name != SYSTEM);
        groups.next().filter(|_| groups.next().is_none() && self.default_group().is_none())
    }

    /// The members that have a replica which is behind or absent.
    pub fn lagging(&self) -> BTreeSet<&String> {
        self.partitions().flat_map(|(_, _, state)| &state.lagging).collect()
    }

    /// Why a member whose pod is not ready is not, as it says itself, or whoever asked it.
    pub fn waits_for(&self, member: &str) -> &str {
        match self.answers.get(member) {
            Some(Ok(answer)) if !answer.reason.is_empty() => &answer.reason,
            Some(Ok(answer)) if answer.state == "running" => "its readiness probes have not passed",
            Some(Err(why)) => why,
            Some(Ok(_)) | None => "not ready",
        }
    }

    /// Whether the leader of the management group was heard of, so that it is known which members are recorded.
    pub fn knows_members(&self) -> bool {
        self.recorded().is_some()
    }

    /// Whether a member that keeps data is retired, as is recorded; `None` if it is not known.
    pub fn is_retired(&self, member: &str) -> Option<bool> {
        Some(self.recorded()?.recorded(member)?.is_retired)
    }

    /// The zone in which a member that keeps data is recorded to be, empty if that is not known; `None` if the member is not.
    pub fn zone(&self, member: &str) -> Option<&str> {
        Some(zone::outermost(&self.recorded()?.recorded(member)?.zone))
    }

    /// Whether a member is recorded to have a part in a partition.
    pub fn carries(&self, member: &str) -> bool {
        let partitions =
            self.recorded().into_iter().flat_map(|answer| &answer.groups).flat_map(|group| group.states.values());
        let mut names = partitions.flat_map(|state| state.replicas.iter().chain(&state.leaving));
        names.any(|name| name == member)
    }

    /// Whether a member can be stopped for good: it is recorded to carry nothing, and will be given nothing.
    pub fn is_free(&self, member: &str) -> bool {
        let Some(recorded) = self.recorded() else { return false };
        recorded.recorded(member).is_none_or(|known| known.is_retired) && !self.carries(member)
    }

    /// How much a member leads: partitions; applications beside it that lead a group count more, as somebody else has to begin their
    /// work; and the management group's counts more than all others, so that its leader is the last to go.
    pub fn leaderships(&self, member: &str) -> usize {
        let weight = |group: &str| if group == SYSTEM { 1_000_000 } else { 1 };
        let led = self.partitions().filter(|(_, _, state)| state.leader.as_deref() == Some(member));
        let applications = self.answers.get(member).and_then(|answer| answer.as_ref().ok());
        let applications = applications.map_or(0, |answer| answer.leading_applications as usize);
        led.map(|(group, _, _)| weight(group)).sum::<usize>() + 1_000 * applications
    }

    /// The identities that the members' volumes carry, with the members that carry each. Only members that are in.
    pub fn cluster_ids(&self) -> BTreeMap<&str, BTreeSet<&str>> {
        let mut ids: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        for (name, answer) in &self.answers {
            if let Ok(answer) = answer
                && !answer.cluster_id.is_empty()
            {
                ids.entry(answer.cluster_id.as_str()).or_default().insert(name);
            }
        }
        ids
    }

    /// The identity of the Cluster: the one that the management group's leader carries, else the only one there is.
    pub fn cluster_id(&self) -> Option<&str> {
        let leader = self.management().and_then(|state| state.leader.as_deref());
        let of_leader = leader.and_then(|leader| self.answers.get(leader)?.as_ref().ok());
        if let Some(answer) = of_leader
            && !answer.cluster_id.is_empty()
        {
            return Some(&answer.cluster_id);
        }
        let ids = self.cluster_ids();
        if ids.len() == 1 { ids.into_keys().next() } else { None }
    }

    /// The members whose data directory is refused, with the reason: by their own word, or by another's.
    pub fn refused(&self) -> BTreeMap<&str, &str> {
        let mut refused = BTreeMap::new();
        for answer in self.answers.values().flatten() {
            for member in &answer.members {
                if !member.refused.is_empty() {
                    refused.insert(member.name.as_str(), member.refused.as_str());
                }
            }
        }
        for (name, answer) in &self.answers {
            if let Ok(answer) = answer
                && answer.is_refused()
            {
                refused.insert(name, if answer.reason.is_empty() { "it does not say why" } else { &answer.reason });
            }
        }
        refused
    }

    /// What is known of a member: by its own word if it has one, else by another's.
    pub fn member(&self, name: &str) -> Option<&Member> {
        let own = self.answers.get(name).into_iter();
        let answers = own.chain(self.answers.values()).filter_map(|answer| answer.as_ref().ok());
        answers.flat_map(|answer| &answer.members).find(|member| member.name == name)
    }
}

impl Answer {
    /// Whether its data directory is refused.
    pub fn is_refused(&self) -> bool {
        self.state == "refused"
    }

    /// A member that keeps data, if it has ever registered.
    fn recorded(&self, member: &str) -> Option<&Member> {
        self.members.iter().find(|known| known.name == member && known.is_persistent && known.node_id != 0)
    }
}

impl Group {
    /// Whether the state of each partition is known.
    pub fn is_complete(&self) -> bool {
        self.states.len() == self.all_partitions() as usize
    }

    /// How many partitions there are, with those of single primitives.
    pub fn all_partitions(&self) -> u32 {
        self.partitions * self.sets
    }

    /// The replicas of the partition that has the most.
    pub fn most_replicas(&self) -> u32 {
        let most = self.states.values().map(|state| state.replicas.len()).max().unwrap_or_default();
        self.replicas.max(u32::try_from(most).unwrap_or(u32::MAX))
    }

    /// Takes over what another member's view of the same group knows better.
    fn join(&mut self, other: &Self, by: &str) {
        for (index, state) in &other.states {
            match self.states.get_mut(index) {
                Some(known) if !known.is_older_than(state, by) => {}
                Some(known) => *known = state.clone(),
                None => {
                    self.states.insert(*index, state.clone());
                }
            }
        }
        self.primitives = self.primitives.max(other.primitives);
        if other.state == "deleting" {
            self.state.clone_from(&other.state);
        }
    }
}

impl Partition {
    /// Whether `other`, seen by the member `by`, is nearer to the truth: a higher term, else the leader's own view, else one
    /// with a leader and a quorum.
    fn is_older_than(&self, other: &Self, by: &str) -> bool {
        let rank = |state: &Self, is_own: bool| {
            (state.term, is_own && state.has_quorum, state.leader.is_some(), state.has_quorum)
        };
        rank(other, other.leader.as_deref() == Some(by)) > rank(self, false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partition(leader: Option<&str>, term: u64, has_quorum: bool) -> Partition {
        Partition { leader: leader.map(str::to_owned), term, has_quorum, ..Partition::default() }
    }

    fn answer(id: &str, state: Partition) -> Answer {
        let group =
            Group { name: SYSTEM.to_owned(), partitions: 1, states: BTreeMap::from([(1, state)]), ..Group::default() };
        Answer { cluster_id: id.to_owned(), groups: vec![group], ..Answer::default() }
    }

    fn view<const N: usize>(answers: [(&str, Answer); N]) -> View {
        View::new(answers.into_iter().map(|(name, answer)| (name.to_owned(), Ok(answer))).collect())
    }

    #[test]
    fn the_highest_term_counts() {
        let old = answer("1", partition(Some("a"), 4, true));
        let new = answer("1", partition(Some("b"), 5, true));
        for view in [view([("a", old.clone()), ("b", new.clone())]), view([("a", new), ("b", old)])] {
            assert_eq!(view.management().and_then(|state| state.leader.as_deref()), Some("b"));
        }
    }

    #[test]
    fn the_leaders_own_view_of_who_lags_counts() {
        let mut led = partition(Some("b"), 5, true);
        led.lagging = vec!["c".to_owned()];
        let view = view([("a", answer("1", partition(Some("b"), 5, true))), ("b", answer("1", led))]);
        assert!(view.is_available());
        assert!(!view.is_healthy());
    }

    #[test]
    fn nothing_is_healthy_before_the_management_group_is_known() {
        assert!(!View::default().is_healthy());
        assert!(!View::default().is_available());
    }

    #[test]
    fn d14_mixed_volumes_have_no_common_identity() {
        let unled = partition(None, 0, false);
        let view = view([("a", answer("1", unled.clone())), ("b", answer("2", unled))]);
        assert_eq!(view.cluster_id(), None);
        assert_eq!(view.cluster_ids().len(), 2);
    }

    #[test]
    fn d14_a_refused_member_is_named_and_not_asked_about_partitions() {
        let mut refused = answer("2", partition(Some("a"), 99, true));
        refused.state = "refused".to_owned();
        refused.reason = "another cluster's volume".to_owned();
        let view = view([("a", answer("1", partition(Some("b"), 5, true))), ("c", refused)]);
        assert_eq!(view.refused(), BTreeMap::from([("c", "another cluster's volume")]));
        assert_eq!(view.management().map(|state| state.term), Some(5));
    }
}
