//! Asks the operator which claim a pod has mounted. Kubernetes tells a pod nothing about that.
//!
//! | compared with the recorded pod, this one | the sidecar |
//! |---|---|
//! | is the same | does not ask: a pod keeps its claim |
//! | has the same ServiceAccount | asks briefly, because pods must start while no operator runs |
//! | has another, as in another or a re-created namespace | does not start without an answer |

use std::io;
use std::path::Path;
use std::time::Duration;

use base64::Engine as _;
use coterie_proto::issuer::IssueResponse;
use coterie_store::data_dir::{Pod, Volume};
use serde_json::Value;
use tokio::time::{sleep, timeout};

use super::IssuedCertificate;
use crate::base::limits;

impl IssuedCertificate {
    /// Returns the volume of this pod, by the table above.
    pub(crate) async fn identify_volume(&self, recorded: &Volume) -> io::Result<Volume> {
        let pod = self.pod();
        if !pod.uid.is_empty() && pod == recorded.pod {
            return Ok(recorded.clone());
        }
        let is_elsewhere = !recorded.id.is_empty() && pod.account_uid != recorded.pod.account_uid;
        let wait_ms = if is_elsewhere { limits::CERTIFICATE_WAIT_MS } else { limits::VOLUME_WAIT_MS };
        let mut why = "the operator does not answer".to_owned();
        let ask = async {
            loop {
                match self.request().await {
                    Ok((_, response)) => return response,
                    Err(failure) if is_elsewhere && failure != why => {
                        tracing::warn!(why = failure, "volume may be a copy, waiting for the operator");
                        why = failure;
                    }
                    Err(failure) => why = failure,
                }
                sleep(Duration::from_millis(limits::CERTIFICATE_RETRY_MS_MIN)).await;
            }
        };
        match timeout(Duration::from_millis(wait_ms), ask).await {
            Ok(response) => Ok(self.volume_in(&response)),
            Err(_) if is_elsewhere => Err(io::Error::other(why)),
            Err(_) => {
                tracing::warn!(why, "volume not identified, assuming that it is no copy");
                Ok(recorded.clone())
            }
        }
    }

    /// Returns what the operator has said about the volume since the last call.
    pub(crate) fn take_volume(&self) -> Option<Volume> {
        self.volume.lock().expect("no panic while the lock is held").take()
    }

    pub(super) fn volume_in(&self, response: &IssueResponse) -> Volume {
        Volume { id: response.volume_id.clone(), min_timeline: response.min_timeline, pod: self.pod() }
    }

    fn pod(&self) -> Pod {
        self.env.disk.read(Path::new(&self.issuer.token)).ok().and_then(|token| pod_of(&token)).unwrap_or_default()
    }
}

/// Reads the pod from the claims of its own ServiceAccount token, a JWT.
fn pod_of(token: &[u8]) -> Option<Pod> {
    let claims =
        base64::engine::general_purpose::URL_SAFE_NO_PAD.decode(token.split(|byte| *byte == b'.').nth(1)?).ok()?;
    let claims: Value = serde_json::from_slice(&claims).ok()?;
    let uid = |object: &str| claims["kubernetes.io"][object]["uid"].as_str().map(str::to_owned);
    Some(Pod { uid: uid("pod")?, account_uid: uid("serviceaccount")? })
}
