//! Clients of a group's shards. Each sidecar has an owner, a watcher of all owners, and a sender of messages to keys.

use std::collections::BTreeMap;
use std::sync::Arc;

use coterie_proto::v1;
use coterie_proto::v1::groups_client::GroupsClient;
use coterie_proto::v1::shards_event::Kind;
use tonic::transport::Channel;

use crate::call::{TIMEOUT, request};
use crate::checkers::shards::ShardGrant;
use crate::context::{Actor, ClientContext};

mod keyed_messages;
mod owner;

const GROUP: &str = "devices";

/// Starts the clients for one sidecar.
pub fn start(context: &ClientContext) {
    let channel = context.channel();
    tokio::spawn(owner::run(context.client("owner"), channel.clone()));
    tokio::spawn(keyed_messages::send(context.client("key-sender"), channel.clone()));
    tokio::spawn(watch(context.client("shard-watcher"), GroupsClient::new(channel)));
}

/// Follows the owners. It reopens its watch only when that ends, so a watch that silently stalls is noticed.
async fn watch(actor: Arc<Actor>, mut groups: GroupsClient<Channel>) {
    loop {
        actor.rest(50, 500).await;
        let message = v1::WatchShardsRequest { group: GROUP.to_owned(), ..Default::default() };
        let call = groups.watch_shards(request(message, TIMEOUT));
        let Some(mut events) = actor.call("watch shards", TIMEOUT, call).await else { continue };

        let mut known = BTreeMap::new();
        while let Ok(Some(event)) = events.message().await {
            if let Some(Kind::Shards(shards)) = event.kind {
                record_owners(&actor, &mut known, shards);
            }
        }
    }
}

fn record_owners(actor: &Actor, known: &mut BTreeMap<u32, v1::ShardOwner>, shards: v1::Shards) {
    if shards.whole {
        known.clear();
    }
    for owner in shards.owners {
        let before = known.insert(owner.shard, owner).unwrap_or_default();
        if owner.member != 0 && (owner.token, owner.releasing) < (before.token, before.releasing) {
            let violation = format!("a watch of shards went back from {before:?} to {owner:?}");
            actor.context.history.record_violation(&actor.name, violation);
        }
    }

    let grant = |&v1::ShardOwner { shard, token, member, releasing: _ }: &_| ShardGrant { shard, token, member };
    let owners = known.values().filter(|owner| owner.member != 0);
    let observed = &mut actor.observations().shards;
    observed.grants.extend(owners.clone().map(grant));
    observed.watched.insert(actor.context.member.clone(), owners.filter(|it| !it.releasing).map(grant).collect());
}
