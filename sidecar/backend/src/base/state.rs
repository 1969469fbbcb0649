//! The sidecar's state, with its public label and reason.

use coterie_core::Rejection;

/// The state of a sidecar. The application API answers in every state.
#[derive(Clone, Debug, PartialEq)]
pub enum SidecarState {
    /// Opening the data directory and the ports.
    Starting,
    /// The management group is not formed or has no majority, and these members have not been heard from.
    WaitingForMembers {
        /// Their names.
        missing: Vec<String>,
    },
    /// No management group has been found yet, or it has not recorded this member (D22).
    WaitingForManagementGroup {
        /// The last rejection, or why there was no response. Empty until a member has been asked.
        reason: String,
    },
    /// The identity check refuses the data directory (D14), or this binary lacks the cluster's active machine version.
    /// This process never votes.
    Refused(Rejection),
    /// Serving.
    Running,
    /// Stopping gracefully.
    Draining,
}

impl SidecarState {
    /// Returns the stable label for status and metrics.
    pub fn label(&self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::WaitingForMembers { .. } => "waiting_for_members",
            Self::WaitingForManagementGroup { reason: _ } => "waiting_for_management_group",
            Self::Refused(_) => "refused",
            Self::Running => "running",
            Self::Draining => "draining",
        }
    }

    /// All labels, for metrics.
    pub const LABELS: &[&str] =
        &["starting", "waiting_for_members", "waiting_for_management_group", "refused", "running", "draining"];

    /// Returns an explanation for people, or an empty string if none is needed.
    pub fn reason(&self) -> String {
        match self {
            Self::Starting | Self::Running => String::new(),
            Self::WaitingForMembers { missing } => format!("not heard of yet: {}", missing.join(", ")),
            Self::WaitingForManagementGroup { reason } if reason.is_empty() => {
                "no member that leads the management group has answered yet".to_owned()
            }
            Self::WaitingForManagementGroup { reason } => reason.clone(),
            Self::Refused(rejection) => rejection.message.clone(),
            Self::Draining => "transferring leaderships and ending group memberships".to_owned(),
        }
    }
}
