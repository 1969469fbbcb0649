//! The errors of sending a message.

use coterie_core::{ErrorCode, GroupName, MemberId, MemberName, Rejection};

use super::address::{ReceiverAddress, Recipient};

pub(super) fn member_unknown(to: &Recipient, group: &GroupName) -> Rejection {
    let message = match to {
        Recipient::Member(member) => format!("member {member} is not in group `{group}`"),
        Recipient::Leader => format!("group `{group}` has no leader at the moment"),
        Recipient::Owner(_) => format!("the key's shard of group `{group}` has no owner at the moment"),
    };
    Rejection::new(ErrorCode::MemberUnknown, message)
}

pub(super) fn not_owner(ReceiverAddress { group, member, .. }: &ReceiverAddress) -> Rejection {
    let message = format!("member {member} of group `{group}` does not work on the key's shard at the moment");
    Rejection::new(ErrorCode::MemberUnknown, message)
}

/// Returns the error of a message that has waited in vain for a leader or an owner.
pub(super) fn nobody_reachable(to: &Recipient, group: &GroupName) -> Rejection {
    let (role, hint) = match to {
        Recipient::Owner(_) => ("owner of the key's shard", "; its work may be failing, or not be ready yet"),
        _ => ("leader", ""),
    };
    let message = format!("no {role} of group `{group}` was reachable before the deadline{hint}");
    Rejection::new(ErrorCode::MemberUnreachable, message)
}

pub(super) fn no_shards(group: &GroupName) -> Rejection {
    let message = format!(
        "group `{group}` has no shards, so no key has an owner; start a member that takes shards, or check the group's name"
    );
    Rejection::new(ErrorCode::MemberUnreachable, message)
}

pub(super) fn outcome_unknown(member: MemberId, why: &str) -> Rejection {
    let message =
        format!("member {member} may have received the message: {why}; sending it again may deliver it twice");
    Rejection::new(ErrorCode::Unknown, message)
}

pub(super) fn member_unreachable(sidecar: &MemberName, member: MemberId, why: &str) -> Rejection {
    let message = format!("sidecar {sidecar} of member {member} cannot be reached, nothing was delivered: {why}");
    Rejection::new(ErrorCode::MemberUnreachable, message)
}

pub(super) fn not_receiving(ReceiverAddress { group, member, connection, .. }: &ReceiverAddress) -> Rejection {
    let message = format!("member {member} of group `{group}` takes no messages under `{connection}` at the moment");
    Rejection::new(ErrorCode::NotReceiving, message)
}

/// Returns the rejection of a message that does not fit a limit. `what` says what the limit counts.
pub(super) fn overloaded(limit: usize, what: &str) -> Rejection {
    let message = format!("the limit of {limit} {what} is reached; retry when some have been answered");
    Rejection::new(ErrorCode::Overloaded, message)
}

/// Returns whether a message was not delivered because it went to the wrong sidecar or member.
pub(super) fn is_misrouted(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::MemberUnknown | ErrorCode::MemberUnreachable | ErrorCode::GroupUnknown)
}

/// Returns whether the code says only that the message was not delivered.
pub(super) fn is_undelivered(code: ErrorCode) -> bool {
    is_misrouted(code) || matches!(code, ErrorCode::NoQuorum | ErrorCode::DeadlineExceeded)
}
