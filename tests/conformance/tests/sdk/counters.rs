//! Counters and rate limiters.

use std::time::Duration;

use coterie_client::RequestId;
use coterie_conformance::{run, unique_name};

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
