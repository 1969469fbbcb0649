//! Clients of entries that end. One puts entries with a time to live and touches some, or puts ephemeral ones. The other
//! lists the map, to see when each has ended.

use std::sync::Arc;

use coterie_proto::v1;
use coterie_proto::v1::maps_client::MapsClient;
use tonic::transport::Channel;

use crate::call::{TIMEOUT, pace, request};
use crate::checkers::lifetimes::{End, EndingEntry, Response};
use crate::context::{Actor, ClientContext, Submitting};

/// The name of the map.
pub const MAP: &str = "ending";
/// The ephemeral entries of one run of the clients. They stay, so all entries fit one page only if they are few.
const EPHEMERAL_MAX: usize = 3;
/// The largest page.
const PAGE: u32 = 1_000;

/// Starts the clients for one sidecar.
pub fn start(context: &ClientContext) {
    context.history.observations().lifetimes.runs.insert(context.member.clone(), context.run);
    let client = |what| Client { actor: context.client(what), maps: MapsClient::new(context.channel()) };
    tokio::spawn(client("ending").write());
    tokio::spawn(client("lister").list());
}

struct Client {
    actor: Arc<Actor>,
    maps: MapsClient<Channel>,
}

impl Client {
    async fn write(mut self) {
        let mut ephemeral = 0;
        loop {
            self.actor.rest(20, 400).await;
            let Some(_submitting) = Submitting::begin(&self.actor) else { return };
            let key = format!("entry-{}", self.actor.context.history.next());
            if ephemeral < EPHEMERAL_MAX && self.actor.rng.below(8) == 0 {
                let end = End::Session(self.actor.context.member.clone(), self.actor.context.run);
                ephemeral += usize::from(self.put(&key, 0, end).await);
                continue;
            }
            // The longer ones outlast a failover.
            let ttl_ms = self.actor.rng.choose(&[300, 1_000, 2_000, 4_000]);
            if self.put(&key, ttl_ms, self.guarantee(ttl_ms)).await && self.actor.rng.below(4) == 0 {
                pace(self.actor.rng.millis(50, 500)).await;
                self.touch(&key, ttl_ms).await;
            }
        }
    }

    /// Returns the end of a time to live that starts with the next request. Clocks count whole milliseconds.
    fn guarantee(&self, ttl_ms: u64) -> End {
        End::Time(self.actor.now_ms() + ttl_ms - 1)
    }

    /// Puts an entry, which is ephemeral if it has no time to live. Returns whether the put was acknowledged.
    async fn put(&mut self, key: &str, ttl_ms: u64, end: End) -> bool {
        let (text, ephemeral) = (Some(self.actor.name.clone()), ttl_ms == 0);
        // A transaction, because a sidecar of an earlier release would ignore these fields of a put.
        let ttl_ms = (!ephemeral).then_some(ttl_ms);
        let changes = vec![v1::EntryChange { key: key.to_owned(), text, ttl_ms, ephemeral, ..Default::default() }];
        let message = v1::TransactRequest { map: MAP.to_owned(), changes, ..Default::default() };
        let call = self.maps.transact(request(message, TIMEOUT));
        if self.actor.call(&format!("put {key}"), TIMEOUT, call).await.is_none() {
            return false;
        }
        self.actor.note(&format!("put {key} {end:?}"));
        let entry =
            EndingEntry { acknowledged: self.actor.context.history.next(), end, missed: None, has_returned: false };
        self.actor.observations().lifetimes.entries.insert(key.to_owned(), entry);
        true
    }

    async fn touch(&mut self, key: &str, ttl_ms: u64) {
        let end = self.guarantee(ttl_ms);
        let message = v1::TouchRequest { map: MAP.to_owned(), key: key.to_owned(), ..Default::default() };
        let call = self.maps.touch(request(message, TIMEOUT));
        if self.actor.call(&format!("touch {key}"), TIMEOUT, call).await.is_some() {
            self.actor.note(&format!("touched {key} {end:?}"));
            self.actor.observations().lifetimes.entries.get_mut(key).expect("its put was recorded").end = end;
        }
    }

    async fn list(mut self) {
        loop {
            self.actor.rest(20, 200).await;
            if self.actor.observations().lifetimes.have_ended() {
                continue;
            }
            let called = self.actor.context.history.next();
            let message = v1::ListEntriesRequest { map: MAP.to_owned(), limit: PAGE, ..Default::default() };
            let call = self.maps.list(request(message, TIMEOUT));
            if let Some(page) = self.actor.call("list", TIMEOUT, call).await.filter(|page| !page.more) {
                let response = Response { position: self.actor.context.history.next(), at_ms: self.actor.now_ms() };
                let keys = page.entries.into_iter().map(|entry| entry.key).collect();
                self.actor.observations().lifetimes.record_listing(called, response, &keys);
            }
        }
    }
}
