//! Counters, rate limiters and latches.

use std::time::{Duration, Instant};

use coterie_client::RequestId;
use coterie_conformance::{run, unique_name};
use futures_util::future::join_all;

use crate::connect::{client, code, in_time};

#[test]
fn a_counter_stays_within_its_range_and_counts_a_retried_add_once() {
    run(async {
        let map = client(0).await.map(unique_name("sdk-counter"));
        let seats = map.counter("seats").within(0..3);
        assert_eq!(seats.get().await.expect("get"), 0);
        assert_eq!(seats.add(2).await.expect("add"), 2);
        assert_eq!([code(seats.add(1).await), code(seats.add(-3).await)], ["out_of_range"; 2]);
        let retried = map.with_request(RequestId::mint()).counter("seats");
        assert_eq!([retried.add(-1).await.expect("add"), retried.add(-1).await.expect("retry")], [1, 1]);
        seats.reset().await.expect("reset");
        assert_eq!(map.get("seats").await.expect("get"), None);

        for (written, number) in [("2\n", 2), ("\u{feff} +1\r\n", 1), ("\n", 0)] {
            map.put("seats", written).await.expect("put");
            assert_eq!([seats.get().await.expect("get"), seats.add(0).await.expect("add")], [number; 2]);
        }
        map.put("seats", "many").await.expect("put");
        assert_eq!([code(seats.get().await), code(seats.add(1).await)], ["invalid_argument"; 2]);
    });
}

#[test]
fn concurrent_reservations_cover_the_numbers_without_overlap() {
    run(async {
        let name = unique_name("sdk-ids");
        let reserve = async |index: usize| client(index % 3).await.map(&name).counter("ids").reserve(5).await;
        let mut ids: Vec<i64> =
            join_all((0..9).map(reserve)).await.into_iter().flat_map(|ids| ids.expect("reserve")).collect();
        ids.sort_unstable();
        assert_eq!(ids, (1..=45).collect::<Vec<_>>());
    });
}

#[test]
fn a_rate_limiter_refuses_beyond_its_limit_and_a_waiter_passes_in_a_later_window() {
    run(async {
        let map = client(1).await.map(unique_name("sdk-rate"));
        let hourly = map.rate_limiter("hourly", 3, Duration::from_secs(3_600));
        for (permits, granted) in [(2, true), (2, false), (1, true), (1, false)] {
            assert_eq!(hourly.try_acquire(permits).await.expect("a response"), granted);
        }
        assert_eq!([code(hourly.acquire(4).await), code(hourly.acquire(0).await)], ["invalid_argument"; 2]);

        let (period, started) = (Duration::from_millis(200), Instant::now());
        let limiter = map.rate_limiter("hour", 2, period);
        for acquired in in_time("all pass", join_all((0..5).map(|_| limiter.acquire(1)))).await {
            acquired.expect("acquire");
        }
        assert!(started.elapsed() >= 2 * period, "five permits need three windows");
    });
}

#[test]
fn a_waiter_whose_request_id_was_refused_passes_in_a_later_window() {
    run(async {
        let map = client(0).await.map(unique_name("sdk-rate-retried"));
        let period = Duration::from_secs(3_600);
        map.rate_limiter("hourly", 1, period).acquire(1).await.expect("acquire");
        let retried = map.with_request(RequestId::mint()).rate_limiter("hourly", 1, period);
        assert!(!retried.try_acquire(1).await.expect("a response"));
        map.delete("hourly").await.expect("end the window");
        in_time("the waiter passes", retried.acquire(1)).await.expect("acquire");
        assert_eq!(map.counter("hourly").get().await.expect("get"), 1);
    });
}

#[test]
fn a_latch_opens_with_its_last_count_and_stays_open() {
    run(async {
        let map = client(0).await.map(unique_name("sdk-latch"));
        map.put("loaded-too", "9").await.expect("put");
        let (latch, elsewhere) = (map.latch("loaded", 2), client(2).await.map(map.name()).latch("loaded", 2));
        let waiter = tokio::spawn(async move { elsewhere.wait().await });
        assert_eq!(latch.remaining().await.expect("remaining"), 2);
        assert_eq!(latch.count_down().await.expect("count down"), 1);
        map.put("loaded-too", "9").await.expect("put");
        assert!(!waiter.is_finished());
        for _ in 0..2 {
            assert_eq!(latch.count_down().await.expect("count down"), 0);
        }
        in_time("the latch opens", waiter).await.expect("no panic").expect("wait");
        in_time("a late waiter passes", latch.wait()).await.expect("wait");
    });
}
