//! Stores what a hello says about restarted peers before the hello is accepted, so that a rollback is noticed after a restart
//! too. The flushes run on their own thread. On the runtime's, a slow disk would stop all heartbeats whenever a peer restarts.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use coterie_core::{ErrorCode, Rejection};
use coterie_env::thread::run_on_thread;
use coterie_proto::peer;

use super::PeerMonitor;
use crate::base::identity::PeerRecords;

/// The writes for one hello. A second is needed only if a recovery has changed the records meanwhile.
const WRITES_MAX: usize = 3;

/// The records to add, and the stored ones against which they were judged.
pub(super) struct NewRecords {
    pub(super) before: PeerRecords,
    pub(super) seen: PeerRecords,
}

impl PeerMonitor {
    /// Accepts or refuses a hello.
    pub(super) async fn check_hello(
        &self,
        hello: &peer::HelloRequest,
        open: Option<Arc<AtomicBool>>,
    ) -> Result<(), Rejection> {
        let failed =
            |cause: String| Rejection::new(ErrorCode::Internal, format!("record the identity of a peer: {cause}"));
        for _ in 0..WRITES_MAX {
            if self.judge_hello(hello, open.clone())?.is_none() {
                return Ok(());
            }

            // Another hello may store the same records first.
            let recording = self.0.recording.clone().lock_owned().await;
            let Some(NewRecords { before, seen }) = self.judge_hello(hello, open.clone())? else { return Ok(()) };

            let store = self.0.identity_store.clone();
            let write = async move {
                let _recording = recording;
                store.update_peers(&|records| {
                    if *records == before {
                        records.extend(seen.clone());
                    }
                })
            };
            let written = match self.0.own.voter {
                true => run_on_thread(&self.0.env, "identity-write", write).await.flatten(),
                false => write.await,
            };
            written.map_err(|error| failed(error.to_string()))?;
        }
        Err(failed("the records keep changing".to_owned()))
    }
}
