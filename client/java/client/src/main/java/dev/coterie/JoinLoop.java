package dev.coterie;

import java.util.concurrent.CompletableFuture;
import java.util.function.Function;

/** Gives a call of {@code lead} or {@code ownShards} one membership after another. It belongs to the I/O thread. */
final class JoinLoop {
  private static final long FAILED_JOIN_PAUSE_MS = 1_000;

  /** Asks for the next membership. It is compared by identity, because the work may throw the same code. */
  final CoterieException memberEnded = Errors.permanent("member_unknown", "the membership ended: join again");
  private final Scope scope;
  private final DistributedGroup group;
  private final IoLoop loop;

  JoinLoop(Scope scope, DistributedGroup group) {
    this.scope = scope;
    this.group = group;
    loop = group.caller.loop;
  }

  <T> CompletableFuture<T> run(JoinOptions options, Function<Membership, CompletableFuture<T>> use) {
    return loop.repeat(scope, error -> error == memberEnded, () -> Membership.join(scope, group, options)
        .exceptionallyCompose(this::retryAfter)
        .thenCompose(member -> Futures.andFinally(use.apply(member), () -> member.leave(new Scope()))));
  }

  /** Asks for the next membership, or fails with the error if that cannot help. */
  <T> CompletableFuture<T> retryAfter(Throwable error) {
    if (Errors.hasCode(error, "member_unknown", "group_unknown")) {
      return CompletableFuture.failedFuture(memberEnded);
    }
    if (!Errors.isTemporary(error) && !Errors.hasCode(error, "partition_group_unknown")) {
      return CompletableFuture.failedFuture(error);
    }

    if (!Errors.hasCode(error, "shutting_down")) {
      loop.warn("join failed, retrying group=" + LogText.quoted(group.name())
          + " error=" + LogText.quoted(Errors.unwrap(error).getMessage()), null);
    }
    return loop.delay(scope, FAILED_JOIN_PAUSE_MS).thenCompose(ignored -> CompletableFuture.failedFuture(memberEnded));
  }
}
