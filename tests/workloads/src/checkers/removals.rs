//! An owner learns that its claim was removed through another sidecar.

use anyhow::{Result, bail};

/// How long after a removal a sidecar may still confirm the claim. A sidecar that is cut off cannot know better until
/// its session's deadline, so this is the longest session timeout of the tests.
const NOTICE_MS_MAX: u64 = 5_000;

/// What an owner holds, and so how another sidecar takes it away.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClaimKind {
    /// A whole lock, which is released.
    Lock,
    /// A share of a lock, which is released.
    Share,
    /// The leadership of a group, whose leader is removed.
    Leader,
    /// The leadership of a group, which is deleted.
    Group,
    /// A task, whose group is deleted.
    Task,
}

/// A claim that its owner keeps until another sidecar removes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemovableClaim {
    /// The owner's sidecar.
    pub sidecar: String,
    /// What is held.
    pub kind: ClaimKind,
    /// The name of the lock or the group.
    pub name: String,
    /// The token, or the ID of the share, the member or the task.
    pub id: u64,
    /// From when on the claim is to be removed. `None` once a client has taken that on.
    pub due_ms: Option<u64>,
    /// When the removal was acknowledged.
    pub removed_ms: Option<u64>,
    /// When the owner last sent a request that confirmed the claim.
    pub confirmed_ms: u64,
}

/// Checks one claim.
///
/// # Errors
/// It was confirmed too long after its removal.
pub fn check(claim: &RemovableClaim) -> Result<()> {
    let RemovableClaim { sidecar, kind, name, id, due_ms: _, removed_ms, confirmed_ms } = claim;
    if let Some(removed_ms) = removed_ms.filter(|removed_ms| *confirmed_ms > removed_ms + NOTICE_MS_MAX) {
        bail!(
            "{kind:?} {id} of {name} was removed by {removed_ms}, and {sidecar} still confirmed it at {confirmed_ms}"
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claim_may_be_confirmed_only_shortly_after_its_removal() {
        let late = RemovableClaim {
            sidecar: "client-1".to_owned(),
            kind: ClaimKind::Lock,
            name: "nightly".to_owned(),
            id: 7,
            due_ms: None,
            removed_ms: Some(100),
            confirmed_ms: 101 + NOTICE_MS_MAX,
        };
        let error = check(&late).expect_err("it is too late").to_string();
        assert!(error.contains("client-1 still confirmed it"), "{error}");

        check(&RemovableClaim { removed_ms: Some(101), ..late.clone() }).expect("it is in time");
        check(&RemovableClaim { removed_ms: None, ..late }).expect("no removal is known");
    }
}
