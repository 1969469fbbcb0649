package dev.coterie;

import dev.coterie.internal.Wire;
import java.time.Instant;
import java.util.Map;

/**
 * The details of a group member.
 *
 * @param sidecar the name of the sidecar through which it joined
 * @param candidate whether it may be elected
 */
public record MemberInfo(
    long id, Map<String, String> metadata, String zone, String sidecar, Instant joined, boolean candidate) {

  static MemberInfo of(Wire.Member member) {
    return new MemberInfo(member.getId(), Map.copyOf(member.getMetadataMap()), member.getZone(), member.getSidecar(),
        Instant.ofEpochMilli(member.getJoinedMs()), member.getCandidate());
  }
}
