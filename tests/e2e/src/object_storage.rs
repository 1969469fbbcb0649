//! A real S3 server, SeaweedFS, in a pod, with a private CA. The pod runs this machine's `weed`, which is linked statically.

use std::net::SocketAddr;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use serde_json::json;

use crate::context::Context;
use crate::fixture::READY_TIMEOUT;
use crate::manifests::CONTAINER;
use crate::tunnel::Tunnel;
use crate::{poll, process};

/// The Secret with the server's address, CA and keys.
pub(crate) const SECRET: &str = "backup-credentials";
const S3_PORT: u16 = 8443;
const FILER_PORT: u16 = 8888;

/// A server with the bucket `backups`.
pub(crate) struct ObjectStorage {
    host: String,
    /// The certificate of its CA, in PEM.
    authority: String,
    filer: Tunnel,
}

impl ObjectStorage {
    /// Starts the server in a namespace that is only for it, because a host path needs another Pod Security level.
    pub(crate) fn start(context: &Context<'_>) -> Result<Self> {
        let path = std::env::var_os("PATH").unwrap_or_default();
        let weed = std::env::split_paths(&path).find_map(|directory| directory.join("weed").canonicalize().ok());
        let weed =
            weed.context("weed is missing: install SeaweedFS, for example the package seaweedfs of conda-forge")?;
        let weed = context.environment.share_program(&weed)?;
        let kube = &context.kube;
        kube.enforce_pod_security("privileged")?;
        let keys = json!([{"accessKey": "test", "secretKey": "test-secret"}]);
        let users =
            json!({"identities": [{"name": "test", "actions": ["Read", "Write", "List"], "credentials": keys}]});
        let host = format!("s3.{}.svc", kube.namespace());
        let (key, authority) = (KeyPair::generate()?, create_authority()?);
        let certificate = CertificateParams::new([host.clone()])?.signed_by(&key, &authority)?;
        let files = json!({"s3.json": users.to_string(), "tls.pem": certificate.pem(), "tls.key": key.serialize_pem()});
        kube.apply(&json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "s3"}, "data": files}))?;
        let spec = json!({"clusterIP": "None", "selector": {"app": "s3"}});
        kube.apply(&json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "s3"}, "spec": spec}))?;

        let command = format!(
            "/weed server -dir /tmp -ip 127.0.0.1 -ip.bind 0.0.0.0 -master.peers none -master.volumeSizeLimitMB 128 \
             -volume.max 32 -s3 -s3.config /config/s3.json -s3.port.https {S3_PORT} -s3.cert.file /config/tls.pem \
             -s3.key.file /config/tls.key"
        );
        let mounts = ["weed", "tmp", "config"].map(|name| json!({"name": name, "mountPath": format!("/{name}")}));
        let spec = json!({
            "terminationGracePeriodSeconds": 0,
            "containers": [{
                "name": CONTAINER, "image": context.installation.image(), "command": Vec::from_iter(command.split(' ')),
                "volumeMounts": mounts, "readinessProbe": {"tcpSocket": {"port": S3_PORT}, "periodSeconds": 1},
            }],
            "volumes": [
                {"name": "weed", "hostPath": {"path": weed, "type": "File"}},
                {"name": "tmp", "emptyDir": {}},
                {"name": "config", "configMap": {"name": "s3"}},
            ],
        });
        let template = json!({"metadata": {"labels": {"app": "s3"}}, "spec": spec});
        let spec = json!({"selector": {"matchLabels": {"app": "s3"}}, "template": template});
        kube.apply(&json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "s3"}, "spec": spec}))?;
        let pod = poll::until("the S3 server", READY_TIMEOUT, || {
            kube.pods("app=s3")?.pop().filter(|pod| pod.ready).context("its pod is not ready")
        })?;
        let filer = Tunnel::to_address(context, &pod.name, SocketAddr::from(([127, 0, 0, 1], FILER_PORT)))?;
        let storage = Self { host, authority: authority.pem(), filer };
        poll::until("the bucket to store a file", READY_TIMEOUT, || storage.write("probe", b"probe"))?;
        Ok(storage)
    }

    /// Creates [`SECRET`] in a namespace.
    pub(crate) fn admit(&self, context: &Context<'_>) -> Result<()> {
        let variables = json!({
            "AWS_ENDPOINT_URL": format!("https://{}:{S3_PORT}", self.host), "COTERIE_STORAGE_CA": self.authority,
            "AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test-secret\n",
        });
        let secret =
            json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": SECRET}, "stringData": variables});
        context.kube.apply(&secret).map(drop)
    }

    fn curl(&self, key: &str) -> Command {
        let mut curl = Command::new("curl");
        curl.args([
            "-fsS",
            "--noproxy",
            "*",
            "--max-time",
            "30",
            &format!("{}/buckets/backups/{key}", self.filer.endpoint()),
        ]);
        curl
    }

    /// Returns an object of the bucket.
    pub(crate) fn read(&self, key: &str) -> Result<Vec<u8>> {
        let output = self.curl(key).output()?;
        ensure!(output.status.success(), "read {key}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(output.stdout)
    }

    /// Creates or replaces an object of the bucket.
    pub(crate) fn write(&self, key: &str, bytes: &[u8]) -> Result<()> {
        let file = tempfile::NamedTempFile::new()?;
        std::fs::write(&file, bytes)?;
        process::run(self.curl(key).arg("--upload-file").arg(file.path()), None).map(drop)
    }
}

fn create_authority() -> Result<CertifiedIssuer<'static, KeyPair>> {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::CommonName, "private");
    Ok(CertifiedIssuer::self_signed(params, KeyPair::generate()?)?)
}
