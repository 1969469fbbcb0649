package dev.coterie;

import dev.coterie.internal.Wire;

/** The state of the session on which a membership or a watch depends. */
public enum SessionState {
  /** The session is confirmed, and views are up to date. */
  LIVE,
  /** The session was not confirmed in time, and views may be stale. */
  SUSPENDED,
  /** The session has ended, and its memberships with it. */
  LOST;

  static SessionState of(Wire.SessionState state) {
    return switch (state) {
      case SESSION_STATE_LIVE -> LIVE;
      case SESSION_STATE_LOST -> LOST;
      case SESSION_STATE_SUSPENDED, SESSION_STATE_UNSPECIFIED, UNRECOGNIZED -> SUSPENDED;
    };
  }
}
