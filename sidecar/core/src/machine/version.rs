//! By which version a machine acts.
//!
//! Programs of two versions replicate one state while a cluster is upgraded, so what a newer one does otherwise is decided by
//! the state and not by the program: replicas agree about the version at every revision, as about all else.
//!
//! | in | the version is raised | since |
//! |---|---|---|
//! | the management group | if every member that is recorded, and not retired for good, knows the new one; then none below it is recorded any more | its log orders what members say and the raise: whichever is first refuses the other |
//! | another partition | by its leader, to that of the management group | that one's never goes back |
//!
//! What a later version changed has to stay as it was for a machine that acts by an earlier one, down to the bytes of its snapshot.
//! Commands and parts of a snapshot that came with a version are the last variants of their types, and nobody writes them before.
//!
//! | version | what came with it |
//! |---|---|
//! | 2 | only begun tasks use attempts and hold time; requeued tasks pause; unread results are kept; waiting tasks can be cancelled; lock names are not recorded; brief joins; replicas report shortages by write class |
//! | 3 | the unread result of a task that asks for a reply is protected at any size; the directory records the default partition group |
//! | 4 | a task that keeps going to consumers that stop is parked instead of charged |
//!
//! It is never lowered. A program that does not know the version, because its member said otherwise before it was put back,
//! applies nothing from there on: it must stop, since whatever it did, others would do something else.

use super::{Machine, Role, validate};
use crate::code::{ErrorCode, Rejection};
use crate::command::{Command, MemberRecord, Outcome, Reply};
use coterie_mutants::{Mutant, is_on};

/// The version that every machine begins with.
pub const FIRST: u32 = 1;

/// The second version; the table above says what came with it.
pub const SECOND: u32 = 2;

/// The third version.
pub const THIRD: u32 = 3;

/// The fourth version.
pub const FOURTH: u32 = 4;

/// The state is of a version that this program does not know.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("acts by machine version {version}; this program knows {known}")]
pub struct Unknown {
    /// By which the machine acts.
    pub version: u32,
    /// The newest that the program knows.
    pub known: u32,
}

impl Machine {
    /// The same machine in a program whose newest version is `known`, instead of [`super::MACHINE_VERSION`].
    #[must_use]
    pub fn knowing(self, known: u32) -> Self {
        Self { known, ..self }
    }

    /// By which version it acts.
    pub fn version(&self) -> u32 {
        self.version
    }

    pub(super) fn check_known(&self, command: &Command) -> Result<(), Unknown> {
        match command {
            Command::RaiseVersion(to) if *to > self.known && self.check_raise(*to).is_ok() => {
                Err(Unknown { version: *to, known: self.known })
            }
            _ => Ok(()),
        }
    }

    pub(super) fn raise_version(&mut self, to: u32) -> Outcome {
        self.check_raise(to)?;
        if self.version < SECOND && to >= SECOND {
            self.queues.adopt_deliveries();
            self.directory.drop_default_lock_records();
        }
        self.version = to;
        Ok(Reply::Done)
    }

    fn check_raise(&self, to: u32) -> Result<(), Rejection> {
        if to < self.version {
            let problem = format_args!("is {to}; the partition acts by {}, and that is never lowered", self.version);
            return Err(validate::invalid("machine_version", problem));
        }
        match self.role {
            Role::Management if !is_on(Mutant::RaiseEarly) => {
                let counted = self.directory.members.values().filter(|member| self.directory.counts(member));
                counted.into_iter().try_for_each(|member| check_member(member, to))
            }
            Role::Management | Role::Primitives => Ok(()),
        }
    }

    /// Counts a command, by the version that only the simulator has.
    #[cfg(coterie_mutants)]
    pub(super) fn count(&mut self) {
        let version = if is_on(Mutant::ActByNewest) { self.known } else { self.version };
        self.counted += u64::from(version > super::MACHINE_VERSION);
    }
}

/// Checks that `feature`, which came with version `needed`, is available at version `current`.
///
/// # Errors
/// `not_in_this_version`.
pub fn require(feature: &str, needed: u32, current: u32) -> Result<(), Rejection> {
    if needed <= current {
        return Ok(());
    }
    let message = format!(
        "{feature} needs machine version {needed}, and the cluster acts by {current}: finish upgrading all members"
    );
    Err(Rejection::new(ErrorCode::NotInThisVersion, message))
}

/// Whether a member's program knows a version.
pub(super) fn check_member(member: &MemberRecord, version: u32) -> Result<(), Rejection> {
    if member.machine_version >= version {
        return Ok(());
    }
    Err(below(member.name.as_str(), member.machine_version, version))
}

/// Why the program of a member is refused that knows machine versions up to `known`, while the cluster acts by `version`.
pub fn below(member: &str, known: u32, version: u32) -> Rejection {
    let message =
        format!("member `{member}` knows machine version {known}, the cluster needs {version}: run a newer version");
    Rejection::new(ErrorCode::NotInThisVersion, message)
}
