package dev.coterie;

/** How the calls of a method are sent and repeated. */
enum CallPolicy {
  READ, WRITE, RENEWAL, RELEASE, SETTLEMENT, SIGNAL, MESSAGE, ACQUIRE, WAIT, PERMIT_WAIT;

  /** The longest timeout that a sidecar accepts. */
  private static final long ATTEMPT_MAX_MS = 60_000;
  private static final long ATTEMPT_MS = 5_000;
  /** Outlasts an election: a lost settlement would leave the task with a consumer that considers it settled. */
  private static final long SETTLEMENT_MS = 20_000;

  /** The others keep or end a claim, or wait, so they must not queue behind calls to an unavailable partition. */
  boolean isOrdinary() {
    return this == READ || this == WRITE;
  }

  boolean isDeduplicated() {
    return this == WRITE || this == RELEASE || this == SETTLEMENT || this == ACQUIRE;
  }

  boolean isCancellable() {
    return this == MESSAGE || this == ACQUIRE || this == WAIT || this == PERMIT_WAIT;
  }

  boolean hasOneAttempt() {
    return this == SIGNAL || this == PERMIT_WAIT;
  }

  long attemptTimeoutMs() {
    return this == MESSAGE || this == ACQUIRE ? ATTEMPT_MAX_MS : ATTEMPT_MS;
  }

  /** Returns the limit of the whole call, or 0 for none. */
  long timeoutMs(long clientTimeoutMs) {
    return switch (this) {
      case ACQUIRE, WAIT, PERMIT_WAIT -> 0;
      case SETTLEMENT -> Math.max(clientTimeoutMs, SETTLEMENT_MS);
      case READ, WRITE, RENEWAL, RELEASE, SIGNAL, MESSAGE -> clientTimeoutMs;
    };
  }
}
