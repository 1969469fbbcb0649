package dev.coterie;

/**
 * A member's leadership and session.
 *
 * @param term the term in which it leads, or else the latest that it knows
 * @param releasing whether it was asked to stop leading, and to call {@link LocalMember#release}
 */
public record Leadership(boolean leads, long term, boolean releasing, SessionState session) {}
