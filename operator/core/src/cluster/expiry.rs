//! Certificates in the status: expiry times, sidecars that do not renew, and CA rotation.

use coterie_crds::ClusterStatus;
use coterie_crds::conditions::ConditionType;
use coterie_crds::reason::Reason;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::client_issuer::StaleIssuer;
use super::observed::ObservedState;
use crate::condition::{self, ConditionUpdate};

/// Returns when the CA's certificate expires.
pub fn ca_expiry(observed: &ObservedState) -> Option<Time> {
    observed.authority.and_then(|validity| time(validity.not_after))
}

/// Returns when the first member certificate expires, rounded down to an eighth of the lifetime so that renewals rarely
/// change the status.
pub fn first_member_expiry(observed: &ObservedState, certificate_seconds: i64) -> Option<Time> {
    let step = (certificate_seconds / 8).max(1);
    observed.view.certificates().map(|(_, expires)| expires / step * step).min().and_then(time)
}

/// Returns the condition CertificatesExpiring.
pub fn condition(
    observed: &ObservedState,
    previous: &ClusterStatus,
    certificate_seconds: i64,
    now: Timestamp,
) -> ConditionUpdate {
    let now = now.as_second();
    let expiring = |is_true, reason, message: &str| {
        ConditionUpdate::new(ConditionType::CertificatesExpiring, is_true, reason, message)
    };
    if let Some(validity) = observed.authority.filter(|validity| validity.expires_soon(now)) {
        let message = format!(
            "the certificate authority in the Cluster's `-ca` Secret expires at {}: replace it, and all certificates are reissued without a restart",
            text(validity.not_after)
        );
        return expiring(true, Reason::AuthorityExpires, &message);
    }
    // During a CA rotation, a short-lived certificate can run down to a quarter of its lifetime.
    let late = observed.view.certificates().filter(|(_, expires)| expires - now < certificate_seconds / 5);
    let late: Vec<String> = late.map(|(member, expires)| format!("{member}: {}", text(expires))).collect();
    if late.is_empty() {
        return of_clients(observed, previous).unwrap_or_else(renewed);
    }
    let message = format!(
        "members do not renew their certificates, and peers reject expired ones ({}): check their logs, and that they can reach the operator's Service",
        late.join(", ")
    );
    expiring(true, Reason::NotRenewed, &message)
}

fn renewed() -> ConditionUpdate {
    let message = "certificates are renewed long before they expire";
    ConditionUpdate::new(ConditionType::CertificatesExpiring, false, Reason::Renewed, message)
}

/// Returns the condition CertificatesExpiring if client sidecars are, or were, a reason for it. It needs no valid spec.
pub(super) fn of_clients(observed: &ObservedState, previous: &ClusterStatus) -> Option<ConditionUpdate> {
    let (kind, reason) = (ConditionType::CertificatesExpiring, Reason::ClientsNotRenewed);
    let before = condition::find(&previous.conditions, kind).filter(|before| before.reason == reason);
    if observed.are_clients_unknown {
        return before.map(|before| ConditionUpdate::new(kind, true, reason, &before.message));
    }

    for (stale, cause, fix) in [
        (StaleIssuer::Address, "call the address", "recreate these pods before their certificates expire"),
        (StaleIssuer::Authority, "trust only the CA", "the operator updates these pods; if this lasts, recreate them"),
    ] {
        let stranded = observed.stranded_clients.iter().filter(|(_, found)| **found == stale);
        let pods: Vec<String> = stranded.map(|(pod, _)| pod.clone()).collect();
        if !pods.is_empty() {
            let pods = condition::list_some(&pods, ", ");
            let message = format!("client sidecars {cause} of an earlier operator, and cannot renew ({pods}): {fix}");
            return Some(ConditionUpdate::new(kind, true, reason, message));
        }
    }
    before.map(|_| renewed())
}

/// Returns the condition Progressing for a CA rotation in progress.
pub fn ca_rotation(observed: &ObservedState) -> Option<ConditionUpdate> {
    let until = text(observed.ca_rotation?);
    let message = format!(
        "the certificate authority in the Cluster's `-ca` Secret has changed: both are trusted until {until}, while all certificates are reissued; pods keep running if you leave that Secret unchanged"
    );
    Some(ConditionUpdate::new(ConditionType::Progressing, true, Reason::AuthorityReplaced, message))
}

fn time(second: i64) -> Option<Time> {
    Timestamp::from_second(second).ok().map(Time)
}

fn text(second: i64) -> String {
    Timestamp::from_second(second).map(|time| time.to_string()).unwrap_or_default()
}
