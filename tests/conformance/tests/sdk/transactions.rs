//! Transactions of a map.

use std::time::Duration;

use coterie_client::{Change, Condition, Consistency, MapEventKind};
use coterie_conformance::{run, unique_name};

use crate::connect::{client, code, in_time};

#[test]
fn a_transaction_makes_all_its_changes_at_one_revision_or_none() {
    run(async {
        let map = client(0).await.map(unique_name("sdk-transact"));
        let stock = map.put("stock", "1").await.expect("put").revision;
        map.put("cart", "apple").await.expect("put");
        let order = |key: &str| {
            let placed = Change::put(key, "placed").with_ttl(Duration::from_secs(3_600));
            [placed, Change::add_within("stock", -1, 0..), Change::delete("cart")]
        };
        let failed = map.transact([Condition::present("cart"), Condition::value("cart", "pear")], order("a")).await;
        let failed = failed.expect_err("the cart has an apple");
        assert!(failed.code() == "revision_mismatch" && failed.to_string().contains("conditions[1]"), "{failed}");

        let conditions =
            [Condition::absent("a"), Condition::revision("stock", stock), Condition::value("cart", "apple")];
        let done = map.transact(conditions, order("a")).await.expect("transact");
        let results: Vec<_> = done.results.iter().map(|result| (result.previous.is_some(), result.sum)).collect();
        assert_eq!(results, [(false, None), (true, Some(0)), (true, None)]);
        assert_eq!(code(map.transact([], order("b")).await), "out_of_range");

        let entries = map.list("").all().await.expect("list");
        let found: Vec<_> = entries.iter().map(|entry| (entry.key.as_str(), entry.revision)).collect();
        assert_eq!(found, [("a", done.revision), ("stock", done.revision)]);
        assert!(map.read_with_expiry("a", Consistency::Linearizable).await.expect("read").1.at.is_some());
    });
}

#[test]
fn a_plain_watch_gets_the_changes_of_a_transaction_one_by_one() {
    run(async {
        let map = client(2).await.map(unique_name("sdk-one-by-one"));
        let mut watch = map.watch("");
        let mut next = async || in_time("an event", watch.next()).await.expect("an event").expect("no error").kind;
        next().await;
        map.transact([], ["a", "b", "c"].map(|key| Change::put(key, ""))).await.expect("transact");
        for key in ["a", "b", "c"] {
            assert!(matches!(next().await, MapEventKind::Put(entry) if entry.key == key));
        }
    });
}
