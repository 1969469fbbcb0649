//! Failures that users of other systems have reported, replayed on shards.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use coterie_cli::local::LocalCluster;
use coterie_conformance::harness::{clients, grpc, partition_leader, start, start_cluster};
use coterie_conformance::wire::primitives::put;
use coterie_conformance::wire::shards::{ShardParams, Sharding as _, fence};
use coterie_conformance::wire::{CallResult, JoinParams};
use coterie_conformance::{Grpc, Primitives as _, Wire as _, eventually, run, unique_name};
use coterie_core::config::builder::Profile;
use coterie_core::limits::SHARDS_MAX;
use coterie_proto::v1;

use crate::failover::{Protocol, both_protocols, served};

/// Longer than any test, so nothing that a test waits for comes from such a timeout.
const NEVER_MS: u64 = 600_000;
const SESSION_TIMEOUT_MS: u64 = 4_000;

both_protocols!(promises_of_a_shard_do_not_overlap_when_the_partition_changes_its_leader_during_a_move);

/// A group with shards, and a map of checkpoints with the same name.
struct ShardedGroup {
    wire: Grpc,
    name: String,
    count: u32,
}

/// An application that releases only when its test says so.
struct Pod<'a> {
    group: &'a ShardedGroup,
    wire: Grpc,
    id: u64,
}

/// A shard, and until when its owner may work on it.
type Promise = (v1::OwnedShard, Instant);

impl ShardedGroup {
    async fn create(wire: &Grpc, count: u32, release_timeout_ms: u64) -> Self {
        let name = unique_name("shards");
        let config = v1::GroupConfig { release_timeout_ms: Some(release_timeout_ms), max_members: None };
        wire.create(&name, Some(config)).await.expect("create");
        Self { wire: wire.clone(), name, count }
    }

    /// Starts a pod that gets its share without a delay.
    async fn pod(&self, wire: &Grpc) -> Pod<'_> {
        self.pod_with(wire, None, 0).await
    }

    async fn pod_with(&self, wire: &Grpc, max: Option<u32>, delay_ms: u64) -> Pod<'_> {
        let joined = wire.join(&self.name, JoinParams::lease(NEVER_MS)).await.expect("join");
        let pod = Pod { group: self, wire: wire.clone(), id: joined.member.expect("a member").id };
        pod.take(max, Some(delay_ms)).await;
        pod
    }

    /// Starts the owner of the only shard, and its successor. Also returns the owner's promise.
    ///
    /// The owner's session is short, so a busy machine may suspend or end it. It then joins again, as an SDK does.
    async fn owner_and_successor(&self, wire: &Grpc, other: &Grpc) -> (Pod<'_>, Pod<'_>, Promise) {
        let new = self.pod_with(other, Some(0), 0).await;
        let (old, promise) = eventually("the owner has a promise", || async {
            let joined = wire.join(&self.name, JoinParams::lease(NEVER_MS)).await.map_err(|it| it.to_string())?;
            let old = Pod { group: self, wire: wire.clone(), id: joined.member.expect("a member").id };
            let taken = old.try_take(None, None).await;
            match old.promise().await {
                Some(promise) => Ok((old, promise)),
                None => Err(format!("took: {taken:?}; left: {:?}", wire.leave(&self.name, old.id).await)),
            }
        })
        .await;

        new.take(None, None).await;
        let latest = old.promise().await.unwrap_or(promise);
        (old, new, latest)
    }

    async fn owners(&self) -> Vec<v1::ShardOwner> {
        served("the owners", || self.wire.shards(&self.name, None)).await.owners
    }

    /// Lets the pods release until they own all shards, in counts that differ by at most one.
    async fn balance(&self, pods: &[Pod<'_>]) {
        let even = self.count as usize / pods.len()..=(self.count as usize).div_ceil(pods.len());
        eventually("the shards are balanced", || async {
            for pod in pods {
                pod.release(&pod.releasing().await).await;
            }
            let owners = self.owners().await;
            let count = |pod: &Pod<'_>| owners.iter().filter(|it| it.member == pod.id && !it.releasing).count();
            let counts: Vec<_> = pods.iter().map(count).collect();
            let is_even = counts.iter().sum::<usize>() == owners.len() && counts.iter().all(|it| even.contains(it));
            if is_even { Ok(()) } else { Err(format!("{counts:?}")) }
        })
        .await;
    }
}

impl Pod<'_> {
    async fn take(&self, max: Option<u32>, delay_ms: Option<u64>) {
        self.try_take(max, delay_ms).await.expect("take shards");
    }

    async fn try_take(&self, max: Option<u32>, delay_ms: Option<u64>) -> CallResult<()> {
        let params = ShardParams { count: self.group.count, max, delay_ms };
        self.wire.take_shards(&self.group.name, self.id, params).await
    }

    async fn owned(&self) -> CallResult<v1::OwnedShards> {
        self.wire.self_shards(&self.group.name, self.id, 0).await
    }

    async fn releasing(&self) -> Vec<v1::OwnedShard> {
        self.owned().await.expect("the pod's shards").shards.into_iter().filter(|shard| shard.releasing).collect()
    }

    /// Waits until the pod is promised exactly `count` shards.
    async fn owns(&self, count: usize) -> Vec<v1::OwnedShard> {
        eventually(&format!("the pod owns {count} shards"), || async {
            let v1::OwnedShards { shards, valid_ms, .. } = self.owned().await.expect("the pod's shards");
            if shards.len() == count && valid_ms > 0 {
                Ok(shards)
            } else {
                Err(format!("{} for {valid_ms} ms", shards.len()))
            }
        })
        .await
    }

    async fn is_asked_for(&self, count: usize) -> Vec<v1::OwnedShard> {
        eventually(&format!("the pod is asked for {count} shards"), || async {
            let shards = self.releasing().await;
            if shards.len() == count { Ok(shards) } else { Err(shards.len().to_string()) }
        })
        .await
    }

    /// Returns the promise of the pod's first shard, counted as an SDK does.
    async fn promise(&self) -> Option<Promise> {
        let asked = Instant::now();
        let owned = self.owned().await.ok()?;
        let shard = owned.shards.first()?;
        let valid_ms = if shard.releasing { owned.valid_ms.min(shard.release_ms) } else { owned.valid_ms };
        (valid_ms > 0).then(|| (*shard, asked + Duration::from_millis(valid_ms)))
    }

    async fn release(&self, shards: &[v1::OwnedShard]) {
        if !shards.is_empty() {
            self.wire.release_shards(&self.group.name, self.id, shards).await.expect("release");
        }
    }

    async fn leave(&self) {
        self.wire.leave(&self.group.name, self.id).await.expect("leave");
    }

    async fn checkpoint(&self, shard: &v1::OwnedShard, value: &str) -> CallResult<v1::PutResponse> {
        let name = &self.group.name;
        self.wire.put(v1::PutRequest { fence: fence(name, shard), ..put(name, &shard.shard.to_string(), value) }).await
    }
}

/// Starts a client sidecar, and returns its index.
async fn add_client(cluster: &LocalCluster, name: &str, timeout_ms: u64) -> usize {
    let added =
        cluster.add(name, name, move |_, builder| builder.profile(Profile::Client).session_timeout_ms(timeout_ms));
    let index = added.expect("add a client");
    start(cluster, [index]).await;
    index
}

#[test]
fn no_shard_is_without_an_owner_while_a_member_has_room() {
    run(async {
        let [a, b, c] = clients::<Grpc>().await;
        let group = ShardedGroup::create(&a, 10, NEVER_MS).await;
        let unowned = async || group.owners().await.iter().filter(|owner| owner.member == 0).count();

        let small = group.pod_with(&b, Some(4), NEVER_MS).await;
        assert_eq!(unowned().await, 6);
        let large = group.pod_with(&c, None, NEVER_MS).await;
        assert_eq!(unowned().await, 0, "free shards wait for no delay");

        large.leave().await;
        assert_eq!(unowned().await, 6);
        small.take(None, None).await;
        small.owns(10).await;
    });
}

#[test]
fn the_first_pod_does_not_keep_all_shards_and_counts_differ_by_at_most_one() {
    const DELAY_MS: u64 = 300;
    run(async {
        let wires = clients::<Grpc>().await;
        let group = ShardedGroup::create(&wires[0], 512, NEVER_MS).await;
        let mut pods = Vec::new();
        for wire in wires.iter().cycle().take(7) {
            pods.push(group.pod_with(wire, None, DELAY_MS).await);
        }
        group.balance(&pods).await;

        pods.remove(3).leave().await;
        group.balance(&pods).await;
    });
}

async fn promises_of_a_shard_do_not_overlap_when_the_partition_changes_its_leader_during_a_move(protocol: Protocol) {
    let cluster = protocol.start_cluster().await;
    let one = grpc(&cluster, add_client(&cluster, "one", SESSION_TIMEOUT_MS).await);
    let other = grpc(&cluster, add_client(&cluster, "other", 30_000).await);
    let group = ShardedGroup::create(&other, 1, 0).await;
    let leader = partition_leader(&cluster, "group", &group.name, None).await;
    let (old, new, (before, promised)) = group.owner_and_successor(&one, &other).await;

    // The promise also holds if the owner has just lost its session.
    if let Err(failure) = old.try_take(Some(0), None).await {
        assert_eq!(failure.code, "member_unknown", "{failure}");
    }
    cluster.kill(leader).expect("kill");
    let after = new.owns(1).await[0];
    assert!(Instant::now() >= promised, "the shard was granted during the old promise");
    assert_eq!(old.promise().await, None);
    assert!(after.token > before.token);
}

#[test]
fn the_promise_to_a_cut_off_owner_ends_before_its_shard_moves_and_is_not_renewed() {
    run(async {
        let cluster = start_cluster().await;
        let client = add_client(&cluster, "one", SESSION_TIMEOUT_MS).await;
        let other = grpc(&cluster, add_client(&cluster, "other", 30_000).await);
        let group = ShardedGroup::create(&other, 1, NEVER_MS).await;
        let (old, new, (before, promised)) = group.owner_and_successor(&grpc(&cluster, client), &other).await;

        cluster.pause(client).expect("pause");
        let after = new.owns(1).await[0];
        assert!(Instant::now() >= promised, "the shard was granted during the old promise");
        new.checkpoint(&after, "new").await.expect("the new owner writes");

        // The old owner's sidecar can hear from nobody that the shard has moved.
        (0..3).try_for_each(|member| cluster.pause(member)).expect("pause");
        cluster.resume(client).expect("resume");
        assert_eq!(old.promise().await, None);

        (0..3).try_for_each(|member| cluster.resume(member)).expect("resume");
        eventually("the old owner's write is fenced", || async {
            let failure = old.checkpoint(&before, "late").await.expect_err("a stale write");
            if failure.code == "stale_term" { Ok(()) } else { Err(failure.to_string()) }
        })
        .await;
    });
}

#[test]
fn an_owner_writes_its_last_checkpoint_before_a_rebalance_an_eviction_or_a_drain_moves_its_shard() {
    run(async {
        let cluster = start_cluster().await;
        let client = add_client(&cluster, "one", 30_000).await;
        let (one, other) = (grpc(&cluster, client), grpc(&cluster, add_client(&cluster, "other", 30_000).await));

        for (cause, moved) in [("rebalance", 1), ("eviction", 2), ("drain", 2)] {
            let group = ShardedGroup::create(&other, 2, NEVER_MS).await;
            // It joins first, so that the old owner does not lead.
            let new = group.pod_with(&other, Some(0), NEVER_MS).await;
            let old = group.pod_with(&one, None, NEVER_MS).await;
            new.take(None, None).await;
            old.owns(2).await;

            let move_away = async {
                match cause {
                    "rebalance" => new.take(None, Some(0)).await,
                    "eviction" => drop(other.evict(&group.name, old.id, "test").await.expect("evict")),
                    _ => assert!(cluster.stop(client).await.expect("stop").is_some_and(|status| status.success())),
                }
            };
            let hand_over = async {
                let asked = old.is_asked_for(moved).await;
                old.checkpoint(&asked[0], "last").await.expect("the last write");
                assert!(group.owners().await.iter().all(|owner| owner.member == old.id), "{cause}");
                old.release(&asked).await;
            };
            tokio::join!(move_away, hand_over);

            let key = new.owns(moved).await[0].shard.to_string();
            assert_eq!(other.text(&group.name, &key).await.expect("get").as_deref(), Some("last"), "{cause}");
            // Otherwise the drain would wait for the shard that a rebalance leaves with the old owner.
            other.delete(&group.name).await.expect("delete the group");
        }
    });
}

#[test]
fn a_rollout_of_ten_pods_moves_a_shard_at_most_1_3_times() {
    const PODS: usize = 10;
    const SHARDS: u32 = 1_000;
    run(async {
        let wires = clients::<Grpc>().await;
        for starts_first in [true, false] {
            let group = ShardedGroup::create(&wires[0], SHARDS, NEVER_MS).await;
            let mut pods = Vec::new();
            for wire in wires.iter().cycle().take(PODS) {
                pods.push(group.pod(wire).await);
            }
            group.balance(&pods).await;
            let grant = |owner: &v1::ShardOwner| (owner.shard, owner.token);
            let first: Vec<_> = group.owners().await.iter().map(grant).collect();
            let mut watch = group.wire.watch_shards(&group.name, 0).await.expect("watch");

            pods[0].take(None, Some(NEVER_MS)).await;
            for wire in wires.iter().cycle().take(PODS) {
                if starts_first {
                    pods.push(group.pod_with(wire, None, NEVER_MS).await);
                }
                let old = pods.remove(0);
                old.take(Some(0), None).await;
                old.release(&old.releasing().await).await;
                old.leave().await;
                if !starts_first {
                    pods.push(group.pod_with(wire, None, NEVER_MS).await);
                }
            }
            pods[0].take(None, Some(0)).await;
            group.balance(&pods).await;

            let last: BTreeSet<_> = group.owners().await.iter().map(grant).collect();
            let mut moves = BTreeSet::new();
            while !moves.is_superset(&last) {
                if let v1::shards_event::Kind::Shards(shards) = watch.next().await.expect("an event") {
                    moves.extend(shards.owners.iter().map(grant).filter(|grant| *grant > first[grant.0 as usize]));
                }
            }
            println!("new pod starts first: {starts_first}; {} moves of {SHARDS} shards", moves.len());
            assert!(moves.len() <= SHARDS as usize * 13 / 10);
        }
    });
}

#[test]
fn the_departure_of_an_owner_completes_its_moves_at_once() {
    run(async {
        let [a, b, c] = clients::<Grpc>().await;
        let group = ShardedGroup::create(&a, 8, NEVER_MS).await;
        let stream = b.join_stream(&group.name, JoinParams::default()).await.expect("join");
        let old = Pod { group: &group, wire: b, id: stream.id() };
        old.take(None, None).await;
        let new = group.pod(&c).await;
        old.is_asked_for(4).await;

        drop(stream);
        a.watch(&group.name, "").await.expect("watch").left_or_absent(old.id).await;
        assert!(group.owners().await.iter().all(|owner| owner.member == new.id && !owner.releasing));
    });
}

#[test]
fn after_a_release_has_timed_out_a_late_write_is_fenced_and_a_late_release_frees_nothing() {
    run(async {
        let [a, b, c] = clients::<Grpc>().await;
        let group = ShardedGroup::create(&a, 1, 100).await;
        let (old, new, (shard, promised)) = group.owner_and_successor(&b, &c).await;
        let first = [shard];

        old.take(Some(0), None).await;
        let second = new.owns(1).await;
        assert!(Instant::now() >= promised, "the timeout has cut the promise short");
        new.checkpoint(&second[0], "new").await.expect("the new owner writes");
        assert_eq!(old.checkpoint(&first[0], "late").await.expect_err("a stale write").code, "stale_term");
        old.release(&first).await;
        assert_eq!(group.owners().await[0].token, second[0].token);

        // Nor does the old token free the shard once it is back.
        old.take(None, None).await;
        new.leave().await;
        let third = old.owns(1).await;
        old.release(&first).await;
        new.release(&second).await;
        assert_eq!(group.owners().await[0].token, third[0].token);
    });
}

#[test]
fn all_moves_of_a_rebalance_run_side_by_side() {
    const HALF: usize = SHARDS_MAX as usize / 2;
    run(async {
        let [a, b, c] = clients::<Grpc>().await;
        let group = ShardedGroup::create(&a, SHARDS_MAX, NEVER_MS).await;
        let (old, new) = (group.pod(&b).await, group.pod(&c).await);

        let asked = old.is_asked_for(HALF).await;
        futures_util::future::join_all(asked.chunks(32).rev().map(|shards| old.release(shards))).await;
        new.owns(HALF).await;
    });
}

#[test]
fn s179_a_frozen_application_loses_its_shards_although_its_stream_stays_open() {
    const TIMEOUT_MS: u64 = 7_000;
    run(async {
        let cluster = start_cluster().await;
        let client = add_client(&cluster, "one", TIMEOUT_MS).await;
        let wire = grpc(&cluster, client);
        let group = ShardedGroup::create(&wire, 4, NEVER_MS).await;
        let join = async |max| {
            let params = JoinParams::taking(ShardParams { count: 4, max: Some(max), delay_ms: Some(NEVER_MS) });
            let stream = wire.join_stream(&group.name, params).await.expect("join");
            (Pod { group: &group, wire: wire.clone(), id: stream.id() }, stream)
        };

        let leased = group.pod_with(&wire, Some(1), NEVER_MS).await;
        leased.owns(1).await;
        let (never_asking, _stream) = join(1).await;
        let (frozen, _stream) = join(2).await;
        let (healthy, _stream) = join(4).await;
        healthy.owns(0).await;
        let asked = Instant::now();
        frozen.owns(2).await;

        // The sidecar pushes each extension, until the membership ends.
        let mut pushes = wire.watch_shards(&group.name, frozen.id).await.expect("watch");
        while pushes.next().await.is_some() {
            healthy.owned().await.expect("a member that asks stays");
        }
        assert!(asked.elapsed() >= Duration::from_millis(3 * TIMEOUT_MS));

        healthy.owns(2).await;
        leased.owns(1).await;
        never_asking.owns(1).await;
        assert_eq!(cluster.logs(client).matches("application stopped asking for its shards").count(), 1);
    });
}

#[test]
fn a_hung_owner_delays_only_its_own_shards() {
    run(async {
        let [a, b, c] = clients::<Grpc>().await;
        let group = ShardedGroup::create(&a, 12, NEVER_MS).await;
        let pods = [group.pod(&b).await, group.pod(&b).await];
        group.balance(&pods).await;
        let ([hung, healthy], new) = (&pods, group.pod(&c).await);

        let stuck = hung.is_asked_for(2).await;
        healthy.release(&healthy.is_asked_for(2).await).await;
        new.owns(2).await;

        healthy.take(Some(0), None).await;
        healthy.release(&healthy.is_asked_for(4).await).await;
        let owners = group.owners().await;
        assert!(owners.iter().all(|owner| [hung.id, new.id].contains(&owner.member)));
        assert!(owners.iter().filter(|owner| owner.releasing).map(|it| it.shard).eq(stuck.iter().map(|it| it.shard)));
    });
}
