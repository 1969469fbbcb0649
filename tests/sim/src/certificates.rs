//! The certificates of a simulation with rules. Its sidecars speak real TLS.
//!
//! Keys and nonces do not come from the seed. A run still repeats, because only the lengths of messages affect it, and
//! Ed25519 signatures all have one length.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::LazyLock;

use coterie_core::certificate::sidecar_names;
use coterie_core::config::Security;
use coterie_core::tenancy::ClientIdentity;
use coterie_sidecar::transport::tls::{CLIENT_NAME, MEMBER_NAME};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, PKCS_ED25519};

const CA: &str = "/tls/ca.pem";
const CERTIFICATE: &str = "/tls/tls.pem";
const KEY: &str = "/tls/tls.key";

static AUTHORITY: LazyLock<CertifiedIssuer<'static, KeyPair>> = LazyLock::new(|| {
    let (mut params, key) = request(Vec::new());
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::CommonName, "Coterie simulation");
    CertifiedIssuer::self_signed(params, key).expect("the parameters are valid")
});

/// Returns the setting that names the files of [`issue`].
pub(crate) fn security() -> Security {
    Security::Certificates { ca: CA.into(), certificate: CERTIFICATE.into(), key: KEY.into() }
}

/// Returns the PEM files of a client sidecar with this identity, or else of a member.
pub(crate) fn issue(name: &str, identity: Option<&ClientIdentity>) -> BTreeMap<PathBuf, String> {
    let role = if identity.is_some() { CLIENT_NAME } else { MEMBER_NAME };
    let (params, key) = request(sidecar_names(role, name, identity));
    let certificate = params.signed_by(&key, &AUTHORITY).expect("the parameters are valid");

    let files = [(CA, AUTHORITY.pem()), (CERTIFICATE, certificate.pem()), (KEY, key.serialize_pem())];
    files.map(|(path, pem)| (PathBuf::from(path), pem)).into()
}

fn request(names: Vec<String>) -> (CertificateParams, KeyPair) {
    let mut params = CertificateParams::new(names).expect("the names are ASCII");
    // The default is derived from the key, and varies in length.
    params.serial_number = Some(1_u64.into());
    (params, KeyPair::generate_for(&PKCS_ED25519).expect("ring supports Ed25519"))
}
