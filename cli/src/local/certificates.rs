//! The certificate authority of a local cluster, and the certificates that it issues.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
};

use super::files::{create_private_directory, write_file};

/// The DNS name in a client sidecar's certificate.
pub(super) const CLIENT_DNS_NAME: &str = "client.coterie.internal";
/// The DNS name in an administrator's certificate.
pub(super) const OPERATOR_DNS_NAME: &str = "operator.coterie.internal";
/// The context of each failure of rcgen.
const GENERATE: &str = "generate certificates";

/// The certificate authority. Its key exists only in memory.
pub(super) struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// The path of the authority's certificate.
    pub(super) certificate: PathBuf,
}

impl Authority {
    /// Creates an authority, and writes its certificate below `home`.
    pub(super) fn create(home: &Path) -> Result<Self> {
        let key = KeyPair::generate().context(GENERATE)?;
        let mut params = CertificateParams::new(Vec::<String>::new()).context(GENERATE)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        params.distinguished_name.push(DnType::CommonName, "Coterie local cluster");
        let pem = params.self_signed(&key).context(GENERATE)?.pem();
        create_private_directory(&home.join("tls"))?;
        let certificate = home.join("tls").join("ca.pem");
        write_file(&certificate, &pem)?;
        Ok(Self { issuer: Issuer::new(params, key), certificate })
    }

    /// Writes a certificate for these DNS names, and its key, into `directory`.
    pub(super) fn issue(&self, names: Vec<String>, directory: &Path) -> Result<()> {
        let key = KeyPair::generate().context(GENERATE)?;
        let mut params = CertificateParams::new(names).context(GENERATE)?;
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        let certificate = params.signed_by(&key, &self.issuer).context(GENERATE)?;
        write_file(&directory.join("tls.pem"), &certificate.pem())?;
        write_file(&directory.join("tls.key"), &key.serialize_pem())
    }
}
