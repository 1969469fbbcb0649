//! Decides for which due times a schedule submits a task.
//!
//! The partition's leader calls [`step`] with the majority's wall clock, and proposes the result. Replicas never evaluate a cron
//! expression themselves, because two releases may have different time zone rules.
//!
//! | the first due time that is not handled | the step |
//! |---|---|
//! | lies ahead | waits for it |
//! | has passed, by no more than the grace | submits its task |
//! | has passed by more | handles all due times until the present, with one task or none |

use jiff::Timestamp;

use crate::code::Rejection;
use crate::command::{MissedPolicy, Recurrence, Schedule, ScheduleStep};
use crate::cron;
use crate::limits::GRACE_MS_DEFAULT;
use crate::validate::invalid;

/// A parsed [`Recurrence`]. All times are Unix milliseconds.
#[derive(Clone, Debug)]
pub enum DueTimes {
    /// Each multiple of a number that is not 0.
    Interval(u64),
    /// The occurrences of a cron expression.
    Cron(Box<cron::Schedule>),
}

impl DueTimes {
    /// Parses a recurrence.
    ///
    /// # Errors
    /// `invalid_argument`, naming the field.
    pub fn parse(recurrence: &Recurrence) -> Result<Self, Rejection> {
        let (expression, time_zone) = match recurrence {
            Recurrence::Interval(interval_ms) => return Ok(Self::Interval((*interval_ms).max(1))),
            Recurrence::Cron { expression, time_zone } => (expression, time_zone),
        };
        let error = match cron::Schedule::parse_with_seconds(expression, Some(time_zone)) {
            Ok(schedule) => return Ok(Self::Cron(Box::new(schedule))),
            Err(error) => error,
        };

        let field = if matches!(error, cron::Error::TimeZone(_)) { "time_zone" } else { "cron" };
        let problem = match error {
            cron::Error::Expression { expression, .. } if expression.to_lowercase().starts_with("@every") => {
                format!("is `{expression}`, which is an interval; give the schedule an interval instead of cron")
            }
            cron::Error::Expression { expression, cause } => format!(
                "is `{expression}` ({cause}); give minute, hour, day, month and weekday, as in `0 2 * * SAT`; their \
                 ranges are 0-59, 0-23, 1-31, 1-12 and 0-7"
            ),
            cron::Error::NeverOccurs(expression) => {
                format!("is `{expression}`, which matches no date; correct its day or month")
            }
            cron::Error::InlineTimeZone(expression) => {
                format!("is `{expression}`, which starts with a time zone; remove it, and put its name into time_zone")
            }
            cron::Error::TimeZone(name) => {
                format!("is `{name}`, which is not an IANA time zone; use a name such as `Europe/Berlin` or `UTC`")
            }
        };
        Err(invalid(field, problem))
    }

    /// Like [`DueTimes::parse`], for a recurrence that is not stored yet. A stored one keeps its meaning.
    ///
    /// # Errors
    /// Also for a cron step that is longer than its field.
    pub fn parse_new(recurrence: &Recurrence) -> Result<Self, Rejection> {
        let times = Self::parse(recurrence)?;
        if let Recurrence::Cron { expression, time_zone: _ } = recurrence
            && let Some(cron::LongStep { step, unit, span }) = cron::long_step(expression)
        {
            let problem = format_args!(
                "is `{expression}`, whose step of {step} {unit} would be due every {span} {unit}, because a step restarts \
                 with its field; give the schedule an interval instead of cron"
            );
            return Err(invalid("cron", problem));
        }
        Ok(times)
    }

    /// Returns the first due time after `time_ms`; `u64::MAX` if there is none.
    pub fn next_after(&self, time_ms: u64) -> u64 {
        match self {
            Self::Interval(interval_ms) => (time_ms - time_ms % interval_ms).saturating_add(*interval_ms),
            Self::Cron(cron) => search(time_ms, |time| cron.next_after(time)).unwrap_or(u64::MAX),
        }
    }

    /// Returns the last due time at or before `time_ms`; 0 if there is none.
    fn last_until(&self, time_ms: u64) -> u64 {
        match self {
            Self::Interval(interval_ms) => time_ms - time_ms % interval_ms,
            Self::Cron(cron) => search(time_ms, |time| cron.last_until(time)).unwrap_or_default(),
        }
    }
}

fn search(from_ms: u64, find: impl Fn(Timestamp) -> Option<Timestamp>) -> Option<u64> {
    find(Timestamp::from_millisecond(from_ms.try_into().ok()?).ok()?)?.as_millisecond().try_into().ok()
}

/// Returns the next step of a schedule at `now_ms`.
///
/// # Errors
/// `invalid_argument` if this release cannot parse the recurrence, which another release has accepted.
pub fn step(schedule: &Schedule, now_ms: u64) -> Result<ScheduleStep, Rejection> {
    let times = DueTimes::parse(&schedule.spec.recurrence)?;
    let first_ms = times.next_after(schedule.handled_ms);
    if first_ms > now_ms {
        return Ok(ScheduleStep { handled_ms: schedule.handled_ms, submits: false, wake_ms: first_ms });
    }
    let following_ms = times.next_after(first_ms);
    let is_in_time = match schedule.spec.grace_ms {
        0 => now_ms < following_ms && now_ms - first_ms <= GRACE_MS_DEFAULT,
        grace_ms => now_ms - first_ms <= grace_ms,
    };
    if is_in_time {
        return Ok(ScheduleStep { handled_ms: first_ms, submits: true, wake_ms: following_ms });
    }
    let last_ms = times.last_until(now_ms).max(first_ms);
    let submits = schedule.spec.missed == MissedPolicy::One;
    Ok(ScheduleStep { handled_ms: last_ms, submits, wake_ms: times.next_after(last_ms) })
}
