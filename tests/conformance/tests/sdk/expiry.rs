//! Entries that end.

use std::time::{Duration, Instant, SystemTime};

use coterie_client::{Consistency, Expiry, MapEventKind, Revision};
use coterie_conformance::{run, unique_name};

use crate::connect::{client, code, in_time};

const HOUR: Duration = Duration::from_secs(3_600);

#[test]
fn an_entry_ends_no_earlier_than_its_time_to_live_and_a_watch_tells_that_from_a_delete() {
    run(async {
        let map = client(0).await.map(unique_name("sdk-expiry"));
        map.put("deleted", "").await.expect("put");
        let mut watch = map.watch("");
        in_time("the snapshot", watch.next()).await.expect("an event").expect("no error");
        map.delete("deleted").await.expect("delete");
        let (ttl, started) = (Duration::from_millis(300), Instant::now());
        map.with_ttl(ttl).put("brief", "value").await.expect("put");

        let mut ends = Vec::new();
        while ends.len() < 2 {
            let batch = in_time("an event", watch.next_batch()).await.expect("a batch").expect("no error");
            if let MapEventKind::Deleted(key) = &batch.events[0].kind {
                ends.push((key.clone(), batch.expired.contains(key)));
            }
        }
        assert!(started.elapsed() >= ttl);
        assert_eq!(ends, [("deleted".to_owned(), false), ("brief".to_owned(), true)]);
        assert_eq!(code(map.touch("brief", Some(HOUR)).await), "entry_unknown");
    });
}

#[test]
fn a_put_with_a_lifetime_keeps_its_conditions_and_a_plain_put_makes_the_entry_permanent() {
    run(async {
        let map = client(1).await.map(unique_name("sdk-lifetime"));
        let expiry = async || map.read_with_expiry("key", Consistency::Linearizable).await.expect("read").1;
        let ending = map.with_ttl(HOUR).ephemeral();
        let first = ending.put_if_absent("key", "1").await.expect("put").expect("the key is new");
        assert_eq!(ending.put_if_absent("key", "2").await.expect("a response"), None);
        assert_eq!(ending.put_if("key", "2", Revision(first.revision.0 + 1)).await.expect("a response"), None);
        let second = ending.put_if("key", "2", first.revision).await.expect("put").expect("the revision matches");
        assert_eq!((first.previous, second.previous), (None, Some(first.revision)));
        assert!(expiry().await.ephemeral && expiry().await.at > Some(SystemTime::now() + HOUR / 2));

        let touched = map.touch("key", Some(4 * HOUR)).await.expect("touch");
        assert_eq!((touched.revision, touched.ttl), (second.revision, 4 * HOUR));
        assert!(expiry().await.at > Some(SystemTime::now() + 3 * HOUR));
        assert_eq!(map.touch_if("key", None, first.revision).await.expect("a response"), None);

        map.put("key", "3").await.expect("put");
        assert_eq!(expiry().await, Expiry::default());
        assert_eq!(code(map.touch("key", None).await), "invalid_argument");
        assert_eq!(code(map.with_ttl(Duration::ZERO).put("key", "4").await), "invalid_argument");
        assert_eq!(code(map.ephemeral().add("key", 1).await), "invalid_argument");
    });
}
