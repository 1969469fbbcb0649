//! Decides whether a member's data directory is the one that the cluster knows (D14).
//!
//! Each member durably records every other member's node ID and start counter. Two members compare these before
//! anything else passes between them and with every later hello, and pass on their records of third members.
//!
//! | a directory is refused if it was | because |
//! |---|---|
//! | emptied | its node ID is neither the known one nor that one's recorded replacement |
//! | rolled back | its start counter is not above the last one seen, or its log ends before an index that it acknowledged |
//! | copied | the process on the original is alive, or started with the same counter |
//! | declared lost | a person confirmed a recovery without it ([`declare_lost`]) |
//!
//! Once an empty directory has replaced a lost one (`cluster/replacement.rs`), the lost one is refused.
//!
//! Nothing here waits or does I/O.

use std::collections::BTreeMap;

use coterie_core::config::Timing;
use coterie_core::registry::{STARTS_PER_DATA_DIR, is_newer_data_dir};
use coterie_core::{ErrorCode, Rejection};
use coterie_mutants::{Mutant, is_on};
use coterie_proto::peer;
use coterie_store::data_dir::{Identity, KnownPeer};

/// A process that is known to be running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LiveProcess {
    /// Its run.
    pub run: u64,
}

/// How far a peer has acknowledged a partition's log, after flushing it, to a leader on this member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AckedIndex {
    /// The partition's storage key.
    pub key: String,
    /// The last acknowledged index.
    pub index: u64,
}

/// Checks the identity that a peer presents, and returns the record to store if it has changed. `alive` is the process
/// that is connected under the same name. `acked` is what the peer had acknowledged before this run of it appeared.
pub fn check_peer(
    own: &Identity,
    alive: Option<LiveProcess>,
    acked: &[AckedIndex],
    from: &peer::Identity,
) -> Result<Option<KnownPeer>, Rejection> {
    if from.cluster != own.cluster {
        let message =
            format!("{} belongs to the cluster {:?}, this member to {:?}", from.member, from.cluster, own.cluster);
        return Err(Rejection::new(ErrorCode::Forbidden, message));
    }
    if let (Some(own_id), Some(their_id)) = (own.cluster_id, cluster_id(&from.cluster_id))
        && own_id != their_id
    {
        let message = format!(
            "{}'s data directory carries the cluster id {their_id:032x}, {}'s carries {own_id:032x}: \
             volumes of different clusters are mixed; give every member its own cluster's volume",
            from.member, own.member
        );
        return Err(Rejection::new(ErrorCode::DirectoryReplaced, message));
    }
    if !from.voter || from.node_id == 0 {
        return Ok(None);
    }
    let presented = KnownPeer { node_id: from.node_id, start_counter: from.start_counter, run: from.run };
    let is_trusted = is_on(Mutant::FormClusterTwice);
    let voter = voter_node_id(own, &from.member).filter(|_| !is_newer_data_dir(from.start_counter, 0));
    if let Some(voter) = voter.filter(|voter| *voter != from.node_id && !is_trusted) {
        return Err(replaced(&from.member, voter, from.node_id));
    }
    let Some(known) = own.peers.get(&from.member) else { return Ok(Some(presented)) };
    if known.node_id != presented.node_id {
        // Before the cluster is formed, no identity is a voter and an emptied directory has lost nothing.
        if own.formed && !is_trusted && !is_newer_data_dir(presented.start_counter, known.start_counter) {
            return Err(replaced(&from.member, known.node_id, presented.node_id));
        }
        return Ok(Some(presented));
    }
    check_start_counter(&from.member, known, &presented)?;
    acked.iter().try_for_each(|acked| check_log_reaches(from, acked))?;
    if let Some(alive) = alive.filter(|alive| alive.run != presented.run) {
        let message = format!(
            "another process (run {:016x}) is running on {}'s data directory or a copy of it; this is run {:016x}",
            alive.run, from.member, presented.run
        );
        return Err(Rejection::new(ErrorCode::DirectoryCopied, message));
    }
    Ok(if *known == presented { None } else { Some(presented) })
}

/// Returns whether a data directory has never belonged to a cluster, so that it holds no data and no vote.
pub fn is_empty_directory(from: &peer::Identity) -> bool {
    from.voter && from.node_id != 0 && from.cluster_id.is_empty()
}

/// Checks that a peer uses the timing profile of this voter. Voters must agree, because a leader serves `leased` reads
/// for as long as it assumes that the others do not vote.
pub fn check_timing(own: Timing, from: &peer::Identity) -> Result<(), Rejection> {
    let theirs = from.timing.as_str();
    if !from.voter || theirs == own.label() {
        return Ok(());
    }
    let message = format!(
        "{} runs with `timing: {theirs}`, this member with `timing: {}`: give all members the same `timing`, and stop \
         all of them before changing it",
        from.member,
        own.label()
    );
    Err(Rejection::new(ErrorCode::InvalidArgument, message))
}

/// Checks this member against a peer's record of it. An empty directory passes, because it waits to replace its
/// predecessor.
pub fn check_self(own: &Identity, run: u64, known: &[peer::Known]) -> Result<(), Rejection> {
    let presented = KnownPeer { node_id: own.node_id, start_counter: own.start_counter, run };
    for known in known.iter().filter(|known| known.member == own.member) {
        let known = KnownPeer { node_id: known.node_id, start_counter: known.start_counter, run: known.run };
        if known.node_id == own.node_id {
            check_start_counter(&own.member, &known, &presented)?;
        } else if own.cluster_id.is_some() && is_newer_data_dir(known.start_counter, own.start_counter) {
            return Err(replaced(&own.member, known.node_id, own.node_id));
        }
    }
    Ok(())
}

/// Returns a peer's records of third members that are newer than this member's own.
pub fn learn(own: &Identity, known: &[peer::Known]) -> BTreeMap<String, KnownPeer> {
    let mut newer_records = BTreeMap::new();
    for known in known.iter().filter(|known| known.member != own.member && known.node_id != 0) {
        let reported = KnownPeer { node_id: known.node_id, start_counter: known.start_counter, run: known.run };
        let newer = match own.peers.get(&known.member) {
            None => true,
            Some(present) if present.node_id == reported.node_id => reported.start_counter > present.start_counter,
            Some(present) => is_newer_data_dir(reported.start_counter, present.start_counter),
        };
        if newer {
            newer_records.insert(known.member.clone(), reported);
        }
    }
    newer_records
}

/// Added to the start counter of a directory that is declared lost. No real directory starts this often.
const LOST_START_COUNTER: u64 = 1 << 20;

/// Returns the records that declare these directories lost. No process on them can present a later start counter, but
/// an empty directory that replaces one does.
pub fn declare_lost(own: &Identity, nodes: &[u64]) -> BTreeMap<String, KnownPeer> {
    let formed = own.formation.iter().flat_map(|formation| &formation.voters);
    let unseen = formed.filter(|voter| !own.peers.contains_key(&voter.member));
    let unseen = unseen.map(|voter| (&voter.member, KnownPeer { node_id: voter.node_id, start_counter: 0, run: 0 }));
    let known = own.peers.iter().map(|(member, known)| (member, *known)).chain(unseen);
    let lost = known.filter(|(_, known)| nodes.contains(&known.node_id) && !is_declared_lost(known));
    let mark = |(member, known): (&String, KnownPeer)| {
        (member.clone(), KnownPeer { start_counter: known.start_counter + LOST_START_COUNTER, run: 0, ..known })
    };
    lost.map(mark).collect()
}

/// Returns whether this directory was declared lost.
pub fn is_declared_lost(known: &KnownPeer) -> bool {
    known.start_counter % STARTS_PER_DATA_DIR >= LOST_START_COUNTER
}

/// Returns the rejection for a member on a directory that was declared lost.
pub fn lost_directory_rejection(member: &str) -> Rejection {
    let message =
        format!("{member}'s data directory was declared lost when the cluster was recovered without it; empty it");
    Rejection::new(ErrorCode::DirectoryReplaced, message)
}

/// An outdated directory may still be the best copy of a partition that has no quorum without it.
const REPLACE_ADVICE: &str =
    "if every partition has a leader without it, empty it, and the member comes back as a new one";

/// Checks that a peer's log still reaches the index that it acknowledged.
fn check_log_reaches(from: &peer::Identity, acked: &AckedIndex) -> Result<(), Rejection> {
    let index = from.marks.iter().find(|mark| mark.key == acked.key).map_or(0, |mark| mark.index);
    if index >= acked.index {
        return Ok(());
    }
    let message = format!(
        "{}'s data directory was rolled back: its log of {} ends at {index}, but it has acknowledged index {}; \
         {REPLACE_ADVICE}",
        from.member, acked.key, acked.index
    );
    Err(Rejection::new(ErrorCode::DirectoryRolledBack, message))
}

fn check_start_counter(member: &str, known: &KnownPeer, presented: &KnownPeer) -> Result<(), Rejection> {
    if is_declared_lost(known) {
        return Err(lost_directory_rejection(member));
    }
    if presented.start_counter < known.start_counter {
        let message = format!(
            "{member}'s data directory was rolled back or is a copy: it says start {}, the cluster has seen start {}; \
             {REPLACE_ADVICE}",
            presented.start_counter, known.start_counter
        );
        return Err(Rejection::new(ErrorCode::DirectoryRolledBack, message));
    }
    if presented.start_counter == known.start_counter && presented.run != known.run {
        let message = format!(
            "{member}'s data directory was rolled back or copied: start {} was already made by another process \
             (run {:016x}, this is run {:016x}); {REPLACE_ADVICE}",
            presented.start_counter, known.run, presented.run
        );
        return Err(Rejection::new(ErrorCode::DirectoryCopied, message));
    }
    Ok(())
}

fn replaced(member: &str, known: u64, presented: u64) -> Rejection {
    let message = format!(
        "{member}'s data directory was emptied or replaced: it carries the identity {presented:016x}, the cluster knows \
         {known:016x}; it never votes under the old identity. An empty directory replaces \
         the former once that is gone; any other directory must be emptied first"
    );
    Rejection::new(ErrorCode::DirectoryReplaced, message)
}

/// Returns the node ID with which a member votes in the management group, as this data directory records it.
fn voter_node_id(own: &Identity, member: &str) -> Option<u64> {
    let formation = own.formation.as_ref().filter(|_| own.formed)?;
    formation.voters.iter().find(|voter| voter.member == member).map(|voter| voter.node_id)
}

/// Decodes a cluster ID. Returns `None` before the cluster is formed.
pub fn cluster_id(bytes: &[u8]) -> Option<u128> {
    <[u8; 16]>::try_from(bytes).ok().map(u128::from_be_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn own() -> Identity {
        Identity {
            version: 1,
            cluster: "default".into(),
            cluster_id: Some(7),
            member: "member-1".into(),
            node_id: 1,
            start_counter: 3,
            formation: None,
            formed: true,
            peers: BTreeMap::from([("member-2".into(), KnownPeer { node_id: 2, start_counter: 5, run: 50 })]),
        }
    }

    fn from(node_id: u64, start_counter: u64, run: u64) -> peer::Identity {
        peer::Identity {
            cluster: "default".into(),
            cluster_id: 7_u128.to_be_bytes().to_vec().into(),
            member: "member-2".into(),
            node_id,
            start_counter,
            run,
            voter: true,
            ..Default::default()
        }
    }

    fn code(result: Result<Option<KnownPeer>, Rejection>) -> ErrorCode {
        result.expect_err("refused").code
    }

    #[test]
    fn d14_a_later_start_of_the_same_directory_is_remembered() {
        let seen = check_peer(&own(), None, &[], &from(2, 6, 60)).expect("accepted").expect("new");
        assert_eq!(seen, KnownPeer { node_id: 2, start_counter: 6, run: 60 });
        assert_eq!(check_peer(&own(), Some(LiveProcess { run: 50 }), &[], &from(2, 5, 50)), Ok(None));
    }

    #[test]
    fn d14_an_emptied_directory_is_refused() {
        assert_eq!(code(check_peer(&own(), None, &[], &from(9, 1, 60))), ErrorCode::DirectoryReplaced);
    }

    #[test]
    fn d14_an_emptied_directory_is_accepted_before_the_cluster_is_formed() {
        let own = Identity { formed: false, cluster_id: None, ..own() };
        assert!(check_peer(&own, None, &[], &from(9, 1, 60)).is_ok());
    }

    #[test]
    fn d14_a_replacement_directory_is_accepted_and_its_predecessor_is_refused() {
        let replacement =
            check_peer(&own(), None, &[], &from(9, STARTS_PER_DATA_DIR + 1, 60)).expect("accepted").expect("new");
        let own = Identity { peers: BTreeMap::from([("member-2".into(), replacement)]), ..own() };
        assert_eq!(code(check_peer(&own, None, &[], &from(2, 6, 70))), ErrorCode::DirectoryReplaced);
        assert_eq!(
            code(check_peer(&own, None, &[], &from(8, 1, 70))),
            ErrorCode::DirectoryReplaced,
            "the next empty one waits"
        );
        let reported =
            |node_id, start_counter| peer::Known { member: "member-1".into(), node_id, start_counter, run: 9 };
        assert_eq!(
            check_self(&own, 30, &[reported(5, STARTS_PER_DATA_DIR + 1)]).expect_err("refused").code,
            ErrorCode::DirectoryReplaced
        );
        assert_eq!(check_self(&own, 30, &[reported(5, 9)]), Ok(()), "an earlier one says nothing");
    }

    #[test]
    fn d14_a_rolled_back_directory_is_refused() {
        assert_eq!(code(check_peer(&own(), None, &[], &from(2, 4, 60))), ErrorCode::DirectoryRolledBack);
        assert_eq!(code(check_peer(&own(), None, &[], &from(2, 5, 60))), ErrorCode::DirectoryCopied);
    }

    #[test]
    fn d14_a_directory_whose_log_ends_before_an_acknowledged_index_is_refused() {
        let acked = |index| [AckedIndex { key: "system-1-0".into(), index }];
        let mark = peer::Mark { key: "system-1-0".into(), index: 20 };
        let restarted = peer::Identity { marks: vec![mark], ..from(2, 6, 60) };
        assert!(check_peer(&own(), None, &acked(20), &restarted).is_ok());
        assert_eq!(code(check_peer(&own(), None, &acked(21), &restarted)), ErrorCode::DirectoryRolledBack);
        assert_eq!(code(check_peer(&own(), None, &acked(1), &from(2, 6, 60))), ErrorCode::DirectoryRolledBack);
    }

    #[test]
    fn d14_a_directory_that_was_declared_lost_is_refused_and_an_empty_one_may_replace_it() {
        let given_up = declare_lost(&own(), &[2, 8]);
        let own = Identity { peers: given_up, ..own() };
        assert_eq!((own.peers.len(), declare_lost(&own, &[2])), (1, BTreeMap::new()), "it is done once");
        assert_eq!(code(check_peer(&own, None, &[], &from(2, 6, 60))), ErrorCode::DirectoryReplaced);
        assert!(check_peer(&own, None, &[], &from(9, STARTS_PER_DATA_DIR + 1, 70)).is_ok());
        let reported = own.peers.iter().map(|(member, known)| peer::Known {
            member: member.clone(),
            node_id: known.node_id,
            start_counter: known.start_counter,
            run: known.run,
        });
        let other = Identity { member: "member-3".into(), peers: BTreeMap::new(), ..own.clone() };
        assert_eq!(learn(&other, &reported.collect::<Vec<_>>()), own.peers);
    }

    #[test]
    fn d14_a_copy_is_refused_while_the_original_runs() {
        assert_eq!(
            code(check_peer(&own(), Some(LiveProcess { run: 50 }), &[], &from(2, 6, 60))),
            ErrorCode::DirectoryCopied
        );
    }

    #[test]
    fn d14_a_mixture_of_clusters_is_refused_and_named() {
        let mut mixed = from(2, 6, 60);
        mixed.cluster_id = 8_u128.to_be_bytes().to_vec().into();
        let rejection = check_peer(&own(), None, &[], &mixed).expect_err("refused");
        assert_eq!(rejection.code, ErrorCode::DirectoryReplaced);
        assert!(rejection.message.contains("volumes of different clusters are mixed"), "{}", rejection.message);
    }

    #[test]
    fn a_voter_with_another_timing_profile_is_refused_with_both_values_and_the_fix() {
        let timed = |timing: &str| peer::Identity { timing: timing.into(), ..from(2, 6, 60) };
        let rejection = check_timing(Timing::Normal, &timed("fast")).expect_err("refused");
        assert_eq!(rejection.code, ErrorCode::InvalidArgument);
        assert_eq!(
            rejection.message,
            "member-2 runs with `timing: fast`, this member with `timing: normal`: give all members the same `timing`, and \
             stop all of them before changing it"
        );
        assert!(check_timing(Timing::Fast, &timed("fast")).is_ok());
        assert!(check_timing(Timing::Normal, &timed("of a later version")).is_err());
        let client = peer::Identity { voter: false, ..timed("fast") };
        assert!(check_timing(Timing::Normal, &client).is_ok(), "a member without a vote grants no lease");
    }

    #[test]
    fn d14_a_member_learns_from_others_that_it_is_the_old_one() {
        let known = [peer::Known { member: "member-1".into(), node_id: 1, start_counter: 4, run: 9 }];
        assert_eq!(check_self(&own(), 30, &known).expect_err("refused").code, ErrorCode::DirectoryRolledBack);
        let known = [peer::Known { member: "member-1".into(), node_id: 1, start_counter: 3, run: 9 }];
        assert_eq!(check_self(&own(), 30, &known).expect_err("refused").code, ErrorCode::DirectoryCopied);
        assert_eq!(check_self(&own(), 9, &known), Ok(()));
    }

    #[test]
    fn d14_records_of_third_members_only_raise_start_counters() {
        let reported = |start_counter| [peer::Known { member: "member-2".into(), node_id: 2, start_counter, run: 70 }];
        assert!(learn(&own(), &reported(5)).is_empty());
        assert_eq!(learn(&own(), &reported(6))["member-2"].start_counter, 6);
    }
}
