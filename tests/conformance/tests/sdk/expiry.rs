//! Entries that end.

use std::time::{Duration, SystemTime};

use coterie_client::{Consistency, Expiry, Revision};
use coterie_conformance::{run, unique_name};

use crate::connect::{client, code};

const HOUR: Duration = Duration::from_secs(3_600);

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
