//! The phases and actions of a Recovery.

use std::collections::BTreeMap;

use coterie_core::recovery::{MemberSurvey, ReplicaSurvey};
use coterie_core::{MemberName, NodeId, PartitionId};
use coterie_crds::Recovery;
use coterie_crds::recovery::RecoveryStatus;
use coterie_operator_core::cluster::ObservedState;
use coterie_operator_core::members::Group;
use coterie_operator_core::recovery::{RecoveryActions, RecoveryInput, ResumePartition, decide};
use serde_json::json;

use crate::fixtures::{group, partition, time, view};

const DATA: &str = "data";

fn data() -> PartitionId {
    PartitionId { group: DATA.into(), index: 1 }
}

/// Returns the survey of one of three members. Member `orders-N` has node ID N + 1.
fn survey(node: u64, index: u64, partitions: &[PartitionId], recoveries: Option<u64>) -> MemberSurvey {
    let name = |node: u64| MemberName(format!("orders-{}", node - 1));
    let voters: BTreeMap<_, _> = (1..=3).map(|node| (NodeId(node), name(node))).collect();
    let replica = |partition: &PartitionId| ReplicaSurvey {
        partition: partition.clone(),
        generation: 0,
        last: (1, index),
        voters: vec![voters.clone()],
        recoveries,
    };
    MemberSurvey { member: name(node), node: NodeId(node), replicas: partitions.iter().map(replica).collect() }
}

/// A Recovery with the status that its controller has written.
struct RecoveryFixture {
    confirm: Option<String>,
    status: Option<RecoveryStatus>,
    others: Vec<RecoveryStatus>,
    is_hibernated: bool,
    seconds: i64,
}

impl RecoveryFixture {
    fn new() -> Self {
        Self { confirm: None, status: None, others: Vec::new(), is_hibernated: false, seconds: 60 }
    }

    fn step(&mut self, surveys: &[MemberSurvey], observed: &ObservedState) -> (RecoveryActions, String) {
        let recovery: Recovery = serde_json::from_value(json!({
            "apiVersion": "coterie.dev/v1alpha1", "kind": "Recovery", "metadata": {"name": "r", "uid": "r-1"},
            "spec": {"clusterRef": {"name": "orders"}, "confirm": self.confirm}, "status": self.status,
        }))
        .unwrap();
        self.seconds += 15;
        let (step, status) = decide(
            &recovery,
            RecoveryInput { surveys, observed, others: &self.others, is_hibernated: self.is_hibernated },
            time(self.seconds),
        );
        let phase = status.phase.clone();
        self.status = Some(status);
        (step, phase)
    }

    fn status(&self) -> &RecoveryStatus {
        self.status.as_ref().unwrap()
    }

    fn message(&self) -> &str {
        &self.status().conditions[0].message
    }

    /// Confirms the current plan, as a user would.
    fn confirm(&mut self) {
        self.confirm = self.status().plan.clone();
    }
}

fn serving(groups: Vec<Group>) -> ObservedState {
    ObservedState { view: view(groups), ..ObservedState::default() }
}

fn resumed(group: &str, source: &str, recovery: u64) -> ResumePartition {
    ResumePartition { partition_group: group.to_owned(), partition: 1, source: source.to_owned(), recovery }
}

#[test]
fn a_partition_resumes_only_as_the_written_status_says_and_from_the_planned_replica() {
    let (mut fixture, silent) = (RecoveryFixture::new(), ObservedState::default());
    let left = [survey(3, 9, &[PartitionId::system()], Some(0))];
    assert_eq!(fixture.step(&left, &silent), (RecoveryActions::default(), "Planned".to_owned()));
    assert!(fixture.message().contains("in-memory partition groups restart empty"), "{}", fixture.message());
    assert_eq!(fixture.step(&left, &silent).1, "Planned", "the plan is not confirmed");
    fixture.confirm();
    let (first, phase) = fixture.step(&left, &silent);
    assert_eq!((first.discard.len(), first.lost, first.resume.len(), phase.as_str()), (2, vec![], 0, "Recovering"));
    // A replica that has more data by now is not part of the confirmed plan.
    let more = [survey(3, 9, &[PartitionId::system()], Some(0)), survey(9, 90, &[], Some(0))];
    let (second, _) = fixture.step(&more, &silent);
    assert_eq!((second.lost, second.resume), (vec![1, 2], vec![resumed("system", "orders-2", 1)]));
    let all = [survey(3, 9, &[PartitionId::system()], Some(1)), survey(1, 9, &[PartitionId::system()], Some(1))];
    assert_eq!(fixture.step(&all, &silent).1, "Recovering", "there is no leader yet");
    let serves = serving(vec![group("system", vec![partition(Some("orders-2"), 9)])]);
    assert_eq!(fixture.step(&all, &serves).1, "Recovered");
}

#[test]
fn a_confirmation_applies_to_one_outage() {
    let (mut fixture, silent) = (RecoveryFixture::new(), ObservedState::default());
    let left = [survey(3, 9, &[PartitionId::system()], Some(0))];
    fixture.step(&left, &silent);
    fixture.confirm();
    let confirmed = fixture.confirm.clone();
    let back = [survey(3, 9, &[PartitionId::system()], Some(0)), survey(1, 9, &[PartitionId::system()], Some(0))];
    assert_eq!(fixture.step(&back, &silent), (RecoveryActions::default(), "NotNeeded".to_owned()));
    assert_eq!(
        fixture.step(&left, &silent),
        (RecoveryActions::default(), "Planned".to_owned()),
        "the same two members are lost again"
    );
    assert_ne!(fixture.status().plan, confirmed);
    assert!(fixture.message().starts_with("the plan has changed"), "{}", fixture.message());
    fixture.confirm();
    assert_eq!(fixture.step(&left, &silent).1, "Recovering");
}

#[test]
fn a_replica_is_numbered_once_it_opens_and_a_newly_found_partition_joins_the_plan() {
    let (mut fixture, silent) = (RecoveryFixture::new(), ObservedState::default());
    fixture.others = vec![RecoveryStatus {
        partitions: serde_json::from_value(json!([{
            "partitionGroup": "system", "partition": 1, "left": [], "lost": [], "recovery": 4
        }]))
        .unwrap(),
        ..RecoveryStatus::default()
    }];
    let waits = [survey(3, 9, &[PartitionId::system()], None)];
    fixture.step(&waits, &silent);
    fixture.confirm();
    fixture.step(&waits, &silent);
    let (step, _) = fixture.step(&waits, &silent);
    assert_eq!((step.lost, step.resume), (vec![1, 2], vec![]), "the replica opens once it knows of the lost members");
    let open = [survey(3, 9, &[PartitionId::system(), data()], Some(1))];
    assert_eq!(fixture.step(&open, &silent).0.resume, [], "only the written status is carried out");
    let resume = fixture.step(&open, &silent).0.resume;
    assert_eq!(resume, [resumed("system", "orders-2", 5), resumed(DATA, "orders-2", 2)]);
}

#[test]
fn a_partition_without_a_surviving_replica_is_named_with_the_fix() {
    let (mut fixture, silent) = (RecoveryFixture::new(), ObservedState::default());
    let left = [survey(3, 9, &[PartitionId::system()], Some(0))];
    fixture.step(&left, &silent);
    fixture.confirm();
    fixture.step(&left, &silent);
    let later = [survey(3, 9, &[PartitionId::system()], Some(1)), survey(2, 9, &[PartitionId::system()], Some(1))];
    let leads = || partition(Some("orders-2"), 9);
    let serves = serving(vec![group("system", vec![leads()]), group(DATA, vec![leads()])]);
    assert_eq!(fixture.step(&later, &serves).1, "Recovering");
    assert!(
        fixture.message().contains("data/1") && fixture.message().contains("delete its PartitionGroup"),
        "{}",
        fixture.message()
    );
}

#[test]
fn a_recovery_waits_for_a_member_that_has_not_reported_its_replicas() {
    let mut fixture = RecoveryFixture::new();
    let five = |survey: MemberSurvey| MemberSurvey {
        replicas: survey
            .replicas
            .into_iter()
            .map(|mut replica| {
                replica.voters[0].extend([4, 5].map(|node| (NodeId(node), MemberName(format!("orders-{}", node - 1)))));
                replica
            })
            .collect(),
        ..survey
    };
    let left = [five(survey(3, 9, &[data()], Some(0))), survey(2, 9, &[], Some(0))];
    assert_eq!(fixture.step(&left, &ObservedState::default()).1, "Waiting");
    assert!(fixture.message().starts_with("orders-1 responds"), "{}", fixture.message());
}

#[test]
fn a_recovery_waits_for_a_hibernated_cluster_and_takes_no_stopped_member_for_lost() {
    let (mut fixture, silent) = (RecoveryFixture::new(), ObservedState::default());
    let left = [survey(3, 9, &[PartitionId::system()], Some(0))];
    let hibernate = |fixture: &mut RecoveryFixture, phase: &str| {
        fixture.is_hibernated = true;
        for surveys in [&left[..], &[]] {
            assert_eq!(fixture.step(surveys, &silent), (RecoveryActions::default(), phase.to_owned()));
            assert!(fixture.message().ends_with("set its spec.hibernated to false"), "{}", fixture.message());
        }
        fixture.is_hibernated = false;
    };
    hibernate(&mut fixture, "Waiting");
    assert_eq!(fixture.step(&left, &silent).1, "Planned");
    fixture.confirm();
    fixture.step(&left, &silent);
    hibernate(&mut fixture, "Recovering");
    assert_eq!(fixture.step(&left, &silent).0.resume, [resumed("system", "orders-2", 1)]);
}
