//! Keeps an invented token from fencing off the real holder, where the partition has the group or the lock itself.
//!
//! A partition knows nothing of a source that lies elsewhere. It cannot tell that from a free lock, or from a group that does
//! not exist yet. So a map accepts any token then, and forgets an invented one when the real holder arrives.

use super::Maps;
use crate::command::{Fence, FenceSource, Refusal, ShardSelection};
use crate::ids::{GroupName, MapName, PartitionGroupName, PrimitiveKind, Token};
use crate::machine::Machine;
use crate::{generation, version};

impl Machine {
    /// Returns the refusal of a token that its source has not issued. `own` is this partition's group.
    pub(in crate::machine) fn check_token_is_issued(
        &mut self,
        own: Option<&PartitionGroupName>,
        map: &MapName,
        fence @ Fence { source, token }: &Fence,
    ) -> Option<Refusal> {
        if self.version < version::DROPPED_FENCES || own != Some(&source.partition_group) || source.is_of_task() {
            return None;
        }

        let highest = self.highest_issued(source)?;
        if *token > highest {
            return Some(Refusal::UnissuedToken { source: source.primitive.clone(), token: *token });
        }
        if self.maps.highest_seen(map, source) > Some(highest) && self.is_current(fence) {
            self.maps.lower_to(map, fence);
        }
        None
    }

    fn highest_issued(&self, source: &FenceSource) -> Option<u64> {
        let newest_token = generation::token(self.term_floor, self.revision).0;
        match (source.shard(), source.primitive.kind) {
            (Some((group, _)), _) => self.groups.contains_key(&group.into()).then_some(newest_token),
            (None, PrimitiveKind::Group) => {
                self.groups.get(&(*source.primitive.name).into()).map(|group| group.term.max(group.terms_from).0)
            }
            (None, _) => self.contains(&source.primitive).then_some(newest_token),
        }
    }

    /// Returns whether the token is that of the present leader, holder or owner.
    fn is_current(&self, Fence { source, token }: &Fence) -> bool {
        let name = &*source.primitive.name;
        match (source.shard(), source.primitive.kind) {
            (Some((group, shard)), _) => self.groups.get(&group.into()).is_some_and(|group| {
                let shards = group.shards_view(&ShardSelection::All, self.revision).shards;
                shards.iter().any(|it| (it.shard, it.token) == (shard, Token(*token)))
            }),
            (None, PrimitiveKind::Group) => self.groups.get(&name.into()).is_some_and(|group| group.term.0 == *token),
            (None, _) => self.lock_view(&name.into()).held_tokens().contains(&Token(*token)),
        }
    }
}

/// Returns the source under which tokens are kept, and the shard within it.
fn kept_under(source: &FenceSource) -> (FenceSource, Option<u32>) {
    let Some((group, shard)) = source.shard() else { return (source.clone(), None) };
    (FenceSource { primitive: (&GroupName::from(group)).into(), ..source.clone() }, Some(shard))
}

impl Maps {
    /// Returns the highest token of a source that a map, or a dropped one, has seen.
    fn highest_seen(&self, map: &MapName, source: &FenceSource) -> Option<u64> {
        let (source, shard) = kept_under(source);
        let (map, dropped) = (self.by_name.get(map), self.dropped.get(&source));
        let (recorded, kept) = match shard {
            Some(shard) => (
                map.and_then(|map| map.shard_fences.get(&source)?.get(&shard)),
                dropped.and_then(|dropped| dropped.shards.get(&shard)),
            ),
            None => (map.and_then(|map| map.fences.get(&source)), dropped.map(|dropped| &dropped.token)),
        };
        recorded.max(kept).copied()
    }

    /// Replaces the higher tokens among those with that of the fence.
    fn lower_to(&mut self, map: &MapName, fence: &Fence) {
        let (source, shard) = kept_under(&fence.source);
        let (map, dropped) = (self.by_name.get_mut(map), self.dropped.get_mut(&source));
        let seen = match shard {
            Some(shard) => [
                map.and_then(|map| map.shard_fences.get_mut(&source)?.get_mut(&shard)),
                dropped.and_then(|dropped| dropped.shards.get_mut(&shard)),
            ],
            None => [map.and_then(|map| map.fences.get_mut(&source)), dropped.map(|dropped| &mut dropped.token)],
        };
        seen.into_iter().flatten().for_each(|seen| *seen = fence.token.min(*seen));
    }
}
