//! A member whose data directory has lost files, and whose identity records no segments, as an older release leaves it.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use coterie_env::Env;
use coterie_env::mem::MemDisk;
use coterie_sidecar::base::state::SidecarState;
use coterie_store::{DataDir, Log, log};

const DATA: &str = "/data";

/// Creates the data directory of a cluster member, with ten entries in two segments.
async fn used_directory(purged: Option<u64>) -> Env {
    let env = Env { disk: Arc::new(MemDisk::new()), ..coterie_env::real() };
    let directory = DataDir::open(&env, Path::new(DATA), "default", "one").unwrap();
    let log = Log::open(&env, Path::new(DATA), log::Options { segment_bytes: 4096, ..Default::default() }).unwrap();
    directory.update(|identity| identity.cluster_id = Some(7)).unwrap();
    for index in 0..10 {
        let (flushed, result) = tokio::sync::oneshot::channel();
        log.partition("a").append(vec![(index, "entry".into())], Box::new(move |result| drop(flushed.send(result))));
        result.await.unwrap().unwrap();
    }
    if let Some(index) = purged {
        log.partition("a").purge(index, "id".into()).await.unwrap();
    }
    log.close().await;
    env
}

async fn assert_refused(env: Env, cause: &str) {
    let (node, _) = crate::common::begin(env, DATA.into()).await;
    let mut states = node.sidecar().state();
    let refused = states.wait_for(|state| matches!(state, SidecarState::Refused(_)));
    let state = tokio::time::timeout(Duration::from_secs(30), refused).await.unwrap().unwrap().clone();
    let reason = state.reason();
    assert!(reason.contains(cause) && reason.contains("empty the whole directory"), "{reason}");
    assert!(node.ready().is_err());
}

#[tokio::test]
async fn a_data_directory_without_segments_is_refused() {
    let env = used_directory(None).await;
    env.disk.remove_dir_all(&Path::new(DATA).join("wal")).unwrap();
    assert_refused(env, "all segments in wal/ are missing").await;
}

#[tokio::test]
async fn a_data_directory_without_its_first_segment_is_refused() {
    let env = used_directory(None).await;
    env.disk.remove(&Path::new(DATA).join("wal/0000000000000001.seg")).unwrap();
    assert_refused(env, "partition a lacks the entries 0 to 6").await;
}

#[tokio::test]
async fn a_data_directory_without_the_snapshot_of_purged_entries_is_refused() {
    assert_refused(used_directory(Some(8)).await, "the snapshot of partition a is missing").await;
}
