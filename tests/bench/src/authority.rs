//! A certificate authority for the peers of etcd and NATS. A local Coterie cluster creates its own.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use rcgen::{BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose};

/// A certificate authority that exists only while a cluster is set up.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    pem: String,
}

/// PEM files.
pub struct Files {
    /// The authority's certificate.
    pub(crate) ca: PathBuf,
    /// The member's certificate.
    pub(crate) certificate: PathBuf,
    /// The member's private key.
    pub(crate) key: PathBuf,
}

impl Authority {
    /// Creates a self-signed authority.
    pub fn create() -> Result<Self> {
        let key = KeyPair::generate().context("generate a key")?;
        let mut params = CertificateParams::new(Vec::<String>::new()).context("create the authority")?;
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let pem = params.self_signed(&key).context("sign an authority")?.pem();
        Ok(Self { issuer: Issuer::new(params, key), pem })
    }

    /// Issues a server and client certificate for 127.0.0.1, and writes it to `directory`.
    pub(crate) fn issue(&self, directory: &Path) -> Result<Files> {
        self.issue_for(vec!["127.0.0.1".to_owned()], directory)
    }

    /// Issues a server and client certificate for these host names and addresses, and writes it to `directory`.
    pub fn issue_for(&self, names: Vec<String>, directory: &Path) -> Result<Files> {
        let key = KeyPair::generate().context("generate a key")?;
        let mut params = CertificateParams::new(names).context("create a certificate")?;
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        let certificate = params.signed_by(&key, &self.issuer).context("sign a certificate")?;
        let path = |name: &str| directory.join(name);
        let files = Files { ca: path("ca.pem"), certificate: path("tls.pem"), key: path("tls.key") };
        let written =
            [(&files.ca, self.pem.clone()), (&files.certificate, certificate.pem()), (&files.key, key.serialize_pem())];
        for (path, text) in written {
            fs::write(path, text).with_context(|| format!("write {}", path.display()))?;
        }
        Ok(files)
    }
}
