//! The DNS names by which a certificate identifies a sidecar.
//!
//! | name | meaning |
//! |---|---|
//! | `own.coterie.internal` | the certificate is bound to one sidecar |
//! | `SIDECAR.own.coterie.internal` | that sidecar |
//! | `NAMESPACE.namespace.coterie.internal` | its namespace |
//! | `ACCOUNT.service-account.coterie.internal` | its ServiceAccount |
//! | `HEX.N.service-account-part.coterie.internal` | part N of a ServiceAccount that is too long for a DNS name |

use crate::tenancy::ClientIdentity;

/// Marks a certificate that is bound to one sidecar, whose name is a subdomain of this one.
pub const OWN_NAME: &str = "own.coterie.internal";

const NAMESPACES: &str = "namespace.coterie.internal";
const ACCOUNTS: &str = "service-account.coterie.internal";
const ACCOUNT_PARTS: &str = "service-account-part.coterie.internal";

/// The limits of DNS. A ServiceAccount may have 253 characters by itself, without any dot.
const NAME_BYTES_MAX: usize = 253;
const LABEL_BYTES_MAX: usize = 63;

/// Returns all DNS names of a sidecar's certificate. `role` is the name of its role.
pub fn sidecar_names(role: &str, member: &str, identity: Option<&ClientIdentity>) -> Vec<String> {
    let mut names = vec![role.to_owned(), OWN_NAME.to_owned(), format!("{member}.{OWN_NAME}")];
    let Some(ClientIdentity { namespace, service_account }) = identity else { return names };
    names.push(format!("{namespace}.{NAMESPACES}"));

    let whole = format!("{service_account}.{ACCOUNTS}");
    if whole.len() <= NAME_BYTES_MAX && whole.split('.').all(|label| label.len() <= LABEL_BYTES_MAX) {
        names.push(whole);
        return names;
    }

    for (number, part) in service_account.as_bytes().chunks(LABEL_BYTES_MAX / 2).enumerate() {
        let hex: String = part.iter().map(|byte| format!("{byte:02x}")).collect();
        names.push(format!("{hex}.{number}.{ACCOUNT_PARTS}"));
    }
    names
}

/// Whom a certificate identifies.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CertificateSubject {
    /// The one sidecar to which it is bound, in lower case.
    pub sidecar: Option<String>,
    /// Its namespace and ServiceAccount. An unbound certificate has none, because it would own every sidecar's claims.
    pub identity: Option<ClientIdentity>,
}

impl CertificateSubject {
    /// Reads the DNS names of a certificate. Wildcards, and names that contradict each other, identify nobody.
    pub fn from_names<'a>(names: impl IntoIterator<Item = &'a str>) -> Self {
        let names: Vec<String> = names.into_iter().map(str::to_ascii_lowercase).collect();
        let is_bound = names.iter().any(|name| name == OWN_NAME);
        let Some(sidecar) = only_subdomain(&names, OWN_NAME).filter(|_| is_bound) else { return Self::default() };

        let account = only_subdomain(&names, ACCOUNTS).or_else(|| join_account_parts(&names));
        let identity = only_subdomain(&names, NAMESPACES).zip(account);
        let identity = identity.map(|(namespace, service_account)| ClientIdentity { namespace, service_account });
        Self { sidecar: Some(sidecar), identity }
    }
}

fn only_subdomain(names: &[String], domain: &str) -> Option<String> {
    let mut found = names.iter().filter_map(|name| name.strip_suffix(domain)?.strip_suffix('.'));
    let first = found.next()?;
    (!first.contains('*') && found.all(|other| other == first)).then(|| first.to_owned())
}

fn join_account_parts(names: &[String]) -> Option<String> {
    let count = names.iter().filter(|name| name.ends_with(ACCOUNT_PARTS)).count();
    let parts = (0..count).map(|number| only_subdomain(names, &format!("{number}.{ACCOUNT_PARTS}")));
    let hex = parts.collect::<Option<String>>().filter(|hex| !hex.is_empty())?;

    let bytes = (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok());
    String::from_utf8(bytes.collect::<Option<_>>()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(account: &str) -> ClientIdentity {
        ClientIdentity { namespace: "shop".to_owned(), service_account: account.to_owned() }
    }

    fn names(account: &str) -> Vec<String> {
        sidecar_names("client.coterie.internal", "web-0.shop", Some(&identity(account)))
    }

    fn read(names: &[String]) -> CertificateSubject {
        CertificateSubject::from_names(names.iter().map(String::as_str))
    }

    #[test]
    fn every_service_account_is_read_back_in_any_order_and_case() {
        for account in ["default", "bank.namespace.coterie.internal", &"a".repeat(64), &("a.".repeat(126) + "a")] {
            let names: Vec<String> = names(account).iter().rev().map(|name| name.to_uppercase()).collect();
            assert!(names.iter().all(|name| name.len() <= 253 && name.split('.').all(|label| label.len() <= 63)));

            let sidecar = Some("web-0.shop".to_owned());
            assert_eq!(read(&names), CertificateSubject { sidecar, identity: Some(identity(account)) });
        }
    }

    #[test]
    fn incomplete_or_ambiguous_names_give_no_identity() {
        for missing in 1..5 {
            let mut names = names("web");
            names.remove(missing);
            assert_eq!(read(&names).identity, None, "{names:?}");
        }
        for extra in ["bank.namespace", "admin.service-account", "*.own"] {
            let names = [names("web"), vec![format!("{extra}.coterie.internal")]].concat();
            assert_eq!(read(&names).identity, None, "{extra}");
        }
    }
}
