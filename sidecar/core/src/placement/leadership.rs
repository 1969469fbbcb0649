//! Balances leadership. A restarted member leads no partitions, and the members that took over lead more than their
//! share.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::ids::{MemberName, PartitionId};
use crate::registry::{ClusterRegistry, PartitionRecord};

/// Returns a partition whose leadership `own` should transfer, and the target: an eligible member that leads at least
/// two fewer partitions.
///
/// Returns nothing while a partition's leader is unknown or a partition is moving. Each member decides for itself;
/// their views are similar, so their decisions agree.
pub fn next_leadership_transfer(
    registry: &ClusterRegistry,
    leaders: &BTreeMap<PartitionId, MemberName>,
    own: &MemberName,
    is_eligible: &dyn Fn(&PartitionId, &MemberName) -> bool,
) -> Option<(PartitionId, MemberName)> {
    let members = &registry.members;
    // Leading the management group is little work, and other members may not know its leader.
    let partitions: Vec<_> = registry.partitions().filter(|(id, ..)| !id.group.is_system()).collect();
    let mut leaderships: BTreeMap<&MemberName, usize> = BTreeMap::new();
    for (id, _, partition) in &partitions {
        if !partition.may_move(members) {
            return None;
        }
        *leaderships.entry(leaders.get(id)?).or_default() += 1;
    }
    let count = |member: &MemberName| leaderships.get(member).copied().unwrap_or_default();
    let may_lead = |id: &PartitionId, partition: &PartitionRecord, name: &MemberName| {
        let Some(member) = members.get(name) else { return false };
        name != own
            && !member.is_retired
            && partition.is_in_sync(member)
            && count(name) + 2 <= count(own)
            // Last, because it may read every session of the partition.
            && is_eligible(id, name)
    };
    let led = partitions.iter().filter(|(id, ..)| leaders.get(id) == Some(own));
    let better = led.filter_map(|(id, _, partition)| {
        let names = partition.replicas.iter().map(|(name, _)| name).filter(|name| may_lead(id, partition, name));
        let to = names.min_by_key(|name| count(name))?;
        Some((id.clone(), to.clone()))
    });
    better.min_by_key(|(id, to)| (count(to), Reverse(id.index)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::placement::moves::tests::registry;

    fn leaders(of: &[&str]) -> BTreeMap<PartitionId, MemberName> {
        let id = |index| PartitionId { group: "data".into(), index };
        (1..).zip(of).map(|(index, name)| (id(index), MemberName::from(*name))).collect()
    }

    fn next(of: &[&str], own: &str, down: &str) -> Option<(u32, String)> {
        let registry = registry(&[""; 3], of.len() as u32, 3);
        let next = next_leadership_transfer(&registry, &leaders(of), &own.into(), &|_, name| name.as_str() != down);
        next.map(|(id, to)| (id.index, to.0))
    }

    #[test]
    fn a_member_that_leads_two_more_partitions_than_another_transfers_one() {
        assert_eq!(next(&["a", "b", "c"], "a", ""), None);
        assert_eq!(next(&["a", "a", "b"], "a", ""), Some((2, "c".to_owned())));
        assert_eq!(next(&["a", "a", "b"], "a", "c"), None, "it is down");
        assert_eq!(next(&["a", "a", "b"], "b", ""), None, "only a can transfer its leadership");
        assert_eq!(next(&["a", "a", "b", "b", "c"], "a", ""), None, "it would be no better");
    }

    #[test]
    fn no_leadership_is_transferred_while_a_leader_is_unknown() {
        let registry = registry(&[""; 3], 3, 3);
        assert_eq!(next_leadership_transfer(&registry, &leaders(&["a", "a"]), &"a".into(), &|_, _| true), None);
    }
}
