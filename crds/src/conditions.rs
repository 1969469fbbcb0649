//! The conditions and events of all resources, with their reasons. `docs/reference/resources.md` is generated from
//! this module.
//!
//! To add a reason, describe it in [`Reason`] and list it in [`CONDITIONS`] or [`EVENTS`].

use crate::reason::Reason::{self, *};

/// The status of a condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConditionStatus {
    /// The condition holds.
    True,
    /// The condition does not hold.
    False,
    /// The operator cannot tell.
    Unknown,
}

impl ConditionStatus {
    /// Returns the status as Kubernetes writes it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::True => "True",
            Self::False => "False",
            Self::Unknown => "Unknown",
        }
    }
}

impl From<bool> for ConditionStatus {
    fn from(holds: bool) -> Self {
        if holds { Self::True } else { Self::False }
    }
}

named_enum! {
    /// The type of a condition.
    ConditionType {
        Ready => "Everything matches the spec and serves. Pipelines wait for this condition.",
        Available => "Every partition has a leader with a quorum.",
        Progressing => "A change is in progress.",
        Degraded => "Something has failed that no planned change explains. The message lists every finding.",
        ScaleDownBlocked => "More pods are needed than `spec.replicas` allows, so they keep running.",
        ReconciliationPaused => "`spec.paused` is true.",
        CertificatesExpiring => "Certificates expire soon and are not being renewed.",
        Warning => "Something should be changed. This does not affect Ready. The message lists every warning with its fix.",
        PodsNotInjected => "Pods of other workloads request a client sidecar and have none.",
        ClientsNotReady => "Pods of other workloads have a client sidecar that does not become ready, or cannot renew its certificate. This does not affect Ready.",
        EvictionsBlocked => "The operator's PodDisruptionBudget keeps pods from being evicted, so a drain of their nodes waits.",
        Upgraded => "No upgrade to the operator's sidecar image is pending or in progress.",
        Hibernated => "The Cluster is hibernated, and all its pods are gone.",
        PortsOpen => "The Cluster's NetworkPolicy opens the application's ports, and its upgrade waits. Other Clusters lack this condition.",
        DataAtRisk => "A partition's acknowledged writes are in the memory of at most one member.",
        NameConflict => "An older PartitionGroup or a profile has this group's name.",
        DeletionBlocked => "The object is being deleted, but the group cannot be deleted yet.",
        Complete => "The backup is written, the recovery has finished, or no recovery is needed.",
        Restored => "A Cluster with `spec.bootstrap` has its data. Other Clusters lack this condition.",
    }
}

impl ConditionType {
    /// Returns the status that this condition has when all is well.
    pub fn healthy_status(self) -> ConditionStatus {
        matches!(self, Self::Ready | Self::Available | Self::Upgraded | Self::Complete | Self::Restored).into()
    }
}

/// One condition of one resource, with the reasons that each status can have.
#[derive(Clone, Copy, Debug)]
pub struct ConditionReasons {
    /// The resource's kind.
    pub resource: &'static str,
    /// The condition's type.
    pub kind: ConditionType,
    /// Lists of the reasons for True, for False and for Unknown.
    reasons: [&'static [&'static [Reason]]; 3],
}

impl ConditionReasons {
    /// Returns the reasons that the condition can have with this status.
    pub fn reasons(&self, status: ConditionStatus) -> impl Iterator<Item = Reason> {
        self.reasons[status as usize].iter().copied().flatten().copied()
    }
}

/// Returns whether any resource can have a condition with this type, status and reason.
pub fn is_listed(kind: ConditionType, status: ConditionStatus, reason: Reason) -> bool {
    CONDITIONS.iter().any(|entry| entry.kind == kind && entry.reasons(status).any(|listed| listed == reason))
}

/// Failures to apply a StatefulSet and its related objects.
const APPLY_FAILURES: &[Reason] = &[NameTaken, NameNotFreeYet, ApplyRefused, VolumeResizeRefused, ReconcileFailed];

/// Failures of running partitions.
const PARTITION_FAILURES: &[Reason] = &[PartitionsWithoutQuorum, ReplicasLag, WritesRefused];

/// A Cluster's other failures.
const CLUSTER_FAILURES: &[Reason] = &[
    InvalidSpec,
    AuthorityUnusable,
    DefaultPartitionGroupRefused,
    HibernationUnconfirmed,
    MembersRefused,
    MixedVolumes,
    RestoreFailed,
    PodsNotCreated,
    NoDefaultStorageClass,
    VolumePending,
    NodeDown,
    PodsNotReady,
    PodsNotStopped,
    DisruptionBudgetConflict,
    RolloutBlocked,
    NoMemberAnswers,
];

const PLANNED_CHANGES: &[Reason] = &[RollingOut, Scaling, Resizing, Hibernating, Resuming];

const WARNINGS: &[Reason] = &[
    SidecarOutOfMemory,
    ClocksApart,
    VersionSkew,
    MachineVersionAboveLimit,
    SurvivesNoFailure,
    NamespacesNotWatched,
    NoDefaultPartitionGroup,
    LeadProbesNotWrapped,
    NoDisruptionBudget,
    VotersShareNode,
    VotersShareZone,
    SidecarCpuLimited,
    VolumeResizePending,
    VolumesCannotShrink,
    UnknownLogLevel,
    QuotasExceedCapacity,
    QuotaMissing,
    LeaderPartitionGroupWrong,
    QosClassLowered,
];

/// Why a PartitionGroup has no partitions to report on.
const GROUP_ABSENT: &[Reason] =
    &[InvalidSpec, NameConflict, ClusterNotFound, ClusterNotReady, PodsNotReady, Refused, ChangeWaits, Forming];

macro_rules! conditions {
    ($($resource:ident $kind:ident: true [$($yes:expr),*] false [$($no:expr),*] $(unknown [$($unknown:expr),*])?;)*) => {
        &[$(ConditionReasons {
            resource: stringify!($resource),
            kind: ConditionType::$kind,
            reasons: [&[$($yes),*], &[$($no),*], &[$($($unknown),*)?]],
        }),*]
    };
}

/// Every condition of every resource.
pub const CONDITIONS: &[ConditionReasons] = conditions! {
    Cluster Ready:
        true [&[Ready]]
        false [&[Forming, Restoring, Hibernated], PLANNED_CHANGES, CLUSTER_FAILURES, APPLY_FAILURES, PARTITION_FAILURES]
        unknown [&[ReconcileFailed]];
    Cluster Available:
        true [&[PartitionsServe]]
        false [&[Forming, Restoring, PartitionsWithoutQuorum, Hibernating, Hibernated]]
        unknown [&[NoMemberAnswers, ReconcileFailed]];
    Cluster Progressing:
        true [&[Creating], PLANNED_CHANGES, &[AuthorityReplaced, Starting, Moving]]
        false [&[Settled, InvalidSpec]];
    Cluster Degraded: true [CLUSTER_FAILURES, APPLY_FAILURES, PARTITION_FAILURES] false [&[AsWanted]];
    Cluster ScaleDownBlocked: true [&[FewerThanVoters, TooFewMembers]] false [&[NotAsked]];
    Cluster ReconciliationPaused: true [&[Paused]] false [&[NotPaused]];
    Cluster CertificatesExpiring: true [&[AuthorityExpires, NotRenewed, ClientsNotRenewed]] false [&[Renewed]];
    Cluster Warning: true [WARNINGS] false [&[NothingToSay]];
    Cluster PodsNotInjected: true [&[PodsNotInjected]] false [&[AllInjected]];
    Cluster ClientsNotReady: true [&[ClientSidecarsFail, ClientsUnschedulable, ClientsNotRenewed]] false [&[ClientsStart]];
    Cluster EvictionsBlocked: true [&[EvictionUnsafe]] false [&[EvictionsAllowed]];
    Cluster Upgraded: true [&[UpToDate, ImagePinned]] false [&[UpgradePending, Upgrading]];
    Cluster Hibernated: true [&[Hibernated]] false [&[NotHibernated, HibernationUnconfirmed, Hibernating, Resuming]];
    Cluster PortsOpen: true [&[NetworkPolicyOpen]] false [];
    Cluster Restored: true [&[Restored, DataPresent]] false [&[Restoring, RestoreFailed]];

    PartitionGroup Ready:
        true [&[Ready]]
        false [GROUP_ABSENT, &[DefaultHeld, RollingOut, Deleting, Hibernated, Resuming], PARTITION_FAILURES]
        unknown [&[ReconcileFailed]];
    PartitionGroup Available:
        true [&[PartitionsServe]]
        false [&[PartitionsWithoutQuorum, Hibernated]]
        unknown [GROUP_ABSENT, &[ReconcileFailed]];
    PartitionGroup Degraded: true [PARTITION_FAILURES, APPLY_FAILURES] false [&[AsWanted]] unknown [GROUP_ABSENT];
    PartitionGroup DataAtRisk: true [&[OneCopyLeft, NoCopyLeft]] false [&[EnoughCopies, OnDisks]] unknown [&[Unknown]];
    PartitionGroup NameConflict: true [&[NameConflict]] false [&[NoConflict]];
    PartitionGroup DeletionBlocked: true [&[HoldsData, ClusterNotReady]] false [&[NotAsked]];
    PartitionGroup Warning:
        true [&[QuotaFillingUp, NamespaceNotAdmitted, DefaultHeld, MembersUseOtherDefault]]
        false [&[NothingToSay]];

    Backup Complete: true [&[BackupCompleted]] false [&[BackupPending, BackupRunning, BackupFailed, BackupCopied, Hibernated]];
    Backup Ready: true [] false [&[InvalidSpec]] unknown [&[ReconcileFailed]];

    ScheduledBackup Ready:
        true [&[Scheduled]]
        false [&[BackupFailed, Suspended, Hibernated, ClusterNotFound, InvalidSpec]]
        unknown [&[ReconcileFailed]];

    Recovery Complete: true [&[NotNeeded, Recovered]] false [&[Waiting, Planned, Recovering]];
    Recovery Ready: true [] false [&[InvalidSpec]] unknown [&[ReconcileFailed]];
};

/// The reasons of each resource's events, besides the events that report a change of one of its conditions.
pub const EVENTS: &[(&str, &[Reason])] = &[
    (
        "Cluster",
        &[
            LeaderChanged,
            GroupLeaderChanged,
            MemberAddressChanged,
            VolumesAdopted,
            TimelineChanged,
            DataLost,
            NodeDown,
            Unschedulable,
            ImagePullFailed,
            ContainerFailed,
            Planned,
            Recovering,
            Recovered,
        ],
    ),
    ("ScheduledBackup", &[BackupCreated]),
    ("PartitionGroup", &[LeaderChanged, DataLost]),
];
