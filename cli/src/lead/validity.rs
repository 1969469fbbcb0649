//! Tells each supervisor until when its command may run, so that a frozen parent leaves no command working.
//!
//! They share one file, because a pipe for each command would take a descriptor. Each command has a record in it:
//!
//! | bytes | content | written by |
//! |---|---|---|
//! | 0 to 7 | the deadline, in milliseconds of [`system::since_boot`] | the parent |
//! | 8 | 0, or the [`KillCause`] | the supervisor |

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use anyhow::Context as _;

use crate::system::{self, SharedFile};

const RECORD_BYTES: u64 = 16;
const CAUSE_OFFSET: u64 = 8;
/// A command is killed this much before its validity ends, so that it is gone by then.
const KILL_MARGIN: Duration = Duration::from_millis(50);
/// The bounds of the time between two writes or reads of a deadline. The upper one applies because a request to release
/// shortens a validity.
const INTERVAL_MIN: Duration = Duration::from_millis(10);
const INTERVAL_MAX: Duration = Duration::from_millis(250);

/// Why a supervisor has killed its command of its own accord.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum KillCause {
    #[error("the command was killed, because `coterie` was frozen or got no confirmation in time")]
    Expired = 1,
    #[error("the command was killed, because it stayed stopped (SIGSTOP) beyond --confirm-timeout")]
    Stopped = 2,
}

/// The parent's side of the file.
pub(crate) struct ValidityFile {
    shared: SharedFile,
    used: Mutex<BTreeSet<u64>>,
}

impl ValidityFile {
    pub(crate) fn create() -> anyhow::Result<Arc<Self>> {
        let shared = SharedFile::create().context("create a file for the command's supervisor")?;
        Ok(Arc::new(Self { shared, used: Mutex::default() }))
    }

    /// Reserves a record, whose deadline has passed. Keep it until its supervisor has exited.
    pub(crate) fn reserve(self: &Arc<Self>) -> io::Result<ValidityWriter> {
        let mut used = self.used();
        let index = used.iter().zip(0..).take_while(|(index, position)| *index == position).count() as u64;
        self.shared.file.write_all_at(&[0; RECORD_BYTES as usize], index * RECORD_BYTES)?;
        used.insert(index);
        Ok(ValidityWriter { file: self.clone(), index })
    }

    fn used(&self) -> MutexGuard<'_, BTreeSet<u64>> {
        self.used.lock().expect("nothing panics under this lock")
    }
}

/// The parent's side of one record.
pub(crate) struct ValidityWriter {
    file: Arc<ValidityFile>,
    index: u64,
}

impl ValidityWriter {
    /// Returns the arguments of [`ValidityReader::open`].
    pub(super) fn address(&self) -> (&Path, u64) {
        (&self.file.shared.path, self.index * RECORD_BYTES)
    }

    /// Writes the deadline, and returns when to do so again.
    pub(super) fn write(&self, valid_for: impl Fn() -> Duration) -> Duration {
        // The clock is read first, so that a pause in between shortens the validity.
        let (now, left) = (system::since_boot(), valid_for().saturating_sub(KILL_MARGIN));
        let deadline_ms = (now + left).as_millis() as u64;
        // After a failure, the earlier deadline holds.
        let _ = self.file.shared.file.write_all_at(&deadline_ms.to_le_bytes(), self.address().1);
        (left / 4).clamp(INTERVAL_MIN, INTERVAL_MAX)
    }

    /// Keeps the deadline current. `resume` must continue the supervisor, which watches nothing while it is stopped.
    pub(super) async fn keep(&self, valid_for: impl Fn() -> Duration, resume: impl Fn()) -> Infallible {
        loop {
            tokio::time::sleep(self.write(&valid_for)).await;
            resume();
        }
    }

    /// Returns why the supervisor, which has exited, has killed its command.
    pub(super) async fn kill_cause(&self) -> Option<KillCause> {
        let mut byte = [0];
        self.file.shared.file.read_exact_at(&mut byte, self.address().1 + CAUSE_OFFSET).ok()?;
        let cause = [KillCause::Expired, KillCause::Stopped].into_iter().find(|cause| byte == [*cause as u8])?;

        // The SDK logs why a validity has ended, unless the claim is released first.
        tokio::time::sleep(2 * KILL_MARGIN).await;
        Some(cause)
    }
}

impl Drop for ValidityWriter {
    fn drop(&mut self) {
        self.file.used().remove(&self.index);
    }
}

/// The supervisor's side of one record.
pub(super) struct ValidityReader {
    file: File,
    offset: u64,
}

impl ValidityReader {
    pub(super) fn open(path: &Path, offset: u64) -> anyhow::Result<Self> {
        let file = File::options().read(true).write(true).open(path);
        Ok(Self { file: file.with_context(|| format!("open {}", path.display()))?, offset })
    }

    /// Returns the time until the deadline, unless that has passed.
    pub(super) fn remaining(&self) -> Option<Duration> {
        let read = || {
            let mut bytes = [0; 8];
            self.file.read_exact_at(&mut bytes, self.offset).ok().map(|()| u64::from_le_bytes(bytes))
        };
        loop {
            // A read that overlaps a write can return a mixture.
            let (now, deadline_ms) = (system::since_boot(), read()?);
            if read()? == deadline_ms {
                return Duration::from_millis(deadline_ms).checked_sub(now);
            }
        }
    }

    pub(super) async fn expired(&self) {
        while let Some(left) = self.remaining() {
            tokio::time::sleep(left.min(INTERVAL_MAX)).await;
        }
    }

    pub(super) fn report(&self, cause: KillCause) {
        // After a failure, the parent sees only the exit status.
        let _ = self.file.write_all_at(&[cause as u8], self.offset + CAUSE_OFFSET);
    }
}
