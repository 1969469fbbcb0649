//! The operator's identity: its own certificate authority (CA), in a Secret that all replicas share. The CA signs the
//! server certificate for the API server and sidecars, and the client certificate for members. Neither is ever stored.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Context as _;
use coterie_operator_core::certificate::{BACKDATE_SECONDS, OPERATOR_LIFETIME_SECONDS, Validity};
use coterie_operator_core::issue::IssuerEndpoint;
use coterie_operator_core::names;
use futures_util::{StreamExt as _, stream};
use jiff::Timestamp;
use k8s_openapi::ByteString;
use k8s_openapi::api::admissionregistration::v1::MutatingWebhookConfiguration;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{ObjectMeta, PostParams};
use kube::runtime::{WatchStreamExt as _, watcher};
use kube::{Api, Client};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tokio::time::{sleep, timeout};

use crate::authority::{Authority, CertificateAndKey, secret_text};
use crate::kube_api::is_status;

/// How often the Secret and the webhook's CA bundle are checked without a known change.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// The shortest pause between two checks. A GitOps tool may undo each repair at once.
const BACKOFF: Duration = Duration::from_secs(1);
/// The port of the operator's Service.
const PORT: u16 = 443;

/// Returns the Secret's name. It differs from the CA Secret of a Cluster that has the Service's name.
fn secret_name(service: &str) -> String {
    format!("{service}-identity")
}

/// The operator's CA and host name.
pub(crate) struct OperatorIdentity {
    authority: Authority,
    secret: Secret,
    host: String,
    /// See [`IssuerEndpoint::since`].
    since: i64,
    server_key: Mutex<Option<(Arc<CertifiedKey>, i64)>>,
}

impl std::fmt::Debug for OperatorIdentity {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Identity").field("host", &self.host).finish_non_exhaustive()
    }
}

impl OperatorIdentity {
    /// Loads or creates the identity of the operators behind this Service. Retries until it succeeds.
    pub(crate) async fn load_or_create(client: &Client, namespace: &str, service: &str) -> Self {
        loop {
            match Self::try_load_or_create(client, namespace, service).await {
                Ok(identity) => return identity,
                Err(error) => tracing::warn!(error = format!("{error:#}"), "loading the operator identity failed"),
            }
            sleep(BACKOFF).await;
        }
    }

    async fn try_load_or_create(client: &Client, namespace: &str, service: &str) -> anyhow::Result<Self> {
        let secrets = Api::<Secret>::namespaced(client.clone(), namespace);
        let name = secret_name(service);
        let secret = match secrets.get_opt(&name).await.context("read the Secret")? {
            Some(secret) => secret,
            None => {
                let generated = Self::generate_secret(namespace, service)?;
                match secrets.create(&PostParams::default(), &generated).await {
                    // Another replica was faster.
                    Err(error) if is_status(&error, &[409]) => secrets.get(&name).await.context("read the Secret")?,
                    written => written.map(|_| generated).context("write the Secret")?,
                }
            }
        };
        Self::from_secret(namespace, service, secret)
    }

    /// Generates a Secret with a new CA.
    pub(crate) fn generate_secret(namespace: &str, service: &str) -> anyhow::Result<Secret> {
        let metadata = ObjectMeta { name: Some(secret_name(service)), ..ObjectMeta::default() };
        let now = Timestamp::now().as_second();
        let (_, secret) = Authority::generate_with_secret(&format!("{service}.{namespace}"), now, metadata)?;
        Ok(secret)
    }

    /// Loads the identity from its Secret.
    pub(crate) fn from_secret(namespace: &str, service: &str, mut secret: Secret) -> anyhow::Result<Self> {
        let required = |key| secret_text(&secret, key).with_context(|| format!("the Secret has no {key}"));
        let authority = Authority::from_pem(&required("ca.crt")?, &required("ca.key")?);
        let authority = authority
            .map_err(anyhow::Error::msg)
            .context("the operator's CA is unusable; delete its Secret to generate a new one")?;

        // An old CA may be copied to a new installation, and an old Secret may get a new CA.
        let stored = secret.metadata.creation_timestamp.as_ref().map_or(0, |time| time.0.as_second());
        let since = stored.max(authority.validity.not_before + BACKDATE_SECONDS);

        secret.metadata = ObjectMeta { name: secret.metadata.name, ..ObjectMeta::default() };
        Ok(Self { authority, secret, host: format!("{service}.{namespace}.svc"), since, server_key: Mutex::default() })
    }

    /// Returns the address and CA with which sidecars reach the operator.
    pub(crate) fn issuer(&self) -> IssuerEndpoint {
        IssuerEndpoint {
            address: format!("{}:{PORT}", self.host),
            authority: self.authority.certificates().concat(),
            since: self.since,
        }
    }

    /// Issues a certificate for this operator, for both server and client use.
    pub(crate) fn certificate(&self) -> Result<CertificateAndKey, rcgen::Error> {
        let validity = Validity::new(Timestamp::now().as_second(), OPERATOR_LIFETIME_SECONDS);
        self.authority.issue(&[names::OPERATOR_ROLE_NAME, &self.host], validity)
    }

    /// Restores the Secret if it is lost, because sidecars trust this CA, and keeps the webhook's CA bundle up to date.
    /// Returns when the Secret holds another CA; the process must then restart to load it.
    pub(crate) async fn maintain(&self, client: &Client, namespace: &str, webhook: Option<&str>) {
        // A configuration that is replaced from the chart has no CA bundle, and no client pod is admitted until it has.
        let mut changes = match webhook {
            Some(name) => {
                let named = watcher::Config::default().fields(&format!("metadata.name={name}"));
                let configurations = Api::<MutatingWebhookConfiguration>::all(client.clone());
                watcher(configurations, named).default_backoff().applied_objects().boxed()
            }
            None => stream::pending().boxed(),
        };

        loop {
            let check = async {
                if !self.restore_secret(client, namespace).await? {
                    return Ok(false);
                }
                if let Some(webhook) = webhook {
                    self.update_ca_bundle(client, webhook).await?;
                }
                anyhow::Ok(true)
            };
            let delay = match check.await {
                Ok(true) => CHECK_INTERVAL,
                Ok(false) => return,
                Err(error) => {
                    tracing::warn!(error = format!("{error:#}"), "maintaining the operator identity failed");
                    Duration::ZERO
                }
            };

            sleep(BACKOFF).await;
            if let Ok(Some(Err(error))) = timeout(delay, changes.next()).await {
                tracing::warn!(%error, "watching the webhook configuration failed, will retry");
            }
        }
    }

    /// Recreates the Secret if it is missing. Returns false if it holds another CA.
    async fn restore_secret(&self, client: &Client, namespace: &str) -> anyhow::Result<bool> {
        let secrets = Api::<Secret>::namespaced(client.clone(), namespace);
        let name = self.secret.metadata.name.as_deref().unwrap_or_default();
        if let Some(stored) = secrets.get_opt(name).await.context("read the Secret")? {
            return Ok(stored.data == self.secret.data);
        }
        secrets.create(&PostParams::default(), &self.secret).await.context("write the Secret")?;
        Ok(true)
    }

    async fn update_ca_bundle(&self, client: &Client, webhook: &str) -> anyhow::Result<()> {
        let configurations = Api::<MutatingWebhookConfiguration>::all(client.clone());
        let mut configuration = configurations.get(webhook).await.context("read the MutatingWebhookConfiguration")?;
        let own = ByteString(self.authority.certificates().concat().into_bytes());
        let mut is_changed = false;
        for webhook in configuration.webhooks.iter_mut().flatten() {
            is_changed |= webhook.client_config.ca_bundle.replace(own.clone()).as_ref() != Some(&own);
        }
        if is_changed {
            let replaced = configurations.replace(webhook, &PostParams::default(), &configuration).await;
            replaced.context("update the webhook's CA bundle")?;
        }
        Ok(())
    }
}

impl ResolvesServerCert for OperatorIdentity {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let now = Timestamp::now().as_second();
        let mut server_key = self.server_key.lock().expect("no panic while the lock is held");
        if let Some((key, _)) = server_key.as_ref().filter(|(_, until)| now < *until) {
            return Some(Arc::clone(key));
        }
        let generated = self.certificate().map_err(anyhow::Error::from).and_then(|pair| pair.certified());
        match generated {
            Ok(key) => {
                let key = Arc::new(key);
                *server_key = Some((Arc::clone(&key), now + OPERATOR_LIFETIME_SECONDS / 2));
                Some(key)
            }
            Err(error) => {
                tracing::error!(error = format!("{error:#}"), "issuing the operator's certificate failed");
                None
            }
        }
    }
}
