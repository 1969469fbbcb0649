//! When a Cluster's maintenance windows are open.

use coterie_crds::maintenance::MaintenanceWindow;
use jiff::{SignedDuration, Timestamp};

use coterie_core::cron::Schedule;

/// The valid maintenance windows of a Cluster, each with its duration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MaintenanceWindows(Vec<(Schedule, SignedDuration)>);

impl MaintenanceWindows {
    /// Parses `spec.maintenanceWindows`, and adds a problem for each invalid one.
    pub(super) fn parse(windows: &[MaintenanceWindow], problems: &mut Vec<String>) -> Self {
        let mut valid = Vec::new();
        for (index, MaintenanceWindow { schedule, duration_minutes, time_zone }) in windows.iter().enumerate() {
            let field = format!("spec.maintenanceWindows[{index}]");
            if *duration_minutes < 1 {
                problems.push(format!("{field}.durationMinutes is {duration_minutes}: it must be 1 or more"));
            }
            match Schedule::parse(schedule, time_zone.as_deref()) {
                Ok(schedule) => valid.push((schedule, SignedDuration::from_mins((*duration_minutes).into()))),
                Err(error) => problems.push(format!("{field}.{error}")),
            }
        }
        Self(valid)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns when the last of the open windows closes, or `None` if none is open.
    pub(super) fn open_until(&self, now: Timestamp) -> Option<Timestamp> {
        let ends =
            self.0.iter().filter_map(|(schedule, duration)| schedule.last_until(now)?.checked_add(*duration).ok());
        ends.max().filter(|end| *end > now)
    }

    /// Returns when the next window opens.
    pub(super) fn next_opening(&self, now: Timestamp) -> Option<Timestamp> {
        self.0.iter().filter_map(|(schedule, _)| schedule.next_after(now)).min()
    }

    /// Returns until when work has to wait, or `None` if a window is open or the Cluster has none.
    pub(super) fn closed_until(&self, now: Timestamp) -> Option<Timestamp> {
        self.next_opening(now).filter(|_| self.open_until(now).is_none())
    }
}
