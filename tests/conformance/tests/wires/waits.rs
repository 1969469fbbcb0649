//! The waits of rate limiters, latches and barriers.

use std::pin::pin;
use std::time::{Duration, Instant};

use coterie_conformance::harness::clients;
use coterie_conformance::wire::JoinParams;
use coterie_conformance::wire::primitives::{add, delete, put};
use coterie_conformance::{Wire, all_wires, eventually, unique_name};
use coterie_proto::v1;
use futures_util::future::join_all;

const HOUR_MS: u64 = 3_600_000;
/// The `wait_ms` of a wait that must not succeed.
const BRIEFLY_MS: u64 = 200;

fn take(map: &str, permits: u64, limit: u64, period_ms: u64) -> v1::TakePermitsRequest {
    v1::TakePermitsRequest { map: map.to_owned(), key: "k".to_owned(), permits, limit, period_ms, ..Default::default() }
}

fn at_least(map: &str, min: i64) -> v1::WaitForNumberRequest {
    v1::WaitForNumberRequest { map: map.to_owned(), key: "k".to_owned(), min: Some(min), ..Default::default() }
}

fn barrier(group: &str, members: u32, member: u64) -> v1::WaitForMembersRequest {
    v1::WaitForMembersRequest { group: group.to_owned(), members, member, ..Default::default() }
}

async fn join<W: Wire>(wire: &W, group: &str) -> u64 {
    wire.join(group, JoinParams::lease(60_000)).await.expect("join").member.expect("a member").id
}

/// Runs a wait until a brief one has timed out beside it, and fails if it ends.
async fn assert_waits<T: std::fmt::Debug>(waiting: impl Future<Output = T>, brief: impl Future<Output = String>) {
    tokio::select! {
        ended = waiting => panic!("the wait ended: {ended:?}"),
        code = brief => assert_eq!(code, "deadline_exceeded"),
    }
}

all_wires! {
    async fn the_waiters_of_all_sidecars_share_the_windows_of_a_rate_limiter<W: Wire>() {
        let (wires, map) = (clients::<W>().await, unique_name("limits"));
        let (limit, period_ms, windows) = (10, 100, 6);
        let started = Instant::now();
        let waiters = wires.iter().cycle().take(60).map(|wire| wire.take_permits(take(&map, 0, limit, period_ms)));
        join_all(waiters).await.into_iter().for_each(|taken| taken.expect("take"));
        assert!(started.elapsed() >= Duration::from_millis((windows - 1) * period_ms));
    }

    async fn nobody_overtakes_a_waiter_for_permits_until_it_is_cancelled<W: Wire>() {
        let ([a, b, c], map) = (clients::<W>().await, unique_name("limits"));
        let one = v1::TakePermitsRequest { wait_ms: BRIEFLY_MS, ..take(&map, 1, 2, HOUR_MS) };
        a.take_permits(take(&map, 1, 2, HOUR_MS)).await.expect("take");

        let overtaking = eventually("the first waiter is in the queue", || async {
            let Err(failure) = b.take_permits(one.clone()).await else {
                b.add(add(&map, "k", -1)).await.expect("give the permit back");
                return Err("it overtook".to_owned());
            };
            Ok(failure.code)
        });
        let patient = a.with_deadline(Duration::from_secs(60));
        assert_waits(patient.take_permits(take(&map, 2, 2, HOUR_MS)), overtaking).await;

        c.put(put(&map, "k", "1")).await.expect("put");
        c.take_permits(take(&map, 1, 2, HOUR_MS)).await.expect("the cancelled waiter has left");
        let (taken, deleted) = tokio::join!(c.take_permits(take(&map, 2, 2, HOUR_MS)), a.remove(delete(&map, "k")));
        assert!(taken.is_ok() && deleted.is_ok(), "deleting the entry opens a window: {taken:?}");
    }

    async fn the_shortest_wait_gets_free_permits_and_ends_at_a_full_window<W: Wire>() {
        let (wires, map) = (clients::<W>().await, unique_name("limits"));
        let shortest = v1::TakePermitsRequest { wait_ms: 1, ..take(&map, 1, 3, HOUR_MS) };
        for wire in &wires {
            wire.take_permits(shortest.clone()).await.expect("a permit is free");
        }
        for wire in &wires {
            assert_eq!(wire.take_permits(shortest.clone()).await.expect_err("none is left").code, "deadline_exceeded");
        }
    }

    async fn a_waiter_with_a_stale_fence_gets_no_permits<W: Wire>() {
        let (wires, map) = (clients::<W>().await, unique_name("limits"));
        let fenced = |token| {
            let fence = v1::Fence { lock: map.clone(), token, ..v1::Fence::default() };
            v1::TakePermitsRequest { fence: Some(fence), ..take(&map, 1, 4, HOUR_MS) }
        };
        for wire in &wires {
            wire.take_permits(fenced(2)).await.expect("take");
            assert_eq!(wire.take_permits(fenced(1)).await.expect_err("a former holder").code, "stale_term");
        }
        assert_eq!(wires[0].wait_for_number(at_least(&map, 0)).await.expect("the count"), 3);
    }

    async fn a_wait_with_a_mistake_is_rejected_by_name<W: Wire>() {
        let ([a, ..], map) = (clients::<W>().await, unique_name("limits"));
        for (request, field) in [(take(&map, 1, 0, 100), "limit"), (take(&map, 3, 2, 100), "permits"), (take(&map, 1, 2, 0), "period_ms")] {
            a.take_permits(request).await.expect_err(field).assert_rejects("invalid_argument", field, &[]);
        }
        let unbounded = v1::WaitForNumberRequest { min: None, ..at_least(&map, 0) };
        a.wait_for_number(unbounded).await.expect_err("no bound").assert_rejects("invalid_argument", "min", &["max"]);
        a.wait_for_members(barrier("g", 0, 0)).await.expect_err("no size").assert_rejects("invalid_argument", "members", &[]);

        a.put(put(&map, "k", "many")).await.expect("put");
        a.take_permits(take(&map, 1, 2, 100)).await.expect_err("text").assert_rejects("invalid_argument", "key", &["number"]);
        a.wait_for_number(at_least(&map, 1)).await.expect_err("text").assert_rejects("invalid_argument", "key", &["number"]);
    }

    async fn a_wait_for_a_number_ends_with_the_first_one_within_its_bounds<W: Wire>() {
        let ([a, b, _], map) = (clients::<W>().await, unique_name("latch"));
        let mut waiting = pin!(a.wait_for_number(at_least(&map, 2)));
        b.add(add(&map, "k", 1)).await.expect("add");
        b.add(add(&map, "k2", 9)).await.expect("add");
        let brief = a.wait_for_number(v1::WaitForNumberRequest { wait_ms: BRIEFLY_MS, ..at_least(&map, 2) });
        assert_waits(&mut waiting, async { brief.await.expect_err("the number is 1").code }).await;

        b.add(add(&map, "k", 2)).await.expect("add");
        assert_eq!(waiting.await.expect("wait"), 3);
        let shortest = v1::WaitForNumberRequest { wait_ms: 1, ..at_least(&map, 3) };
        assert_eq!(b.wait_for_number(shortest).await.expect("the first read is not cut short"), 3);
    }

    async fn an_observer_of_a_barrier_waits_for_a_group_that_does_not_exist_yet<W: Wire>() {
        let ([a, b, c], group) = (clients::<W>().await, unique_name("barrier"));
        let mut waiting = pin!(a.wait_for_members(barrier(&group, 2, 0)));
        for wire in [&b, &c] {
            let brief = a.wait_for_members(v1::WaitForMembersRequest { wait_ms: BRIEFLY_MS, ..barrier(&group, 2, 0) });
            assert_waits(&mut waiting, async { brief.await.expect_err("too few").code }).await;
            join(wire, &group).await;
        }
        waiting.await.expect("wait");
    }

    async fn a_member_passes_a_barrier_that_was_open_at_any_moment_since_its_join<W: Wire>() {
        let ([a, b, _], group) = (clients::<W>().await, unique_name("barrier"));
        let early = join(&a, &group).await;
        for member in [join(&b, &group).await, join(&b, &group).await] {
            b.leave(&group, member).await.expect("leave");
        }
        let late = join(&a, &group).await;
        a.wait_for_members(barrier(&group, 3, early)).await.expect("it was one of three");

        let mut waiting = pin!(a.wait_for_members(barrier(&group, 3, late)));
        let brief = a.wait_for_members(v1::WaitForMembersRequest { wait_ms: BRIEFLY_MS, ..barrier(&group, 3, late) });
        assert_waits(&mut waiting, async { brief.await.expect_err("it has been one of two").code }).await;
        a.leave(&group, late).await.expect("leave");
        assert_eq!(waiting.await.expect_err("it has left").code, "member_unknown");
    }
}
