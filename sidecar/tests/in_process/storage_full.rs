//! A cluster of one whose volume fills up, over gRPC and HTTP.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use coterie_env::mem::MemDisk;
use coterie_env::{Disk as _, Env};
use coterie_proto::v1;
use coterie_proto::v1::cluster_info_client::ClusterInfoClient;
use coterie_proto::v1::groups_client::GroupsClient;
use coterie_sidecar::base::state::SidecarState;
use coterie_sidecar::node::Node;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tonic::transport::Channel;

/// Starts a cluster of one on this disk and waits until it serves. Returns the node and its API port.
async fn start(disk: &MemDisk) -> (Node, u16) {
    let (node, port) = begin(disk).await;
    node.sidecar().state().wait_for(|state| *state == SidecarState::Running).await.unwrap();
    while node.ready().is_err() {
        tokio::task::yield_now().await;
    }
    (node, port)
}

async fn begin(disk: &MemDisk) -> (Node, u16) {
    let env = Env { disk: Arc::new(disk.clone()), ..coterie_env::real() };
    crate::common::begin(env, PathBuf::from("/data")).await
}

/// Returns the size of all files except the log's preallocated segment, which a start deletes.
fn used_bytes(disk: &MemDisk) -> u64 {
    let folders = ["/data", "/data/wal", "/data/snap"];
    let files = folders.iter().flat_map(|folder| disk.list(folder.as_ref()).unwrap_or_default());
    let kept = files.filter(|path| path.extension().is_none_or(|extension| extension != "tmp"));
    kept.map(|path| disk.read(&path).map_or(0, |bytes| bytes.len() as u64)).sum()
}

/// Sends an HTTP request and returns the status and body.
async fn http(port: u16, method: &str, group: &str) -> (u16, serde_json::Value) {
    let mut stream = tokio::net::TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    let request = format!(
        "{method} /v1/groups/{group} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Type: application/json\r\n\
         Content-Length: 2\r\n\r\n{{}}"
    );
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    let status = head.split_whitespace().nth(1).unwrap().parse().unwrap();
    (status, serde_json::from_str(body).unwrap())
}

fn create(group: &str) -> v1::CreateGroupRequest {
    v1::CreateGroupRequest { group: group.to_owned(), ..v1::CreateGroupRequest::default() }
}

/// Returns the read-only reason of each partition in the member's status.
fn read_only(node: &Node) -> Vec<String> {
    let groups = node.status().partition_groups;
    groups.into_iter().flat_map(|group| group.partitions).map(|partition| partition.read_only).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn d12_a_full_volume_refuses_writes_with_a_code_answers_reads_and_recovers_by_itself() {
    let disk = MemDisk::new();
    let (node, port) = start(&disk).await;
    let channel = Channel::from_shared(format!("http://127.0.0.1:{port}")).unwrap().connect().await.unwrap();
    let mut grpc = GroupsClient::new(channel);
    grpc.create(create("before")).await.unwrap();
    assert!(read_only(&node).iter().all(String::is_empty));
    // The 16 MiB left in the log's current segment do not count as free space.
    for free_bytes in [(32 << 20) - 1, 0] {
        disk.set_free_bytes(free_bytes);
        // Free space is measured twice a second.
        let expected = format!("{free_bytes} bytes left");
        while !http(port, "PUT", "before").await.1["detail"].as_str().is_some_and(|detail| detail.contains(&expected)) {
        }
        let status = grpc.create(create("over-grpc")).await.unwrap_err();
        assert_eq!(status.code(), tonic::Code::ResourceExhausted);
        assert_eq!(status.metadata().get("coterie-code").unwrap(), "storage_full");
        assert_eq!(status.metadata().get("coterie-retry").unwrap(), "later");
        assert!(status.message().starts_with("one, which leads "), "{}", status.message());
        let (status, problem) = http(port, "PUT", "over-http").await;
        assert_eq!((status, problem["code"].as_str()), (507, Some("storage_full")), "{problem}");
        assert!(problem["detail"].as_str().unwrap().contains(&expected), "{problem}");

        let get = v1::GetGroupRequest { group: "before".to_owned(), ..v1::GetGroupRequest::default() };
        assert_eq!(grpc.get(get).await.unwrap().into_inner().consistency(), v1::Consistency::Linearizable);
        let (status, group) = http(port, "GET", "before").await;
        assert_eq!((status, group["consistency"].as_str()), (200, Some("linearizable")));
        assert_eq!((node.live(), node.ready()), (Ok(()), Ok(())));
        assert!(read_only(&node).iter().all(|reason| reason.contains(&expected)), "{:?}", read_only(&node));
    }
    assert_eq!(http(port, "DELETE", "before?confirm=before").await.0, 200);
    disk.set_free_bytes(u64::MAX);
    while grpc.create(create("over-grpc")).await.is_err() {}
    assert!(read_only(&node).iter().all(String::is_empty));
    assert_eq!(http(port, "PUT", "over-http").await.0, 200);
    tokio::time::timeout(Duration::from_secs(30), node.stop()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_status_of_a_client_sidecar_says_why_the_leaders_reject_writes() {
    let disk = MemDisk::new();
    let (node, _) = start(&disk).await;
    let (_client, port) = crate::common::begin_client(coterie_env::real(), "pod", &node, 5_000).await;
    let mut info = ClusterInfoClient::connect(format!("http://127.0.0.1:{port}")).await.unwrap();

    disk.set_free_bytes(0);
    let is_reported = async {
        loop {
            let groups = info.status(v1::StatusRequest {}).await.unwrap().into_inner().partition_groups;
            let reasons = Vec::from_iter(groups.into_iter().flat_map(|it| it.partitions).map(|it| it.read_only));
            if reasons.len() == 4 && reasons.iter().all(|reason| reason.contains("0 bytes left")) {
                break;
            }
        }
    };
    tokio::time::timeout(Duration::from_secs(30), is_reported).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restart_on_a_full_volume_serves_reads_and_rejects_writes() {
    let disk = MemDisk::new();
    let (node, port) = start(&disk).await;
    assert_eq!(http(port, "PUT", "before").await.0, 200);
    tokio::time::timeout(Duration::from_secs(30), node.stop()).await.unwrap();
    // Release the data directory's lock, as a process exit does.
    disk.crash();
    for left_bytes in [10 << 20, 0] {
        disk.set_capacity(used_bytes(&disk) + left_bytes);
        let (node, port) = tokio::time::timeout(Duration::from_secs(30), start(&disk)).await.expect("it serves");
        let (status, group) = http(port, "GET", "before").await;
        assert_eq!((status, group["consistency"].as_str()), (200, Some("linearizable")), "{group}");
        let (status, problem) = http(port, "PUT", "over-http").await;
        assert_eq!((status, problem["code"].as_str()), (507, Some("storage_full")), "{problem}");
        assert_eq!((node.live(), node.ready()), (Ok(()), Ok(())));
        tokio::time::timeout(Duration::from_secs(30), node.stop()).await.unwrap();
        disk.crash();
    }
    disk.set_capacity(u64::MAX);
    let (node, port) = start(&disk).await;
    assert_eq!(http(port, "PUT", "over-http").await.0, 200);
    tokio::time::timeout(Duration::from_secs(30), node.stop()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_cannot_register_reports_the_management_groups_reason() {
    let disk = MemDisk::new();
    let (node, _) = start(&disk).await;
    tokio::time::timeout(Duration::from_secs(30), node.stop()).await.unwrap();
    disk.crash();
    // Fill the current segment until not even a registration fits.
    let env = Env { disk: Arc::new(disk.clone()), ..coterie_env::real() };
    let log = coterie_store::Log::open(&env, "/data".as_ref(), coterie_store::log::Options::default()).unwrap();
    let (flushed, is_flushed) = tokio::sync::oneshot::channel();
    let filler = vec![(1, vec![0; 13 << 20].into())];
    log.partition("filler").append(filler, Box::new(move |result| drop(flushed.send(result))));
    is_flushed.await.unwrap().unwrap();
    log.forget_partition("filler").await.unwrap();
    log.close().await;
    disk.crash();
    disk.set_capacity(used_bytes(&disk));

    let (node, _) = begin(&disk).await;
    let mut states = node.sidecar().state();
    let expected = |state: &SidecarState| {
        state.label() == "waiting_for_management_group" && state.reason().contains("0 bytes left")
    };
    tokio::time::timeout(Duration::from_secs(30), states.wait_for(expected)).await.unwrap().unwrap();
    disk.set_capacity(u64::MAX);
    let runs = states.wait_for(|state| *state == SidecarState::Running);
    tokio::time::timeout(Duration::from_secs(30), runs).await.unwrap().unwrap();
    tokio::time::timeout(Duration::from_secs(30), node.stop()).await.unwrap();
}
