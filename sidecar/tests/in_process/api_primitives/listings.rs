//! Listings of groups, maps, locks and queues.

use coterie_core::registry::PartitionGroupRecord;
use coterie_proto::v1::tasks_client::TasksClient;

use super::*;

/// Follows the cursor, and returns `partition-group/name` of all items.
async fn list(sidecar: &Sidecar, kind: &str, limit: usize) -> Vec<String> {
    let (mut names, mut after) = (Vec::new(), String::new());
    loop {
        let page = succeed(sidecar, "GET", &format!("/v1/{kind}?prefix=n&limit={limit}&after={after}")).await;
        let items = page[kind].as_array().unwrap();
        assert!((1..=limit).contains(&items.len()), "{page}");
        names.extend(items.iter().map(|item| format!("{}/{}", item["partition_group"], item["name"]).replace('"', "")));
        if page["more"] == false {
            return names;
        }
        after = page["next_after"].as_str().unwrap().to_owned();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pages_have_every_name_once_across_partitions_and_partition_groups() {
    let sidecar = start().await;
    let first = sidecar
        .node
        .router()
        .cluster_view()
        .view()
        .unwrap()
        .registry
        .partition_groups
        .values()
        .next()
        .cloned()
        .unwrap();
    let second =
        PartitionGroupRecord { name: "z".into(), partitions: vec![first.partitions[0].clone(); 3], ..first.clone() };
    change_registry(&sidecar, RegistryOp::CreatePartitionGroup(second)).await;
    let mut operations = Operations::open(&sidecar).await;
    let mut expected = Vec::new();
    for group in [first.name.as_str(), "z"] {
        for name in ["a", "n", "n-1", "n2", "n3", "x"] {
            let query = format!("?partition-group={group}");
            let entry = if name == "n2" { "" } else { "/entries/k" };
            succeed(&sidecar, "PUT", &format!("/v1/groups/{name}{query}")).await;
            succeed(&sidecar, "PUT", &format!("/v1/maps/{name}{entry}{query}")).await;
            succeed(&sidecar, "POST", &format!("/v1/groups/{name}/queues/{name}/tasks{query}&detached=true")).await;
            let lock = v1::AcquireRequest { partition_group: group.into(), ..acquire(name, 0, 600_000) };
            assert!(matches!(operations.call(1, Request::Acquire(lock)).await, Response::Acquire(_)));
            expected.extend(name.starts_with('n').then(|| format!("{group}/{name}")));
        }
    }
    for kind in ["groups", "maps", "locks", "queues"] {
        for limit in [1, 3, 4, 100] {
            assert_eq!(list(&sidecar, kind, limit).await, expected, "{kind} by {limit}");
        }
    }
    assert!(rejection(&sidecar, "GET", "/v1/maps?after=n").await.starts_with("after: "));

    let request =
        v1::ListMapsRequest { partition_group: "z".into(), prefix: String::new(), after: "n".into(), limit: 2 };
    let page = maps(&sidecar).await.list_maps(request).await.unwrap().into_inner();
    assert_eq!(page.maps.iter().map(|map| (&*map.name, map.entries)).collect::<Vec<_>>(), [("n-1", 1), ("n2", 0)]);
    let request = v1::ListQueuesRequest { group: "x".into(), ..Default::default() };
    let page = TasksClient::new(sidecar.channel().await).list_queues(request).await.unwrap().into_inner();
    assert_eq!(page.queues.iter().map(|queue| (&*queue.name, queue.ready)).collect::<Vec<_>>(), [("x", 1); 2]);
    let page = operations.call(1, Request::ListLocks(Default::default())).await;
    assert!(matches!(page, Response::ListLocks(page) if page.locks.len() == 12 && page.locks[0].sidecar == "one"));
}
