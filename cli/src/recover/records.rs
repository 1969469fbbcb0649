//! The directory of `--records`, which has the job that the Recovery objects have on Kubernetes.

use std::fs::{self, File, TryLockError};
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use coterie_core::hash::fnv1a_64;
use coterie_core::recovery_plan::RecoveryPlan;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

/// How long a plan can be confirmed. Nothing watches the cluster between two runs, so the lost members may have
/// returned, acknowledged writes and failed again.
const PLAN_LIFETIME_S: i64 = 15 * 60;

/// The recoveries of one cluster. This is a stored format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Records {
    /// Since when a plan awaits its confirmation, in Unix seconds.
    planned_since_s: Option<i64>,
    /// Whether the last confirmed plan is still being carried out.
    is_recovering: bool,
    /// The confirmed plans, oldest first.
    pub(super) confirmed: Vec<RecoveryRecord>,
}

/// A plan, with the name that confirms it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RecoveryRecord {
    pub(super) name: String,
    pub(super) plan: RecoveryPlan,
}

impl Records {
    pub(super) fn plans(&self) -> Vec<RecoveryPlan> {
        self.confirmed.iter().map(|record| record.plan.clone()).collect()
    }

    pub(super) fn unfinished(&self) -> Option<&RecoveryRecord> {
        self.confirmed.last().filter(|_| self.is_recovering)
    }

    /// Names a plan.
    pub(super) fn propose(&mut self, mut plan: RecoveryPlan, now: Timestamp) -> RecoveryRecord {
        // A replica that may already override the quorum stays the source, because two of them would be two clusters.
        // In a later outage it only wins a tie: the cluster may have healed unobserved, and left that replica behind.
        if let Some(RecoveryRecord { plan: begun, .. }) = self.unfinished() {
            let is_same_outage = begun.lost.keys().all(|node| plan.lost.contains_key(node));
            for planned in &mut plan.partitions {
                let resumed =
                    begun.partitions.iter().find(|it| it.partition == planned.partition && it.recovery.is_some());
                let source = resumed.and_then(|resumed| resumed.source());
                let longest = planned.survivors.first().map(|(_, last)| *last);
                let stays =
                    |(member, last): &(_, _)| Some(member) == source && (is_same_outage || Some(*last) == longest);
                if let Some(position) = planned.survivors.iter().position(stays) {
                    planned.survivors[..=position].rotate_right(1);
                }
            }
        }

        let now_s = now.as_second();
        self.planned_since_s.take_if(|since_s| !(0..PLAN_LIFETIME_S).contains(&now_s.saturating_sub(*since_s)));
        let since_s = *self.planned_since_s.get_or_insert(now_s);
        // A leader without a quorum may still append to its log, so the name covers no log position.
        let sources: Vec<_> = plan.partitions.iter().map(|planned| (&planned.partition, planned.source())).collect();
        let covered = format!("{:?}", (&plan.lost, sources, since_s, self.confirmed.len()));
        RecoveryRecord { name: format!("{:016x}", fnv1a_64(covered.bytes())), plan }
    }

    pub(super) fn confirm(&mut self, record: RecoveryRecord) {
        self.confirmed.push(record);
        (self.planned_since_s, self.is_recovering) = (None, true);
    }

    /// Replaces the last confirmed plan with its extension.
    pub(super) fn amend(&mut self, plan: &RecoveryPlan) {
        self.confirmed.last_mut().expect("a plan is confirmed").plan.clone_from(plan);
    }

    /// Notes that every partition has a majority. No earlier name confirms a recovery from a later outage.
    pub(super) fn end_outage(&mut self) {
        (self.planned_since_s, self.is_recovering) = (None, false);
    }
}

/// The locked directory, with the records of one cluster.
pub(super) struct RecordDirectory {
    directory: File,
    file: PathBuf,
    pub(super) records: Records,
}

impl RecordDirectory {
    /// Opens a directory that must exist: a mistyped path would hide the earlier recoveries.
    pub(super) fn open(path: &Path, cluster_id: &str) -> Result<Self> {
        let directory = File::open(path).with_context(|| {
            format!("--records: open {}, which you create before the cluster's first recovery", path.display())
        })?;
        match directory.try_lock() {
            Err(TryLockError::WouldBlock) => {
                bail!("--records: another `coterie recover` uses {}; wait for it, or stop it", path.display())
            }
            result => result.with_context(|| format!("--records: lock {}", path.display()))?,
        }

        let file = path.join(format!("recoveries-{cluster_id}.json"));
        let read = || match fs::read(&file) {
            Err(error) if error.kind() == ErrorKind::NotFound => anyhow::Ok(Records::default()),
            bytes => Ok(serde_json::from_slice(&bytes?)?),
        };
        let records = read().with_context(|| format!("--records: read {}", file.display()))?;
        Ok(Self { directory, file, records })
    }

    /// Changes the records, atomically and durably.
    pub(super) fn update<T>(&mut self, change: impl FnOnce(&mut Records) -> T) -> Result<T> {
        let before = self.records.clone();
        let result = change(&mut self.records);
        if self.records != before {
            self.write().with_context(|| format!("--records: write {}", self.file.display()))?;
        }
        Ok(result)
    }

    fn write(&self) -> Result<()> {
        let partial = self.file.with_extension("partial");
        let mut file = File::create(&partial)?;
        file.write_all(&serde_json::to_vec_pretty(&self.records)?)?;
        file.sync_all()?;
        fs::rename(&partial, &self.file)?;
        Ok(self.directory.sync_all()?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(survivors: [&str; 2]) -> RecoveryPlan {
        let partition = serde_json::json!({
            "partition": {"group": "data", "index": 1},
            "survivors": survivors.map(|member| (member, [1, 9])),
            "lost": ["c"],
            "recovery": 1,
        });
        serde_json::from_value(serde_json::json!({"lost": {"3": "c"}, "partitions": [partition]})).unwrap()
    }

    #[test]
    fn a_name_confirms_one_plan_of_one_outage_for_a_limited_time() {
        let name = |records: &mut Records, survivors, now_s| {
            records.propose(plan(survivors), Timestamp::from_second(now_s).unwrap()).name
        };
        let mut records = Records::default();
        let first = name(&mut records, ["a", "b"], 0);
        assert_eq!(name(&mut records, ["a", "b"], PLAN_LIFETIME_S - 1), first);
        assert_ne!(name(&mut records, ["b", "a"], 1), first);
        assert_ne!(name(&mut records.clone(), ["a", "b"], PLAN_LIFETIME_S), first);
        records.end_outage();
        assert_ne!(name(&mut records, ["a", "b"], 1), first);
    }

    #[test]
    fn a_new_plan_keeps_the_sources_of_an_unfinished_recovery() {
        let mut records = Records::default();
        records.confirm(RecoveryRecord { name: "first".to_owned(), plan: plan(["b", "a"]) });
        assert_eq!(records.propose(plan(["a", "b"]), Timestamp::UNIX_EPOCH).plan, plan(["b", "a"]));

        let mut later_outage =
            RecoveryPlan { lost: [(coterie_core::NodeId(4), "c".into())].into(), ..plan(["a", "b"]) };
        later_outage.partitions[0].survivors[0].1 = (2, 90);
        assert_eq!(records.propose(later_outage.clone(), Timestamp::UNIX_EPOCH).plan, later_outage);

        records.end_outage();
        assert_eq!(records.propose(plan(["a", "b"]), Timestamp::UNIX_EPOCH).plan, plan(["a", "b"]));
    }

    #[test]
    fn records_that_are_missing_in_use_or_damaged_are_refused() {
        let home = tempfile::tempdir().unwrap();
        let error = |path: &Path| RecordDirectory::open(path, "7").err().unwrap().to_string();
        assert!(error(&home.path().join("typo")).starts_with("--records: open"));
        let open = RecordDirectory::open(home.path(), "7").unwrap();
        assert!(error(home.path()).contains("another `coterie recover`"));
        fs::write(&open.file, "{").unwrap();
        open.directory.unlock().unwrap();
        assert!(error(home.path()).starts_with("--records: read"));
    }
}
