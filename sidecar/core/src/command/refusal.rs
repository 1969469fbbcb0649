//! Permanent rejections that are stored as a code with fields.
//!
//! Deduplication stores the outcome of a request, so the text of a [`Rejection`] from the state machine is replicated
//! state. A [`Refusal`] gets its words each time that it is returned, and any release may improve them. Every new
//! permanent rejection of the state machine is a variant here.

use serde::{Deserialize, Serialize};

use crate::code::{ErrorCode, Rejection};
use crate::ids::PartitionGroupName;

/// Why the state machine has rejected a command for good.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refusal {
    /// A write with the fence of a task would delete an entry.
    DeletionWithTaskFence {
        /// The entry's key; `None` if the whole map would be dropped.
        key: Option<String>,
    },
    /// Rules would give a namespace a second default partition group.
    SecondDefault {
        /// The namespace.
        namespace: String,
        /// The default that it has.
        partition_group: PartitionGroupName,
    },
}

impl From<Refusal> for Rejection {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::SecondDefault { namespace, partition_group } => {
                let message = format!(
                    "clients: the namespace `{namespace}` has the default partition group `{partition_group}` already; \
                     remove `default` from its rule there first"
                );
                Self::new(ErrorCode::ExistsDifferently, message)
            }
            Refusal::DeletionWithTaskFence { key } => {
                let what = key.map_or("a map".to_owned(), |key| format!("`{key}`"));
                let message = format!(
                    "fence: is of a task, and cannot delete {what}: an entry keeps the attempt that wrote it, to reject \
                     earlier ones; write an empty value instead, or delete without the fence"
                );
                Self::new(ErrorCode::InvalidArgument, message)
            }
        }
    }
}
