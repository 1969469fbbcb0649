//! Raises the active machine version; see [`crate::version`].

use coterie_mutants::{Mutant, is_on};

use super::{Machine, Role};
use crate::code::Rejection;
use crate::command::{Command, Outcome, Reply};
use crate::registry::MemberRecord;
use crate::validate;
use crate::version::{self, UnknownMachineVersion};

impl Machine {
    /// Returns the machine as it runs in a binary whose newest version is the given one, instead of
    /// [`version::MACHINE_VERSION`].
    #[must_use]
    pub fn with_supported_version(self, supported: u32) -> Self {
        Self { supported_version: supported, ..self }
    }

    /// Returns the active machine version.
    pub fn version(&self) -> u32 {
        self.version
    }

    pub(super) fn check_supported(&self, command: &Command) -> Result<(), UnknownMachineVersion> {
        match command {
            Command::RaiseVersion(to) if *to > self.supported_version && self.check_raise(*to).is_ok() => {
                Err(UnknownMachineVersion { version: *to, supported: self.supported_version })
            }
            _ => Ok(()),
        }
    }

    pub(super) fn raise_version(&mut self, to: u32) -> Outcome {
        self.check_raise(to)?;

        let from = self.version;
        let activates = |feature| from < feature && feature <= to;
        self.convert_state_before_13(activates);
        if activates(version::ADMISSION) && self.role == Role::Management {
            self.registry.begin_admission();
        }
        if activates(version::HALTING_BY_DEFAULT) {
            self.queues.halt_by_default();
        }
        if activates(version::LASTING_KEYS) {
            self.queues.age_orphaned_keys(self.time_ms);
        }
        if activates(version::NUMBERED_REQUESTS) {
            self.dedup.age_by_partition_time(self.time_ms);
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
                let active = self.registry.sidecars().filter(|member| self.registry.is_active(member));
                let mut counted = active.filter(|member| version::counts_for_raise(member.machine_version, to));
                counted.try_for_each(|member| check_member(member, to))
            }
            Role::Management | Role::Primitives => Ok(()),
        }
    }

    /// Counts a command if the simulator's extra version is active.
    #[cfg(coterie_mutants)]
    pub(super) fn count(&mut self) {
        let version = if is_on(Mutant::UseNewestVersion) { self.supported_version } else { self.version };
        self.counted += u64::from(version > version::MACHINE_VERSION);
    }
}

/// Checks that a member's binary supports a version.
pub(super) fn check_member(member: &MemberRecord, version: u32) -> Result<(), Rejection> {
    if member.machine_version >= version {
        return Ok(());
    }
    Err(version::member_too_old(member.name.as_str(), member.machine_version, version))
}
