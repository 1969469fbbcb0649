//! Certificates in the status: expiry times, sidecars that do not renew, and CA rotation.

use coterie_crds::ClusterStatus;
use coterie_crds::conditions::ConditionType;
use coterie_crds::reason::Reason;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::client_issuer;
use super::observed::ObservedState;
use crate::condition::{self, ConditionUpdate};
use crate::issue::IssuerEndpoint;

/// How long stranded clients raise the alert even if their certificates expire sooner: a day, so that a person sees it.
const CLIENT_ALERT_SECONDS_MIN: i64 = 24 * 3600;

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
    issuer: &IssuerEndpoint,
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
    let late = late.map(|(member, expires)| format!("{member}: {}", text(expires)));
    if let Some(listed) = condition::list_all(late, ", ") {
        let message = format!(
            "members do not renew their certificates, and peers reject expired ones ({listed}): check their logs, and that they can reach the operator's Service"
        );
        return expiring(true, Reason::NotRenewed, &message);
    }

    // A tenant controls its pods, and must not hold the alert that also guards the members. Once all certificates of an
    // earlier operator have expired, only the condition ClientsNotReady names the pods.
    let may_be_valid = now < issuer.since + certificate_seconds.max(CLIENT_ALERT_SECONDS_MIN);
    match stranded_clients(observed, previous) {
        Some(message) if may_be_valid => expiring(true, Reason::ClientsNotRenewed, &message),
        Some(_) => {
            expiring(false, Reason::Renewed, "members renew their certificates; for clients, see ClientsNotReady")
        }
        None => expiring(false, Reason::Renewed, "certificates are renewed long before they expire"),
    }
}

/// Describes the clients that cannot renew. The last description stays until the pods are known.
fn stranded_clients(observed: &ObservedState, previous: &ClusterStatus) -> Option<String> {
    if !observed.are_clients_unknown {
        return client_issuer::describe(&observed.stranded_clients);
    }
    let before = condition::find(&previous.conditions, ConditionType::CertificatesExpiring)?;
    (before.reason == Reason::ClientsNotRenewed).then(|| before.message.clone())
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
