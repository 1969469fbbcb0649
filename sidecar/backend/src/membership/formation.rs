//! Decides when a voter forms or opens the management group.
//!
//! It is the only partition that is formed from a list; every other one is formed from its record in the registry
//! (S106). The first listed member forms it after every listed member has reported its identity, has no log and no
//! vote, and has recorded the proposed list durably. From then on members restart from what they recorded, never from
//! the list.
//!
//! | this data directory | its peers | decision |
//! |---|---|---|
//! | has a formation and a log | a majority, with itself, is accepted or declared lost | open the replica |
//! | has a formation, no log | | open an empty replica; the first listed member proposes the formation again |
//! | no formation, listed first | all answered, none has a log | generate the cluster ID and propose |
//! | no formation, not listed first | | wait for the proposal |
//! | no formation | one reports a formed cluster or has a log | wait to replace the lost directory |
//! | has replaced a lost one | | open the replica; the leader makes it a voter |
//!
//! [`decide`] implements this table and does no I/O.

use std::collections::BTreeMap;

use coterie_core::registry::is_newer_data_dir;
use coterie_core::{ErrorCode, MemberName, Rejection};
use coterie_mutants::{Mutant, is_on};
use coterie_proto::peer;
use coterie_store::data_dir::{Formation, Identity, Voter};

use crate::membership::identity_check;
use crate::membership::peer_monitor::PeerState;

/// What to do next.
#[derive(Clone, Debug, PartialEq)]
pub enum Decision {
    /// Wait for these members.
    Wait(Vec<String>),
    /// Propose these voters to all peers, and form the group once all have recorded them.
    Propose(Vec<Voter>),
    /// Open the replica. The group is formed already, or another member forms it.
    Open,
    /// Wait until this directory has replaced the one that the cluster knows for this member.
    AwaitReplacement,
}

/// The inputs of [`decide`].
pub struct FormationInput<'a> {
    /// This data directory's identity.
    pub own: &'a Identity,
    /// Whether it has a log or vote of the management group.
    pub has_log: bool,
    /// Whether this process has sent a hello to every peer that it can dial.
    pub has_sent_hellos: bool,
    /// The listed members, in order.
    pub listed: &'a [MemberName],
    /// The peers that this member has heard from.
    pub peers: &'a BTreeMap<MemberName, PeerState>,
    /// This member's address.
    pub address: &'a str,
}

/// Implements the table in the module's documentation.
pub fn decide(situation: &FormationInput<'_>) -> Decision {
    let FormationInput { own, has_log, has_sent_hellos, listed, peers: peer_states, address } = situation;
    let others = || listed.iter().filter(|member| member.0 != own.member);
    let accepted = |member: &&MemberName| peer_states.get(*member).is_some_and(PeerState::is_mutually_accepted);
    let missing =
        || -> Vec<String> { others().filter(|member| !accepted(member)).map(|member| member.0.clone()).collect() };
    let is_replacement = is_newer_data_dir(own.start_counter, 0);
    if (own.formation.is_some() || is_replacement) && (own.formed || *has_log) {
        let lost = |member: &&MemberName| own.peers.get(&member.0).is_some_and(identity_check::is_declared_lost);
        let present = 1 + others().filter(|member| accepted(member) || lost(member)).count();
        // Wait for a round of hellos, so that a leader can report a log that was rolled back.
        return if *has_sent_hellos && present * 2 > listed.len() { Decision::Open } else { Decision::Wait(missing()) };
    }
    let formed = peer_states.values().find(|peer| peer.refused.is_none() && peer.identity.formed);
    if formed.is_some() && !is_on(Mutant::FormClusterTwice) {
        return if own.formation.is_some() || is_replacement { Decision::Open } else { Decision::AwaitReplacement };
    }
    if listed.first().is_none_or(|first| first.0 != own.member) {
        return match own.formation {
            Some(_) => Decision::Open,
            None => {
                Decision::Wait(vec![format!("the proposal of {}", listed.first().map_or("nobody", MemberName::as_str))])
            }
        };
    }
    let missing = missing();
    // A peer that has not answered yet may know of an existing cluster.
    if !missing.is_empty() || !has_sent_hellos {
        return Decision::Wait(missing);
    }
    let has_log = peer_states.iter().any(|(member, peer)| listed.contains(member) && peer.identity.has_log);
    if has_log && !is_on(Mutant::FormClusterTwice) {
        return Decision::AwaitReplacement;
    }
    let voter = |member: &MemberName| match peer_states.get(member) {
        Some(peer) => {
            Voter { member: member.0.clone(), node_id: peer.identity.node_id, address: peer.identity.address.clone() }
        }
        None => Voter { member: own.member.clone(), node_id: own.node_id, address: (*address).to_owned() },
    };
    Decision::Propose(listed.iter().map(voter).collect())
}

/// Returns the proposed formation if this member may record it.
pub fn acceptable(
    own: &Identity,
    has_log: bool,
    listed: &[MemberName],
    proposal: &peer::Formation,
) -> Result<Formation, Rejection> {
    let reject = |message: String| Err(Rejection::new(ErrorCode::ExistsDifferently, message));
    let Some(cluster_id) = identity_check::cluster_id(&proposal.cluster_id) else {
        return reject("the proposal carries no cluster id".to_owned());
    };
    let from_wire = |peer::Voter { member, node_id, address }| Voter { member, node_id, address };
    let formation = Formation { cluster_id, voters: proposal.voters.iter().cloned().map(from_wire).collect() };
    if own.formation.as_ref() == Some(&formation) {
        return Ok(formation);
    }
    if (own.formed || has_log) && !is_on(Mutant::FormClusterTwice) {
        return reject(format!("{} has a log of the management group already; it is not formed twice", own.member));
    }
    let proposed: Vec<&str> = formation.voters.iter().map(|voter| voter.member.as_str()).collect();
    let own_list: Vec<&str> = listed.iter().map(MemberName::as_str).collect();
    if proposed != own_list || own_list.first() != Some(&proposal.proposer.as_str()) {
        return reject(format!(
            "{} proposes the members {}, but {} lists {}: give all members the same list",
            proposal.proposer,
            proposed.join(", "),
            own.member,
            own_list.join(", ")
        ));
    }
    if !formation.voters.iter().any(|voter| voter.member == own.member && voter.node_id == own.node_id) {
        return reject(format!("the proposal has another identity for {} than {:016x}", own.member, own.node_id));
    }
    Ok(formation)
}

#[cfg(test)]
mod tests {
    use coterie_core::registry::STARTS_PER_DATA_DIR;
    use coterie_store::data_dir::KnownPeer;

    use super::*;

    const LISTED: [&str; 3] = ["member-1", "member-2", "member-3"];

    fn listed() -> Vec<MemberName> {
        LISTED.iter().map(|name| MemberName::from(*name)).collect()
    }

    fn own(member: &str) -> Identity {
        Identity {
            version: 1,
            cluster: "default".into(),
            cluster_id: None,
            member: member.into(),
            node_id: 1,
            start_counter: 1,
            formation: None,
            formed: false,
            peers: BTreeMap::new(),
        }
    }

    fn formation() -> Formation {
        let voter = |(index, member): (usize, &&str)| Voter {
            member: (*member).into(),
            node_id: index as u64 + 1,
            address: String::new(),
        };
        Formation { cluster_id: 9, voters: LISTED.iter().enumerate().map(voter).collect() }
    }

    fn peer_states(change: impl Fn(&mut peer::Identity)) -> BTreeMap<MemberName, PeerState> {
        let peer_states = |(index, name): (usize, &&str)| {
            let mut identity =
                peer::Identity { member: (*name).into(), node_id: index as u64 + 1, ..Default::default() };
            change(&mut identity);
            (MemberName::from(*name), PeerState::accepted(identity))
        };
        LISTED.iter().enumerate().skip(1).map(peer_states).collect()
    }

    fn decided(own: &Identity, has_log: bool, peer_states: &BTreeMap<MemberName, PeerState>) -> Decision {
        decide(&FormationInput {
            own,
            has_log,
            has_sent_hellos: true,
            listed: &listed(),
            peers: peer_states,
            address: "",
        })
    }

    #[test]
    fn s106_the_first_member_waits_for_every_listed_one() {
        let mut some = peer_states(|_| {});
        some.remove(&MemberName::from("member-3"));
        assert_eq!(decided(&own("member-1"), false, &some), Decision::Wait(vec!["member-3".into()]));
    }

    #[test]
    fn s106_only_the_first_listed_member_proposes() {
        assert_eq!(decided(&own("member-1"), false, &peer_states(|_| {})), Decision::Propose(formation().voters));
        assert!(matches!(decided(&own("member-2"), false, &peer_states(|_| {})), Decision::Wait(_)));
    }

    #[test]
    fn d14_an_emptied_directory_never_forms_a_second_cluster() {
        let formed = peer_states(|identity| identity.formed = true);
        assert_eq!(decided(&own("member-1"), false, &formed), Decision::AwaitReplacement);
        assert_eq!(decided(&own("member-2"), false, &formed), Decision::AwaitReplacement);
        let with_log = peer_states(|identity| identity.has_log = identity.member == "member-3");
        assert_eq!(decided(&own("member-1"), false, &with_log), Decision::AwaitReplacement);
        let replacement = Identity { start_counter: STARTS_PER_DATA_DIR + 1, ..own("member-1") };
        assert_eq!(decided(&replacement, false, &formed), Decision::Open, "as one more replica, which forms nothing");
        let restarted = Identity { formed: true, ..replacement };
        assert_eq!(decided(&restarted, true, &formed), Decision::Open);
        assert!(matches!(decided(&restarted, true, &BTreeMap::new()), Decision::Wait(_)));
    }

    #[test]
    fn a_restarted_member_waits_for_a_majority_to_accept_it() {
        let own = Identity { formation: Some(formation()), formed: true, ..own("member-1") };
        assert!(matches!(decided(&own, true, &BTreeMap::new()), Decision::Wait(_)));
        let mut one = peer_states(|_| {});
        one.remove(&MemberName::from("member-3"));
        assert_eq!(decided(&own, true, &one), Decision::Open);
    }

    #[test]
    fn a_restarted_member_does_not_wait_for_directories_that_were_declared_lost() {
        let peers = BTreeMap::from(
            [2, 3].map(|node_id| (format!("member-{node_id}"), KnownPeer { node_id, start_counter: 1, run: 1 })),
        );
        let own = Identity { formation: Some(formation()), formed: true, peers, ..own("member-1") };
        let lost = Identity { peers: identity_check::declare_lost(&own, &[2, 3]), ..own };
        assert_eq!(decided(&lost, true, &BTreeMap::new()), Decision::Open);
    }

    #[test]
    fn only_a_member_without_a_log_records_a_proposed_formation() {
        let proposal = peer::Formation {
            cluster_id: 9_u128.to_be_bytes().to_vec().into(),
            proposer: "member-1".into(),
            voters: formation()
                .voters
                .into_iter()
                .map(|voter| peer::Voter { member: voter.member, node_id: voter.node_id, address: voter.address })
                .collect(),
            cluster: "default".into(),
        };
        let own = Identity { node_id: 2, ..own("member-2") };
        assert_eq!(acceptable(&own, false, &listed(), &proposal), Ok(formation()));
        assert!(acceptable(&own, true, &listed(), &proposal).is_err());
        let recorded = Identity { formation: Some(formation()), formed: true, ..own.clone() };
        assert_eq!(acceptable(&recorded, true, &listed(), &proposal), Ok(formation()), "asked again, same answer");
        assert!(acceptable(&Identity { node_id: 7, ..own }, false, &listed(), &proposal).is_err());
        assert!(acceptable(&recorded, false, &listed()[..2], &peer::Formation { voters: vec![], ..proposal }).is_err());
    }
}
