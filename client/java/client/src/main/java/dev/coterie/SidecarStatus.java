package dev.coterie;

import dev.coterie.internal.Wire;

/**
 * The cluster as one sidecar sees it.
 *
 * @param member the sidecar's name
 * @param state such as {@code running}, {@code waiting_for_members} or {@code draining}
 * @param reason why the sidecar is not running
 * @param hasQuorum whether the sidecar knows partitions, and each has a quorum
 */
public record SidecarStatus(
    String member, String cluster, String clusterId, String version, String state, String reason, boolean hasQuorum) {

  static SidecarStatus of(Wire.StatusResponse status) {
    var partitions = status.getPartitionGroupsList().stream().flatMap(group -> group.getPartitionsList().stream());
    boolean hasQuorum = status.getPartitionGroupsCount() > 0 && partitions.allMatch(Wire.PartitionStatus::getHasQuorum);
    return new SidecarStatus(status.getMember(), status.getCluster(), status.getClusterId(), status.getVersion(),
        status.getState(), status.getReason(), hasQuorum);
  }
}
