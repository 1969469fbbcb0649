//! Calls that arrive right after a membership has ended.

use coterie_core::{ErrorCode, GroupName};
use coterie_sidecar::Deadline;
use coterie_sidecar::applications::presence::{JoinParams, MembershipEnd, PresenceKind};

use crate::client_sidecars::ready_member;

#[tokio::test]
async fn a_member_is_unknown_as_soon_as_its_membership_has_ended() {
    let member = ready_member().await;
    let (presences, router) = (member.node.api_backend().presences, member.node.router());
    let location = router.locate(None, &(&GroupName::from("crew")).into()).unwrap();
    let address = location.group_address();
    let join = JoinParams {
        location,
        metadata: Default::default(),
        zone: String::new(),
        candidate: true,
        kind: PresenceKind::Stream,
        options: Default::default(),
        is_brief: false,
        request: router.mint(),
        minted: true,
        deadline: Deadline::after_ms(&member.node.sidecar().env, 20_000),
    };
    let (joined, _) = presences.join(join).await.unwrap();
    assert_eq!(presences.list(&address, None).len(), 1);

    // Nothing awaits from here on, so the membership's own task has no turn to clean up.
    joined.end_externally(MembershipEnd::Gone);
    assert_eq!(presences.watch_end(&address, joined.id()).unwrap_err().code, ErrorCode::MemberUnknown);
    assert_eq!(presences.list(&address, None), []);
}
