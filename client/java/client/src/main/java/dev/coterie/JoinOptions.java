package dev.coterie;

import dev.coterie.internal.Wire;
import java.time.Duration;
import java.util.Map;

/** The options of a join. They are immutable. */
public final class JoinOptions {
  final Wire.JoinRequest wire;

  private JoinOptions(Wire.JoinRequest.Builder wire) {
    this.wire = wire.build();
  }

  /** Returns a candidate without metadata, in the sidecar's zone. */
  public static JoinOptions defaults() {
    return new JoinOptions(Wire.JoinRequest.newBuilder().setConfirmTimeoutMs(0));
  }

  /** Sets the application's own data, up to 16 KiB. */
  public JoinOptions withMetadata(Map<String, String> metadata) {
    return new JoinOptions(wire.toBuilder().clearMetadata().putAllMetadata(checked(metadata)));
  }

  /** Sets the member's failure domain. */
  public JoinOptions withZone(String zone) {
    return new JoinOptions(wire.toBuilder().setZone(Arguments.text("zone", zone)));
  }

  /** Sets whether the member may be elected. */
  public JoinOptions withCandidate(boolean candidate) {
    return new JoinOptions(wire.toBuilder().setCandidate(candidate));
  }

  /**
   * Sets how long this process may be frozen, as in a debugger, before another member leads: 1 s to 1 h. The default,
   * zero, is the session timeout.
   */
  public JoinOptions withConfirmTimeout(Duration timeout) {
    return new JoinOptions(wire.toBuilder().setConfirmTimeoutMs(Arguments.millis("timeout", timeout)));
  }

  JoinOptions outlastingDrain() {
    return new JoinOptions(wire.toBuilder().setOutlastsDrain(true));
  }

  static Map<String, String> checked(Map<String, String> metadata) {
    Arguments.required("metadata", metadata)
        .forEach((key, value) -> Arguments.text("metadata[" + Arguments.text("metadata key", key) + "]", value));
    return metadata;
  }
}
