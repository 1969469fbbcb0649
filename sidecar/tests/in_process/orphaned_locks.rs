//! An acquire that was applied, and whose result the partition forgot before the sidecar learned it.

use coterie_core::command::{Command, LockOp, Query, QueryResult, Share};
use coterie_core::limits::RESULTS_PER_CLIENT_MAX;
use coterie_core::machine::Machine;
use coterie_core::{ErrorCode, LockName, RequestId, Token, version};
use coterie_sidecar::applications::locks::LockRequest;
use coterie_sidecar::{Deadline, Node};
use futures_util::FutureExt;

use crate::broken_link::until;
use crate::common::{Sidecar, begin_client};

const SHARE: Share = Share { permits: 1, of: None };

fn request(node: &Node, share: Option<Share>) -> LockRequest {
    let (router, lock) = (node.router(), LockName::from("l"));
    let partition = router.locate(None, &(&lock).into()).unwrap().partition;
    let deadline = Deadline::after_ms(&node.sidecar().env, 60_000);
    LockRequest { partition, lock, share, wait_ms: 60_000, request: router.mint(), deadline }
}

/// Applies an acquire behind the back of the node's locks, and displaces its result. Returns the request.
async fn forgotten_acquire(node: &Node, share: Option<Share>) -> LockRequest {
    let mut acquire = request(node, share);
    acquire.request.client = acquire.request.request;
    let LockRequest { partition, deadline, request: id, .. } = &acquire;
    let write = |id, name, op| node.router().write(id, partition, Command::Lock { name, op }, *deadline);

    let session = node.api_backend().sessions.get_or_open(partition, *deadline).await.unwrap().id();
    let op = match share {
        None => LockOp::Acquire { session, wait: true },
        Some(share) => LockOp::AcquireShare { session, wait: true, share },
    };
    write(*id, acquire.lock.clone(), op).await.unwrap();

    for later in 1..=RESULTS_PER_CLIENT_MAX as u128 {
        let id = RequestId { request: id.request + later, ..*id };
        write(id, "other".into(), LockOp::Release(Token(1))).await.unwrap_err();
    }
    acquire
}

/// Returns the holders and then the waiters.
fn tokens(member: &Node) -> Vec<Token> {
    let LockRequest { partition, lock, .. } = request(member, None);
    let read = |machine: &Machine| machine.query(&Query::Lock(lock));
    let Some(Ok(QueryResult::Lock(view))) = member.router().with_local_machine(&partition, read) else {
        panic!("the member has no view of the lock");
    };
    view.held_tokens().iter().copied().chain(view.waiting.iter().map(|(token, _)| *token)).collect()
}

async fn member_and_client() -> (Sidecar, Node) {
    let member = Sidecar::start().await;
    until(|| member.node.ready().is_ok() && member.node.router().machine_version() == version::MACHINE_VERSION).await;
    let (client, _) = begin_client(coterie_env::real(), "pod", &member.node, 5_000).await;
    (member, client)
}

#[tokio::test]
async fn d11_an_expired_acquire_does_not_keep_the_lock() {
    let (member, client) = member_and_client().await;
    for node in [&client, &member.node] {
        let retry = forgotten_acquire(node, None).await;
        assert_eq!(tokens(&member.node).len(), 1);

        assert_eq!(node.locks().acquire(retry).await.err().unwrap().code, ErrorCode::Expired);
        until(|| tokens(&member.node).is_empty()).await;
    }
}

#[tokio::test]
async fn d11_a_sweep_spares_held_shares_and_those_whose_reply_is_unread() {
    let (member, client) = member_and_client().await;
    let own = client.locks().acquire(request(&client, Some(SHARE))).await.unwrap();
    let foreign = member.node.locks().acquire(request(&member.node, Some(SHARE))).await.unwrap();

    // With its session open, an acquire is sent when it is first polled.
    let mut unread = Box::pin(client.locks().acquire(request(&client, Some(SHARE))));
    assert!(unread.as_mut().now_or_never().is_none());
    until(|| tokens(&member.node).len() == 3).await;

    let orphans = [forgotten_acquire(&client, Some(SHARE)).await, forgotten_acquire(&client, None).await];
    let session = client.api_backend().sessions.get_or_open(&orphans[0].partition, orphans[0].deadline).await.unwrap();
    for retry in orphans {
        assert_eq!(client.locks().acquire(retry).await.err().unwrap().code, ErrorCode::Expired);
    }

    // After these keep-alives, the sweep waits for nothing but the unread reply.
    let mut status = session.status();
    for _ in 0..3 {
        let valid_until_ms = status.borrow().valid_until_ms;
        status.wait_for(|status| status.valid_until_ms > valid_until_ms).await.unwrap();
    }
    assert_eq!(tokens(&member.node).len(), 5);

    let late = unread.await.unwrap();
    until(|| tokens(&member.node).len() <= 3).await;
    assert_eq!(tokens(&member.node), [own.token(), foreign.token(), late.token()]);
}
