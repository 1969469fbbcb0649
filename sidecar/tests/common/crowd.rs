//! Many sessions on one partition, as if each belonged to a separate sidecar.

use std::time::Duration;

use coterie_core::command::{Command, Reply};
use coterie_core::{MemberName, PartitionId, PrimitiveKind, SessionId};
use coterie_proto::peer::frame::Body;
use coterie_proto::peer::{self, session_alive};
use coterie_replication::Partition;
use coterie_sidecar::Deadline;
use coterie_sidecar::applications::sessions::tracker::{KeepAlive, KeepAliveResult};
use coterie_sidecar::node::Node;
use coterie_sidecar::transport::client::to_wire;
use futures_util::future::join_all;

/// How many sessions are opened concurrently.
const OPEN_CONCURRENCY: usize = 500;

/// Sends one message with these keep-alives to a member, and returns its results.
pub async fn kept_alive(
    from: &Node,
    to: &MemberName,
    holder: &KeepAlive,
    sessions: &[(&PartitionId, SessionId)],
) -> Vec<session_alive::Result> {
    let named = |(id, session): &(&PartitionId, SessionId)| peer::SessionRef {
        partition: Some(to_wire(id)),
        session: session.0,
        heard: Vec::new(),
    };
    let KeepAlive { member, incarnation, .. } = holder;
    let sessions = sessions.iter().map(named).collect();
    let request = peer::KeepAliveRequest { member: member.0.clone(), incarnation: *incarnation, sessions };
    let answer = from.network().peers.call(to, Body::KeepAlive(request), Duration::from_secs(5)).await;
    let Ok(Body::KeptAlive(answer)) = answer else { panic!("{answer:?} is not a keep-alive response") };
    answer.sessions.into_iter().map(|alive| alive.result.unwrap()).collect()
}

pub struct Crowd {
    pub node: Node,
    pub id: PartitionId,
    pub partition: Partition,
    pub holders: Vec<KeepAlive>,
}

impl Crowd {
    /// Opens `count` sessions on a data partition through the log, as sidecars do, on the node that leads it.
    pub async fn open(nodes: &[Node], count: usize, ttl_ms: u64) -> Self {
        let of = coterie_core::Primitive { kind: PrimitiveKind::Map, name: "crowd".into() };
        let leads = |node: &&Node| {
            let partition =
                node.router().locate(None, &of).ok().and_then(|home| node.host().partitions.get(&home.partition));
            partition.is_some_and(|partition| partition.leadership().borrow().leading)
        };
        let node = loop {
            match nodes.iter().find(leads) {
                Some(node) => break node.clone(),
                None => tokio::time::sleep(Duration::from_millis(20)).await, // waits for a condition
            }
        };
        let id = node.router().locate(None, &of).unwrap().partition;
        Self::open_at(node, id, count, ttl_ms).await
    }

    /// Like `open`, on a partition that `node` leads.
    pub async fn open_at(node: Node, id: PartitionId, count: usize, ttl_ms: u64) -> Self {
        let open = |number: usize| {
            let (node, id) = (node.clone(), id.clone());
            async move {
                let member = MemberName(format!("sidecar-{number}"));
                let command = Command::OpenSession { member: member.clone(), incarnation: 1, ttl_ms };
                let (router, deadline) = (node.router(), Deadline::after_ms(&node.sidecar().env, 60_000));
                let (_, reply) = router.write(router.mint(), &id, command, deadline).await.unwrap();
                let Reply::Session(session) = reply else { panic!("{reply:?} is not a session") };
                KeepAlive { session, member, incarnation: 1, release_acks: Vec::new() }
            }
        };
        let partition = node.host().partitions.get(&id).unwrap();
        let mut crowd = Self { node: node.clone(), id: id.clone(), partition, holders: Vec::new() };
        for first in (0..count).step_by(OPEN_CONCURRENCY) {
            let opened = join_all((first..count.min(first + OPEN_CONCURRENCY)).map(open)).await;
            crowd.holders.extend(opened);
            // On a slow machine the first sessions would expire before the last ones are open.
            crowd.keep_alive().await;
        }
        crowd
    }

    /// Delivers one keep-alive for each session directly to the partition's leader.
    pub async fn keep_alive(&self) {
        let tracker = self.node.host().session_trackers.get(&self.id).unwrap();
        let timeout = Duration::from_secs(5);
        let touched =
            join_all(self.holders.iter().map(|holder| tracker.keep_alive(&self.partition, holder, timeout))).await;
        assert!(touched.iter().all(|touched| matches!(touched, KeepAliveResult::Alive(_))), "all sessions are alive");
    }

    pub fn live(&self) -> usize {
        self.partition.with_machine(coterie_core::machine::Machine::session_count)
    }
}
