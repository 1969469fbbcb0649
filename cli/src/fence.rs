//! Fences as text, in the spelling of the HTTP API: the option `--fence`, and a command's environment.

use std::process::Command;

use coterie_client::{Fence, Map};
use coterie_proto::v1;

const VARIABLE: &str = "COTERIE_FENCE";
const PARTITION_GROUP_VARIABLE: &str = "COTERIE_FENCE_PARTITION_GROUP";
const FORMS: &str = "write group/GROUP/TERM, lock/LOCK/TOKEN, shard/GROUP/SHARD/TOKEN, task/GROUP/TASK/ATTEMPT or \
                     sequence/GROUP/QUEUE/SEQUENCE/TOKEN";

/// The fence of a call.
#[derive(clap::Args, Debug)]
pub(crate) struct FenceOptions {
    /// Fails with `stale_term` if the map has seen a newer token. Give "$COTERIE_FENCE", or a fence such as
    /// group/workers/3.
    #[arg(long, value_parser = |text: &str| parse(text).map(Box::new).ok_or(FORMS))]
    fence: Option<Box<v1::Fence>>,
    /// The partition group of the fence's group or lock. Default: that of "$COTERIE_FENCE" if you give it, else the
    /// cluster's.
    #[arg(long, requires = "fence", value_name = "NAME")]
    fence_partition_group: Option<String>,
}

impl FenceOptions {
    pub(crate) fn is_given(&self) -> bool {
        self.fence.is_some()
    }

    pub(crate) fn apply(&self, map: Map) -> Map {
        let Some(fence) = self.fence.as_deref() else { return map };
        let is_inherited = std::env::var(VARIABLE).is_ok_and(|inherited| inherited == text(fence));
        let inherited = std::env::var(PARTITION_GROUP_VARIABLE).ok().filter(|_| is_inherited);

        let partition_group = self.fence_partition_group.clone().or(inherited).unwrap_or_default();
        map.fenced(v1::Fence { partition_group, ..fence.clone() }.into())
    }
}

/// Puts a fence into a command's environment. `None` removes that of an outer command.
pub(crate) fn export(command: &mut Command, fence: Option<Fence>) {
    match fence.map(v1::Fence::from) {
        Some(fence) => command.env(VARIABLE, text(&fence)).env(PARTITION_GROUP_VARIABLE, fence.partition_group),
        None => command.env_remove(VARIABLE).env_remove(PARTITION_GROUP_VARIABLE),
    };
}

fn text(v1::Fence { group, lock, partition_group: _, token, task, shard, queue, sequence }: &v1::Fence) -> String {
    match shard {
        Some(shard) => format!("shard/{group}/{shard}/{token}"),
        None if !lock.is_empty() => format!("lock/{lock}/{token}"),
        None if !sequence.is_empty() => format!("sequence/{group}/{queue}/{sequence}/{token}"),
        None if *task != 0 => format!("task/{group}/{task}/{token}"),
        None => format!("group/{group}/{token}"),
    }
}

/// Only the name of a sequence may contain `/`.
fn parse(text: &str) -> Option<v1::Fence> {
    let (source, token) = text.rsplit_once('/')?;
    let fence = v1::Fence { token: token.parse().ok()?, ..v1::Fence::default() };
    let parts: Vec<_> = source.splitn(4, '/').collect();
    Some(match parts[..] {
        _ if parts.contains(&"") => return None,
        ["group", group] => v1::Fence { group: group.into(), ..fence },
        ["lock", lock] => v1::Fence { lock: lock.into(), ..fence },
        ["shard", group, shard] => v1::Fence { group: group.into(), shard: Some(shard.parse().ok()?), ..fence },
        ["task", group, task] => {
            v1::Fence { group: group.into(), task: task.parse().ok().filter(|task| *task != 0)?, ..fence }
        }
        ["sequence", group, queue, sequence] => {
            v1::Fence { group: group.into(), queue: queue.into(), sequence: sequence.into(), ..fence }
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fence_keeps_its_text_and_a_malformed_one_is_rejected() {
        for given in ["group/g/3", "lock/l/17", "shard/g/0/9", "task/g/770048/2", "sequence/g/q/eu/ada/5"] {
            assert_eq!(text(&parse(given).expect(given)), given);
        }
        for given in ["", "3", "group/g", "group//3", "shard/g/9", "task/g/0/2", "sequence/g/q//5", "map/m/1"] {
            assert_eq!(parse(given), None, "{given}");
        }
    }
}
