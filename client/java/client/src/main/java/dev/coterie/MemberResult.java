package dev.coterie;

import java.util.Optional;

/**
 * One member's outcome of a message or a task for all members.
 *
 * @param reply null if the member has only acknowledged, or has an error
 */
public record MemberResult<R>(long member, R reply, Optional<CoterieException> error) {}
