//! Every reason of a condition, an event or a pod problem, with its meaning and what to do about it.

/// Defines [`Reason`] from entries `Name => "meaning", "what to do";`.
macro_rules! reasons {
    ($($variant:ident => $meaning:literal, $action:expr;)*) => {
        named_enum! {
            /// The reason of a condition, an event or a pod problem.
            Reason { $($variant => $meaning,)* }
        }

        impl Reason {
            /// Returns what a user should do, in Markdown.
            pub fn action(self) -> &'static str {
                match self {
                    $(Self::$variant => $action,)*
                }
            }
        }
    };
}

const NOTHING: &str = "Nothing.";
const WAIT: &str = "Wait.";

reasons! {
    // Healthy states.
    Ready => "Every desired pod runs the current spec and is ready, and every partition is healthy.", NOTHING;
    PartitionsServe => "Every partition has a leader with a quorum.", NOTHING;
    Settled => "No change is in progress.", NOTHING;
    ClientsStart => "No client sidecar is known to keep its pod from starting.", NOTHING;
    EvictionsAllowed => "The operator blocks no eviction of a single pod.", NOTHING;
    AsWanted => "No failure is known.", NOTHING;
    NotAsked => "Nothing blocks a scale-down or a deletion.", NOTHING;
    NotPaused => "The operator applies changes of the spec.", NOTHING;
    NotHibernated => "The Cluster is not hibernated.", NOTHING;
    Renewed => "Certificates are renewed in time.", NOTHING;
    NothingToSay => "There are no warnings.", NOTHING;
    AllInjected => "Every pod that requests a client sidecar has one.", NOTHING;
    UpToDate => "The Cluster has the operator's sidecar image.", NOTHING;
    ImagePinned => "`spec.sidecar.image` names the image, so the operator does not upgrade the Cluster.", NOTHING;
    EnoughCopies => "Every in-memory partition has an in-sync backup.", NOTHING;
    OnDisks => "The group uses Raft, so acknowledged writes are on the disks of a majority.", NOTHING;
    NoConflict => "No other partition group has this name.", NOTHING;

    // Changes in progress.
    Creating => "The pods of a new Cluster are starting.", WAIT;
    Forming => "The management group or the partitions are being formed. A new Cluster needs every founding member.",
        "Wait. If it lasts, check that all pods run and can reach each other on port 7301.";
    Starting => "Some pods are not ready, and no planned change is in progress.", "See the condition Degraded.";
    RollingOut => "Pods are being replaced one by one with the current spec.", WAIT;
    UpgradePending => "The operator has another sidecar image. The Cluster keeps its own until its turn, and the message says what it waits for.",
        "Wait. If it lasts, check the Cluster or the [maintenance window](../operations/maintenance-windows.md) that the message names.";
    Upgrading => "The members are being replaced with the operator's sidecar image. Later Clusters wait until this one is Ready.",
        "Wait. If the Cluster is Degraded, correct the operator's image or [go back](../operations/upgrade.md#if-the-upgrade-stops).";
    Scaling => "Pods or voters are being added or removed. A pod stops only after its replicas have moved.", WAIT;
    Resizing => "Volumes are being resized to `spec.storage.size`.", WAIT;
    Moving => "Partitions are moving to other members.", WAIT;
    AuthorityReplaced => "The Secret `CLUSTER-ca` was lost or replaced. Both certificate authorities are trusted for 15 minutes while certificates are reissued.",
        "Leave the Secret unchanged until the time in the message.";
    Paused => "`spec.paused` is true. The operator only renews certificates, publishes leaders and reports status.",
        "Set `spec.paused` to false to resume.";
    Hibernating => "`spec.hibernated` is true, and the pods are stopping.", WAIT;
    Hibernated => "The Cluster is [hibernated](../operations/hibernation.md): its pods are stopped, and its volumes are kept.",
        "Set the Cluster's `spec.hibernated` to false to resume.";
    Resuming => "The pods of a Cluster that was hibernated are starting.", WAIT;
    ChangeWaits => "The members could not apply a change of the PartitionGroup yet. The group runs unchanged.",
        "Wait. If it lasts, check the Cluster's conditions.";
    Deleting => "The PartitionGroup is being deleted.", "If it lasts, see the condition DeletionBlocked.";

    // Failures of the spec and of applying it.
    InvalidSpec => "The spec is invalid, or this version of the operator cannot parse it. Existing pods keep running.",
        "Correct the field that the message names.";
    NameTaken => "An object that the Cluster does not own has a name that the Cluster needs.",
        "Rename or delete the object that the message names, or use another Cluster name.";
    NameNotFreeYet => "Kubernetes is still deleting an object of an earlier Cluster of this name.",
        "Wait. If it lasts, check that object's finalizers.";
    ApplyRefused => "The API server rejected an object, because of validation, a quota or a policy.",
        "Correct what the message quotes. The cause is often in `spec.template`.";
    AuthorityUnusable => "The Secret `CLUSTER-ca` does not hold a usable certificate authority, so no certificates are issued.",
        "Store a matching CA certificate and PKCS #8 key, as PEM.";
    VolumeResizeRefused => "The storage class cannot [resize](../operations/scaling.md) the volumes.",
        "Allow expansion in the storage class, or set the size back.";
    DefaultPartitionGroupRefused => "`spec.defaultPartitionGroup` is not in effect, because the current default holds data.",
        "Set it back, or force it with the annotation `coterie.dev/force-default-partition-group: NAME`.";
    HibernationUnconfirmed => "`spec.hibernated` is not in effect, because in-memory partition groups would lose their data. The pods keep running.",
        "Set it back, or accept the loss with the annotation `coterie.dev/discard-in-memory-data: \"true\"`.";
    ReconcileFailed => "A read or write of the operator failed and is retried. Degraded becomes true with the second failure in a row.",
        "If it lasts, check the API server, the operator's permissions and its log.";
    FewerThanVoters => "`spec.replicas` is below `spec.managementVoters`.",
        "Lower `spec.managementVoters` too, or raise `spec.replicas`.";
    TooFewMembers => "`spec.replicas` leaves fewer members than a partition group has replicas.",
        "Lower that group's replicas, name other members in its `spec.raft.members`, or raise `spec.replicas`.";

    // Failures of pods and volumes.
    PodsNotCreated => "Kubernetes cannot create pods, usually because of a quota or a LimitRange.",
        "Raise the quota, or adjust the resources of the sidecar and the template.";
    PodsNotReady => "Pods are missing or not ready. For a PartitionGroup, its dedicated pods have not all joined or cannot be brought to the spec.",
        "See the message, and `problem` in the Cluster's `status.members`.";
    PodsNotStopped => "Pods of a hibernating Cluster have not stopped within `spec.progressDeadlineSeconds`.",
        "Check their nodes and finalizers. If a node is gone, delete the Node.";
    NodeDown => "A pod's node is not ready, or was deleted.",
        "Restore the node. If it is gone, delete the Node. Delete the pod's claim only if its volume is lost with the node.";
    Unschedulable => "The scheduler finds no node for a pod.", "Add capacity, or relax the template's scheduling rules.";
    ImagePullFailed => "A container's image cannot be pulled.", "Correct the image name or the pull secrets.";
    ContainerFailed => "A container cannot start, or has exited with an error.", "Read the container's log.";
    VolumePending => "A claim has no volume yet.", "See `kubectl describe pvc`.";
    NoDefaultStorageClass => "Claims name no storage class, and Kubernetes has no default class.",
        "Mark a class as the default, or recreate the Cluster with `spec.storage.storageClassName`.";
    MembersRefused => "A member's data directory is refused, for example because it belongs to another cluster.",
        "Restore the member's original volume. Delete its claim and pod only if the condition Degraded says that every partition serves without it.";
    MixedVolumes => "The members' volumes belong to different clusters.",
        "Give each member its original volume. A claim may hold the only copy of its cluster's data, so save it before you replace it.";
    DisruptionBudgetConflict => "Two [PodDisruptionBudgets](../operations/migrating.md) select a pod, so Kubernetes rejects every eviction.",
        "Delete your budget, or set `spec.disruptionBudget` to External and keep exactly one.";
    RolloutBlocked => "Your PodDisruptionBudget allows no eviction, so the rollout has stopped.",
        "Apply the fix in the message, for example `maxUnavailable: 1`.";
    PodsNotInjected => "Pods with the label `coterie.dev/inject` were created while the webhook was not registered.",
        "Install the operator with `injection.enabled`, then delete those pods.";
    ClientSidecarsFail => "Client sidecars cannot start, have failed, or are not ready after a minute.",
        "Apply the fix in the message. `kubectl describe pod` and the log of the container `coterie` have the details.";
    ClientsUnschedulable => "Pods with a client sidecar have found no node for a minute.",
        "Add nodes, or lower the requests of the pods or in `spec.clients.resources`.";
    EvictionUnsafe => "Evicting the named pods would take down a second replica, or a second pod of the application.",
        "Wait for the pods that the message names as down or not ready, or repair them.";

    // Failures of members and partitions.
    NoMemberAnswers => "No sidecar responds to the operator.",
        "Check that the pods run, and that the operator can reach their port 7301.";
    PartitionsWithoutQuorum => "Partitions have no leader with a quorum.",
        "Bring the members back. If a majority of the volumes is permanently lost, create a [Recovery](../operations/backup-and-recovery.md#recover-from-a-lost-majority).";
    ReplicasLag => "Replicas are behind or unreachable.", "Check the pods and the network of the members that host them.";
    WritesRefused => "Partitions reject writes, because [memory or disk space](../operations/capacity.md) is short or fewer than `minInSync` replicas are in sync. Or they are stalled: writes wait and none commits.",
        "Raise the memory limit or the volume size, delete data, bring the backups back, or repair the slow member. The message has the cause.";
    AuthorityExpires => "The Cluster's certificate authority expires within 30 days, or within a sixth of a shorter lifetime.",
        "Replace it in the Secret `CLUSTER-ca`. No pod restarts.";
    NotRenewed => "Members have less than a fifth of their certificate's lifetime left.",
        "Read their logs, and check that they can reach the operator's Service.";
    ClientsNotRenewed => "Client sidecars have the certificate authority or the address of an earlier installation of the operator, so they cannot renew their certificates.",
        "Recreate the pods that the message names, unless the operator updates them within minutes.";

    // Warnings.
    SidecarOutOfMemory => "The kernel killed a sidecar for exceeding its memory limit.",
        "Raise `spec.sidecar.resources.limits.memory`.";
    SidecarCpuLimited => "Something other than `spec.sidecar.resources` limits the sidecar's CPU, and a throttled sidecar misses heartbeats.",
        "Remove that limit, or set `spec.sidecar.resources.limits.cpu` to 1 or more.";
    QosClassLowered => "Pods would have the QoS class Guaranteed without their sidecar, and are Burstable with it.",
        "Give the sidecar [equal requests and limits](../operations/workloads.md#keep-a-pod-guaranteed) of CPU and memory.";
    ClocksApart => "A member's clock differs from the operator's by more than 10 s.", "Synchronize the nodes' clocks.";
    VersionSkew => "Sidecars are more than one minor version from the operator.",
        "[Upgrade](../operations/upgrade.md) the older of the two.";
    MachineVersionAboveLimit => "The active machine version is above `spec.sidecar.maxMachineVersion`, and it cannot be lowered.",
        "Raise or remove `spec.sidecar.maxMachineVersion`.";
    SurvivesNoFailure => "The Cluster has several pods and one voter.", "Set `spec.replicas` and `spec.managementVoters` to 3.";
    NamespacesNotWatched => "`spec.clients.namespaces` names other namespaces, but the operator watches only one.",
        "Install the operator without `watchNamespace`.";
    NoDefaultPartitionGroup => "Requests that name no partition group fail: there is no default, or it does not exist.",
        "Set or correct `spec.defaultPartitionGroup`, or create that PartitionGroup.";
    LeadProbesNotWrapped => "Probes fail while `coterie lead` waits. They are not wrapped, because the sidecar's image is pinned.",
        "Unpin the image, or annotate the template with `coterie.dev/lead-probes: \"true\"` if the image has `coterie probe`.";
    NoDisruptionBudget => "`spec.disruptionBudget` is External, and no budget selects the pods.",
        "Create a budget with `maxUnavailable: 1`, or set the field to Managed.";
    VotersShareNode => "Voters share a node and would fail together, although another node's labels and taints admit one.",
        "Follow the message, which names a pod to delete once no partition depends on it.";
    VotersShareZone => "Voters share a zone and would fail together, although a node in another zone admits one.",
        "Follow the message, which names a pod to delete once no partition depends on it.";
    VolumeResizePending => "Volumes have not reached the requested size.",
        "See `kubectl describe pvc`. To cancel, set `spec.storage.size` just above their capacity.";
    VolumesCannotShrink => "Volumes are larger than `spec.storage.size`, so a new member would get a smaller one.",
        "Raise `spec.storage.size` again.";
    NetworkPolicyOpen => "An earlier release has created the NetworkPolicy, with a rule that opens all ports but 7301 to every source.",
        "Admit the application's callers and Prometheus in [your own policy](../operations/security.md#networkpolicies), then set `spec.security.strictNetworkPolicy`. Or set `spec.security.networkPolicy` to false.";
    UnknownLogLevel => "A stored Cluster has a log level that a new Cluster could not have.", "Correct `spec.sidecar.logLevel`.";

    // PartitionGroups.
    ClusterNotFound => "The Cluster in `spec.clusterRef` does not exist.",
        "Create it, or recreate this object with another `spec.clusterRef`.";
    ClusterNotReady => "The Cluster has no management quorum, awaits its restore, is being deleted, or is invalid.",
        "See the Cluster's conditions. To unblock a deletion when the Cluster never comes back, delete the Cluster too.";
    NameConflict => "An older PartitionGroup or a profile of the Cluster has this name.",
        "Delete one of the two, or recreate this one with another `spec.name`.";
    Refused => "The members rejected the partition group or its client rules.", "Correct what the message quotes.";
    HoldsData => "The group holds primitives, and `spec.deletionPolicy` is Retain.",
        "Delete the primitives, or set `spec.deletionPolicy` to Delete.";
    OneCopyLeft => "An in-memory partition has no in-sync backup.", "Bring the backup's member back, or raise `spec.replicas` if it is 1.";
    NoCopyLeft => "All replicas of an in-memory partition have stopped. It restarts empty.",
        "Have the application restore the data.";
    Unknown => "No member reports the state of the group's partitions.", "See the condition Ready.";

    // Tenants.
    DefaultHeld => "A namespace keeps its former default partition group, so that its old and new pods do not each elect a leader.",
        "[Move the namespace](../operations/tenants.md#move-a-running-namespace) with the annotation `coterie.dev/move-namespaces`.";
    NamespaceNotAdmitted => "A client rule names a namespace whose pods get no sidecar.",
        "Correct the rule, or add the namespace to the Cluster's `spec.clients.namespaces`.";
    MembersUseOtherDefault => "The client sidecars of the Cluster's namespace keep this group as their default, from an earlier release or a forced change. Applications in member pods use another group, so a name can have a leader in each.",
        "[Move the namespace back](../operations/tenants.md#move-a-namespace-back) to the Cluster's default.";
    LeaderPartitionGroupWrong => "An entry of `spec.leaders` names a partition group that does not exist or serves no pod, or names none although tenants have different defaults.",
        "Set its `partitionGroup` to the one that the application uses.";
    QuotaFillingUp => "The group uses 80% of a [quota](../operations/tenants.md#set-quotas), or more.",
        "Delete data or stop pods, or raise `spec.quota`.";
    QuotasExceedCapacity => "The quotas together allow more memory or names than the Cluster has.",
        "Lower them, or raise `spec.sidecar.resources.limits.memory`.";
    QuotaMissing => "A Cluster with tenants has a partition group that can take all memory or names.",
        "Set `spec.quota` in its PartitionGroup. A [profile's group](../operations/tenants.md#close-the-group-of-a-profile) can have one too.";

    // Recoveries.
    NotNeeded => "Every partition has a majority, so there is nothing to recover.", "Delete the Recovery.";
    Waiting => "There is no plan yet, because the Cluster is hibernated, no member responds, or a running member has not reported its replicas.",
        "Resume the Cluster, or start a surviving member. If a silent member's node is gone, delete the Node.";
    Planned => "A recovery plan waits for confirmation.",
        "Check `status.lost`. If those members are permanently lost, copy `status.plan` to `spec.confirm`.";
    Recovering => "The lost members are discarded, and partitions resume from the surviving replicas.",
        "Wait, unless the message names a further step.";
    Recovered => "The Cluster has resumed without the lost members.",
        "Check the application's data: writes that only the lost members held are gone.";

    // Backups and restores.
    BackupPending => "The Backup waits for its Cluster, or for its Job to be admitted.", "Wait. If it lasts, check the Cluster or the quota that the message names.";
    BackupRunning => "A Job takes the backup.", "Wait. If its pod does not start, correct what the message quotes.";
    BackupCompleted => "The backup's file is complete.", NOTHING;
    BackupFailed => "A Backup has failed, and is not repeated. A schedule reports this until a later Backup completes.",
        "Correct what the message quotes, and [take another backup](../operations/backup-and-recovery.md).";
    BackupCopied => "A tool such as Velero has created the Backup again without its status, so it is skipped.",
        "Delete it. To restore the earlier file, set `storage` and `file` in `spec.bootstrap.backup`.";
    BackupCreated => "A schedule has created a Backup.", NOTHING;
    Scheduled => "Backups start on schedule, and the last one has not failed.", NOTHING;
    Suspended => "`spec.suspend` is true, so no backup starts.", "Set the ScheduledBackup's `spec.suspend` to false.";
    Restoring => "The Cluster serves nothing until `spec.bootstrap.backup` is restored.", "Wait. The message says for what.";
    RestoreFailed => "The backup cannot be restored, and the Cluster serves nothing. A failed Job is repeated after five minutes.",
        "Correct what the message quotes. To choose another backup, delete the Cluster and create it again.";
    Restored => "The Cluster has started from its backup.", NOTHING;
    DataPresent => "The Cluster's volumes already hold data, so the operator restores nothing over it.",
        "Nothing, unless you want the backup's data instead. In that case delete the Cluster and its claims, and create it again.";

    // Events only.
    LeaderChanged => "The management group or a partition has a new leader or term.", NOTHING;
    GroupLeaderChanged => "A group in `spec.leaders` has a new leader or term.", NOTHING;
    MemberAddressChanged => "A member's pod has a new IP address. Peers reach it by name.", NOTHING;
    VolumesAdopted => "A new Cluster continues with the retained volumes of a deleted Cluster of the same name.",
        "Nothing, unless you wanted an empty Cluster. In that case delete the Cluster and its claims, and create it again.";
    TimelineChanged => "The Cluster continues from a backup or from [copied volumes](../operations/backup-and-recovery.md#restore-volume-snapshots), with a new ID and higher terms.", NOTHING;
    DataLost => "A partition lost some or all acknowledged writes, because no complete replica was left.",
        "Have the application restore the data. Use a Raft group for data that must survive.";
}
