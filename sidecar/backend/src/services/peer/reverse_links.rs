//! Reverse links: a sidecar without an address opens a link to every member, over which that member calls it.
//!
//! ```text
//! sidecar without an address ──opens──▶ member      then the member calls, and the sidecar answers
//! ```
//!
//! A sidecar without a reverse link of its own sends its messages through a member that has one. An open link also tells
//! the member that the sidecar runs, and its connection is ready when that member becomes a leader.

use std::collections::BTreeSet;
use std::time::Duration;

use coterie_core::MemberName;
use coterie_mutants::{Mutant, is_on};
use coterie_proto::peer::frame::Body;
use coterie_proto::peer::{Frame, Frames, Reached};
use futures_util::StreamExt as _;
use futures_util::future::ready;
use futures_util::stream::{self, FuturesUnordered};
use tonic::Code;

use crate::base::limits;
use crate::services::peer::Service;
use crate::transport::REACH_PATH;
use crate::transport::connection::Caller;
use crate::transport::link::server::LinkServer;
use crate::transport::reverse_links::ReverseLinks;
use crate::transport::spread::Spread;

/// Keeps a reverse link open to every reachable member.
pub(crate) async fn run(service: Service, open_links: ReverseLinks) {
    let mut changes = service.network.peer_monitor.changes();
    let mut is_first = true;
    let (mut known, mut links) = (BTreeSet::new(), FuturesUnordered::new());
    loop {
        for member in service.network.peers.members() {
            if service.network.is_up(&member) && known.insert(member.clone()) {
                links.push(keep_open(&service, &open_links, member, is_first));
            }
        }
        is_first &= service.router.cluster_view().view().is_err();
        tokio::select! {
            Some(ended) = links.next() => drop(known.remove(&ended)),
            _ = changes.changed() => {}
        }
    }
}

/// Reopens the reverse link to one member whenever it ends, for as long as that member is reachable.
async fn keep_open(service: &Service, open_links: &ReverseLinks, member: MemberName, is_first: bool) -> MemberName {
    let mut pause_ms = limits::BACKOFF_MS_MAX;
    let spread = service.network.peers.spread();
    if !is_first {
        wait_to_reconnect(spread, open_links, spread.slot_after(Duration::ZERO)).await;
    }

    while service.network.peers.client(&member).is_ok() && service.network.is_up(&member) {
        pause_ms = match Box::pin(serve(service, open_links, &member)).await {
            Ok(()) if is_on(Mutant::AbandonReverseLink) => std::future::pending().await,
            Ok(()) => limits::BACKOFF_MS_MAX,
            Err(why) => {
                tracing::debug!(%member, why, "opening a reverse link failed, retrying");
                (pause_ms * 2).min(limits::RECONNECT_BACKOFF_MS_MAX)
            }
        };
        // A member that restarts quickly is never reported as down.
        wait_to_reconnect(spread, open_links, spread.slot_after_election(Duration::from_millis(pause_ms))).await;
    }
    member
}

/// Spreads the handshakes of a fleet. A sidecar with a receiver waits only for its `slot`, and the others for some periods more.
async fn wait_to_reconnect(spread: &Spread, open_links: &ReverseLinks, slot: Duration) {
    // A fleet first moves its sessions and watches to the other members.
    let failover = if spread.is_fleet() { spread.period() } else { Duration::ZERO };
    let idle = spread.slot_within(spread.period() * limits::IDLE_RECONNECT_PERIODS, failover);

    tokio::time::sleep(slot).await;
    let _ = tokio::time::timeout(idle, open_links.receivers().wait_for(|receivers| *receivers > 0)).await;
}

async fn serve(service: &Service, open_links: &ReverseLinks, member: &MemberName) -> Result<(), String> {
    // Members send only application messages over this link, and have checked their senders.
    let (link, answers) = LinkServer::new(service.clone(), Caller::dialled_member());
    let own = Reached { member: service.sidecar.config.local.name.to_string() };
    let first = Frame { id: 0, body: Some(Body::Reached(own)) };
    let first = Frames {
        opening: Some(service.network.peers.sender().opening()),
        frames: vec![first],
        fork_id: service.network.peers.fork().wire_id(),
    };
    let answers = stream::once(ready(first)).chain(answers.filter_map(|frames| ready(frames.ok())));
    let calls = service.network.peers.open_stream(member, REACH_PATH, answers).await;
    let _open = open_links.count_link();
    let calls = match calls {
        Ok(calls) => calls,
        // The member knows an address of this sidecar and dials it, which serves as well.
        Err(status) if status.code() == Code::PermissionDenied => {
            tokio::time::sleep(Duration::from_millis(limits::RECONNECT_BACKOFF_MS_MAX)).await;
            return Ok(());
        }
        Err(status) => return Err(status.message().to_owned()),
    };
    service.router.cluster_view().record_connected(member);

    let (mut serving, mut receivers) = (std::pin::pin!(link.run(calls)), open_links.receivers());
    loop {
        let has_receivers = *receivers.borrow_and_update() > 0;
        let _listening = has_receivers.then(|| service.network.peers.listen_to(member));
        tokio::select! {
            () = &mut serving => break,
            _ = receivers.changed() => {}
        }
    }

    if service.network.peers.spread().is_fleet() {
        service.router.cluster_view().record_disconnected(member);
    }
    Ok(())
}
