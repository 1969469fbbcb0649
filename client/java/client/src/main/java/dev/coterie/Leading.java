package dev.coterie;

import java.util.concurrent.CompletableFuture;

/**
 * One call of {@code lead}.
 *
 * <pre>
 * join ──▶ wait for a term ──▶ work ──▶ release ──▶ leave
 *   ▲          │      ▲                   │
 *   └── ended ─┘      └── interrupted ────┘
 * </pre>
 */
final class Leading<T> {
  private final Scope scope;
  private final DistributedGroup group;
  private final IoLoop loop;
  private final LeaderWork<T> work;
  /** These two are compared by identity, because the work may throw the same codes. */
  private final CoterieException termEnded = Errors.temporary("leadership_ended", "the term has ended");
  private final CoterieException memberEnded = Errors.permanent("member_unknown", "the membership ended: join again");

  Leading(Scope scope, DistributedGroup group, LeaderWork<T> work) {
    this.scope = scope;
    this.group = group;
    this.work = work;
    loop = group.caller.loop;
  }

  CompletableFuture<T> asNewMembers(JoinOptions options) {
    return loop.repeat(scope, error -> error == memberEnded, () -> join(options).thenCompose(member -> {
      member.isManaged = true;
      return Futures.andFinally(as(member), () -> member.leave(new Scope()));
    }));
  }

  CompletableFuture<T> as(Membership member) {
    return loop.repeat(scope, error -> error == termEnded, () -> member.changes
        .until(scope, () -> member.ended.isDone() || usableTerm(member) != 0)
        .thenCompose(ignored -> workForOneTerm(member)));
  }

  private CompletableFuture<Membership> join(JoinOptions options) {
    return Membership.join(scope, group, options).exceptionallyCompose(error -> Membership
        .pauseAfterFailedJoin(scope, group, error).thenCompose(after -> CompletableFuture.failedFuture(memberEnded)));
  }

  private CompletableFuture<T> workForOneTerm(Membership member) {
    long term = usableTerm(member);
    if (term == 0) {
      return CompletableFuture.failedFuture(member.ended.isDone() ? memberEnded : termEnded);
    }

    InterruptibleWork<T> running = loop.start(() -> workWithin(member, term));
    member.changes.until(scope, () -> usableTerm(member) != term)
        .whenComplete((ignored, cancelled) -> running.interrupt(cancelled == null ? termEnded : cancelled));

    CompletableFuture<T> outcome = Futures.ended(running.result).thenCompose(
        ignored -> running.interruption() == null
            ? running.result
            : CompletableFuture.failedFuture(running.interruption()));
    // No other member can lead before the release. After a cancellation it gets one more call.
    return Futures.andFinally(outcome, () -> loop.repeat(
        scope, Errors::isTemporary, () -> member.ended.isDone() ? Futures.done() : member.release(new Scope(), term)));
  }

  /** Work that checks the guard can end before its interrupt arrives. Its outcome is discarded all the same. */
  private T workWithin(Membership member, long term) throws Exception {
    try {
      T result = work.run(term);
      if (member.guard().orElse(0) == term) {
        return result;
      }
    } catch (Exception failure) {
      if (member.guard().orElse(0) == term) {
        throw failure;
      }
    }
    throw termEnded;
  }

  private static long usableTerm(Membership member) {
    Leadership state = member.leadership();
    return state.leads() && !state.releasing() ? state.term() : 0;
  }
}
