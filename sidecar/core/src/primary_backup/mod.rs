//! Replication of one in-memory partition. The primary sends entries to its backups, and acknowledges a write once
//! every in-sync backup has it.
//!
//! ```text
//!   management group             holds the Configuration: primary, in-sync set, epoch; a change names the version it expects
//!      ▲ ChangeRequest │ configure
//!      │               ▼
//!   primary ─────── Append ──────▶ backups    in order; rejected after a gap, or from an earlier epoch
//!           ◀── AppendResponse ──             the match index, and a lease: the backup waits before it takes over
//! ```
//!
//! The design follows PacificA (Lin and others, MSR-TR-2008-25): only an in-sync backup takes over, so it has every
//! acknowledged write. Nothing here does I/O or reads a clock. The caller gives a [`Replica`] messages and the time,
//! and polls it for messages to send, entries to apply and changes to request.
//!
//! | rule | invariant | where |
//! |---|---|---|
//! | R1 | no replica accepts entries from an earlier epoch | [`Replica::append`] |
//! | R2 | a write is acknowledged once all replicas that are recorded as in sync have it | `PrimaryState::min_match_index` |
//! | R3 | a backup accepts nothing after a gap, and applies only committed entries | [`Replica::append`] |
//! | R4 | a silent backup counts until its removal is recorded | `PrimaryState::counted` |
//! | R5 | a new primary waits until no other serves, and until all in-sync backups have its log | `PrimaryState::is_exclusive` |
//! | R6 | a primary reads locally only with a lease or a fresh confirmation from every in-sync backup | [`Replica::leased_until_ms`], [`Replica::confirmed_ms`] |
//! | R7 | a joining backup counts before it is recorded as in sync | `PrimaryState::counted` |
//! | R8 | only an in-sync replica takes over; if none is left, the loss is recorded | [`Configuration::change`] |
//! | R10 | the primary trusts no progress of a replica that was closed and reopened | [`Configuration::moved`], `Replica::may_close` |
//! | R11 | a deposed primary that was ahead of its backups drops its state | `Replica::reset_if_diverged` |
//!
//! **Asynchronous** replication differs in one point: a primary with a valid lease also acknowledges entries that its
//! backups do not have yet ([`Timing::ahead_ms`]). Backups apply only committed entries, so they stay identical. A new
//! primary may lack those entries. The old primary's state has then diverged, and it resets (R11).
//!
//! A restarted process has lost its memory, so a replica is a [`Run`](crate::Run), not a member. A model in `tests/sim`
//! runs this code, and shows for each rule what fails without it.

mod configuration;
mod log;
mod message;
mod primary;
mod replica;
#[cfg(test)]
mod tests;
mod timing;

pub use configuration::{Change, ChangeRejection, ChangeRequest, Configuration, PreviousPrimary};
pub use log::{Entry, LogPosition};
pub use message::{Append, AppendResponse, OutgoingMessage};
pub use replica::{AHEAD_ENTRIES_MAX, APPEND_ENTRIES_MAX, InstallOutcome, ProposalRejection, Replica};
pub use timing::Timing;
