//! Owners of shards. They join by stream or lease, release when asked or never, change their maximum, evict each other,
//! and leave or vanish.
//!
//! An owner relies on each promise to its end, whatever it is told later, as a paused process does. Only its own release
//! and its departure end a promise early.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use coterie_proto::v1;
use coterie_proto::v1::groups_client::GroupsClient;
use coterie_proto::v1::join_stream_response::Kind;
use coterie_proto::v1::maps_client::MapsClient;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};
use tonic::transport::Channel;

use super::{GROUP, keyed_messages};
use crate::call::{TIMEOUT, pace, request};
use crate::checkers::shards::{SHARDS, ShardGrant};
use crate::context::Actor;
use crate::fences;

/// One is far shorter than a promise.
const RELEASE_TIMEOUTS_MS: [u64; 2] = [50, 2_000];
const REBALANCE_DELAYS_MS: [u64; 2] = [0, 400];
const MAXIMUMS: [Option<u32>; 5] = [None, None, None, Some(2), Some(5)];
/// The longest pause between two steps of an owner.
const STEP: Duration = Duration::from_millis(250);
/// Often enough for the sidecar to keep the member, and so rare that it still depends on pushes.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// Runs one member after the other.
pub(super) async fn run(actor: Arc<Actor>, channel: Channel) {
    loop {
        pace(actor.rng.millis(5, 300)).await;
        let is_last = actor.observations().is_stopping;
        let mut owner = Owner {
            actor: actor.clone(),
            channel: channel.clone(),
            groups: GroupsClient::new(channel.clone()),
            member: 0,
            is_last,
            releases_when_asked: is_last || actor.rng.below(3) > 0,
            cursor: 0,
            owned: BTreeMap::new(),
            seen: BTreeSet::new(),
            released: BTreeSet::new(),
        };

        if is_last || actor.rng.below(3) > 0 {
            owner.by_stream().await;
        } else {
            owner.by_lease().await;
        }
    }
}

/// One member. Its methods return `None` after a failed call, which ends it.
struct Owner {
    actor: Arc<Actor>,
    channel: Channel,
    groups: GroupsClient<Channel>,
    member: u64,
    /// Whether it has joined after the run's stop. It then behaves well, and stays.
    is_last: bool,
    releases_when_asked: bool,
    cursor: u64,
    /// The shards that the sidecar lists, each with the end of its time to release.
    owned: BTreeMap<u32, (ShardGrant, Option<u64>)>,
    seen: BTreeSet<ShardGrant>,
    released: BTreeSet<ShardGrant>,
}

impl Owner {
    /// Joins as an SDK does, and asks for its shards after a push, and otherwise rarely.
    async fn by_stream(&mut self) -> Option<()> {
        let message =
            v1::JoinRequest { group: GROUP.to_owned(), brief: true, candidate: Some(false), ..Default::default() };
        let mut stream = self.actor.call("join", TIMEOUT, self.groups.join_stream(request(message, TIMEOUT))).await?;
        let Ok(Ok(Some(v1::JoinStreamResponse { kind: Some(Kind::Joined(joined)) }))) =
            timeout(TIMEOUT, stream.message()).await
        else {
            return None;
        };
        self.member = joined.member?.id;
        self.actor.note(&format!("joined {GROUP} member={}", self.member));

        let pushes = Notify::new();
        let follow = async {
            while let Ok(Some(message)) = stream.message().await {
                if matches!(message.kind, Some(Kind::OwnedShards(_))) {
                    pushes.notify_one();
                }
            }
        };
        let own = async {
            self.take(self.actor.rng.choose(&MAXIMUMS).filter(|_| !self.is_last)).await?;
            self.own(Some(&pushes)).await
        };
        tokio::select! {
            biased;
            () = follow => {}
            _ = own => {}
        }

        self.stop_all();
        Some(())
    }

    /// Joins and takes shards in one call, as an application does over HTTP.
    async fn by_lease(&mut self) -> Option<()> {
        let ttl_ms = 1_000 + self.actor.rng.below(2_000);
        let message = v1::JoinRequest {
            group: GROUP.to_owned(),
            ttl_ms,
            shards: SHARDS,
            max_shards: self.actor.rng.choose(&MAXIMUMS),
            ..Default::default()
        };
        self.member = self.actor.call("join", TIMEOUT, self.groups.join(request(message, TIMEOUT))).await?.member?.id;
        self.actor.note(&format!("joined {GROUP} member={} for {ttl_ms} ms", self.member));
        self.own(None).await?;

        // Otherwise the member vanishes, and its promises run out.
        if self.actor.rng.below(2) == 0 {
            self.stop_all();
            let message = v1::LeaveRequest { group: GROUP.to_owned(), member: self.member, ..Default::default() };
            self.actor.call("leave", TIMEOUT, self.groups.leave(request(message, TIMEOUT))).await?;
        }
        Some(())
    }

    /// Works for a while. A member without `pushes` has a lease, and polls.
    async fn own(&mut self, pushes: Option<&Notify>) -> Option<()> {
        let (actor, channel, member) = (self.actor.clone(), self.channel.clone(), self.member);
        tokio::spawn(async move { keyed_messages::receive(&actor, channel, member).await });

        let end = Instant::now() + self.actor.rng.millis(500, 10_000);
        let mut asked = Instant::now();
        while self.is_last || (Instant::now() < end && !self.actor.observations().is_stopping) {
            let is_due = match pushes {
                Some(pushes) => timeout(STEP, pushes.notified()).await.is_ok(),
                None => self.renew_after_pause().await.map(|()| true)?,
            };
            if is_due || asked.elapsed() >= POLL_INTERVAL {
                asked = Instant::now();
                self.read_shards().await?;
            }
            if !self.is_last {
                self.act().await;
            }
        }
        Some(())
    }

    async fn renew_after_pause(&mut self) -> Option<()> {
        pace(STEP).await;
        let message = v1::RenewRequest { group: GROUP.to_owned(), member: self.member, ..Default::default() };
        self.actor.call("renew", TIMEOUT, self.groups.renew(request(message, TIMEOUT))).await.map(drop)
    }

    async fn take(&mut self, max_shards: Option<u32>) -> Option<()> {
        let message = v1::TakeShardsRequest {
            group: GROUP.to_owned(),
            member: self.member,
            shards: SHARDS,
            max_shards,
            rebalance_delay_ms: Some(self.actor.rng.choose(&REBALANCE_DELAYS_MS)),
            ..Default::default()
        };
        self.actor.note(&format!("takes shards member={} max={max_shards:?}", self.member));
        self.actor.call("take shards", TIMEOUT, self.groups.take_shards(request(message, TIMEOUT))).await.map(drop)
    }

    /// Reads the changes. A promise starts when the response arrives, but its validity counts from before the request.
    async fn read_shards(&mut self) -> Option<()> {
        let (member, requested_ms) = (self.member, self.actor.now_ms());
        let message =
            v1::SelfShardsRequest { group: GROUP.to_owned(), member, after: self.cursor, ..Default::default() };
        let call = self.groups.self_shards(request(message, TIMEOUT));
        let v1::OwnedShards { cursor, whole, shards, lost, valid_ms, session: _, starts: _ } =
            self.actor.call("self shards", TIMEOUT, call).await?;
        self.actor.note(&format!("owns member={member} for {valid_ms} ms {shards:?} lost={lost:?}"));

        self.cursor = cursor;
        self.owned.retain(|shard, _| !whole && !lost.contains(shard));
        for v1::OwnedShard { shard, token, releasing, release_ms } in shards {
            let grant = ShardGrant { shard, token, member };
            self.seen.insert(grant);
            self.owned.insert(shard, (grant, releasing.then_some(requested_ms + release_ms)));
        }
        self.owned.retain(|_, (grant, _)| !self.released.contains(grant));

        for (grant, release_by_ms) in self.owned.clone().into_values() {
            let period = self.actor.now_ms()..release_by_ms.unwrap_or(u64::MAX).min(requested_ms + valid_ms);
            self.actor.observations().shards.record_promise(grant, period);
            if release_by_ms.is_some() && self.releases_when_asked {
                self.release(grant);
            }
        }

        if self.is_last {
            let owned = self.owned.values().map(|(grant, _)| *grant).collect();
            self.actor.observations().shards.finally_owned.insert(self.actor.context.member.clone(), owned);
        }
        Some(())
    }

    /// Sometimes writes or releases under a present or former token, or disturbs the group.
    async fn act(&mut self) {
        let (group, rng) = (GROUP.to_owned(), &self.actor.rng);
        let seen: Vec<_> = self.seen.iter().copied().collect();
        match rng.below(48) {
            0..12 if !seen.is_empty() => {
                let ShardGrant { shard, token, member: _ } = rng.choose(&seen);
                let fence = v1::Fence { group, shard: Some(shard), token, ..Default::default() };
                fences::write_later(
                    &self.actor,
                    MapsClient::new(self.channel.clone()),
                    format!("shard {shard}"),
                    fence,
                );
            }
            12..18 if !seen.is_empty() => self.release(rng.choose(&seen)),
            18 => _ = self.take(rng.choose(&[None, Some(0), Some(1)])).await,
            19 | 20 => {
                let release_timeout_ms = Some(rng.choose(&RELEASE_TIMEOUTS_MS));
                let config = Some(v1::GroupConfig { release_timeout_ms, max_members: None });
                let message = v1::ConfigureGroupRequest { group, config, ..Default::default() };
                self.actor.call("configure", TIMEOUT, self.groups.configure(request(message, TIMEOUT))).await;
            }
            21 => {
                let member = self.actor.observations().shards.grants.last().map_or(self.member, |grant| grant.member);
                let message = v1::EvictRequest { group, member, ..Default::default() };
                self.actor.note(&format!("evicts member={member}"));
                self.actor.call("evict", TIMEOUT, self.groups.evict(request(message, TIMEOUT))).await;
            }
            _ => {}
        }
    }

    fn release(&mut self, grant @ ShardGrant { shard, token, member }: ShardGrant) {
        self.released.insert(grant);
        self.actor.note(&format!("releases member={member} shard={shard} token={token}"));
        self.actor.observations().shards.record_stop(grant, self.actor.now_ms());

        let (group, shards) = (GROUP.to_owned(), vec![v1::ShardToken { shard, token }]);
        let message = v1::ReleaseShardsRequest { group, member, shards, ..Default::default() };
        let (mut groups, actor) = (self.groups.clone(), self.actor.clone());
        tokio::spawn(
            async move { actor.call("release", TIMEOUT, groups.release_shards(request(message, TIMEOUT))).await },
        );
    }

    fn stop_all(&self) {
        self.actor.note(&format!("leaves {GROUP} member={}", self.member));
        for grant in &self.seen {
            self.actor.observations().shards.record_stop(*grant, self.actor.now_ms());
        }
    }
}
