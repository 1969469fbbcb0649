//! The pure part of the PartitionGroup controller.

pub mod decide;
pub mod moves;
pub mod rules;
pub mod status;
pub mod tenant_status;

pub use decide::{Decision, decide, decide_unreadable};
