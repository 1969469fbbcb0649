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
 *
 * <p>Overdue work suspends the member until it returns, and also each later member of this call.
 */
final class Leading<T> {
  private final Scope scope;
  private final DistributedGroup group;
  private final IoLoop loop;
  private final LeaderWork<T> work;
  private final JoinLoop joins;
  /** It is compared by identity, because the work may throw the same code. */
  private final CoterieException termEnded = Errors.temporary("leadership_ended", "the term has ended");
  private CompletableFuture<Void> workReturned = Futures.done();
  private long workTerm;

  Leading(Scope scope, DistributedGroup group, LeaderWork<T> work) {
    this.scope = scope;
    this.group = group;
    this.work = work;
    loop = group.caller.loop;
    joins = new JoinLoop(scope, group);
  }

  CompletableFuture<T> asNewMembers(JoinOptions options) {
    return Futures.andFinally(joins.run(options, this::workInEachTerm), () -> workReturned);
  }

  CompletableFuture<T> as(Membership member) {
    return Futures.andFinally(workInEachTerm(member), () -> workReturned);
  }

  private CompletableFuture<T> workInEachTerm(Membership member) {
    if (!workReturned.isDone()) {
      member.reportUnfinished(workTerm, workReturned);
    }
    return loop.repeat(scope, error -> error == termEnded, () -> member.changes
        .until(scope, () -> member.ended.isDone() || usableTerm(member) != 0)
        .thenCompose(ignored -> workForOneTerm(member)));
  }

  private CompletableFuture<T> workForOneTerm(Membership member) {
    long term = usableTerm(member);
    if (term == 0) {
      return CompletableFuture.failedFuture(member.ended.isDone() ? joins.memberEnded : termEnded);
    }

    Supervisor.Run<T> run = group.caller.supervisor.start(() -> workWithin(member, term));
    workTerm = term;
    workReturned = Futures.ended(run.result);
    member.changes.until(scope, () -> usableTerm(member) != term).whenComplete((ignored, cancelled) -> {
      member.cancelledTerm = term;
      run.cancel(cancelled == null ? termEnded : cancelled);
    });

    CompletableFuture<Void> outlastedMember = run.overdue.thenCompose(ignored -> {
      loop.warn("cancelled work has not returned group=" + LogText.quoted(group.name()) + " term=" + term, null);
      member.reportUnfinished(term, workReturned);
      return Futures.ended(member.ended);
    });
    CompletableFuture<T> outcome = CompletableFuture.anyOf(workReturned, outlastedMember).thenCompose(
        ignored -> run.interruption() == null ? run.result : CompletableFuture.failedFuture(run.interruption()));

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
    return state.leads() && !state.releasing() && state.term() > member.cancelledTerm ? state.term() : 0;
  }
}
