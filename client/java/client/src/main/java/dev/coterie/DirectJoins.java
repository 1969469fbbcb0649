package dev.coterie;

import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.BiFunction;

/** The joins of a group whose members the application gets, each from its call to the end of its membership. */
final class DirectJoins {
  private final DistributedGroup group;
  /** A join that fails completes with null. Only the I/O thread changes them. */
  private final Set<CompletableFuture<Membership>> joins = ConcurrentHashMap.newKeySet();

  DirectJoins(DistributedGroup group) {
    this.group = group;
  }

  /** Runs the steps of a join. They complete the given future as soon as the member exists. */
  CompletableFuture<LocalMember> start(
      Route<?> traced, BiFunction<Scope, CompletableFuture<Membership>, CompletableFuture<LocalMember>> steps) {
    return group.caller.grant(traced, group.name(), scope -> {
      var joined = new CompletableFuture<Membership>();
      joins.add(joined);
      joined.thenCompose(member -> member == null ? Futures.done() : member.ended)
          .whenComplete((ignored, error) -> joins.remove(joined));
      return steps.apply(scope, joined).whenComplete((member, error) -> joined.complete(null));
    }, LocalMember::abandon);
  }

  /** The I/O thread takes calls in order, so it knows exactly the joins that came before this call. */
  CompletableFuture<Void> leaveAll() {
    for (CompletableFuture<Membership> joined : joins) {
      Membership member = joined.getNow(null);
      if (member != null) {
        member.renounce(Long.MAX_VALUE);
      }
    }

    CompletableFuture<Void> left = group.caller.run(Route.LEAVE, scope -> CompletableFuture.allOf(joins.stream()
        .map(joined -> joined.thenCompose(member -> leave(scope, member))).toArray(CompletableFuture[]::new)));
    return left.exceptionallyCompose(error -> Errors.isClosed(error) ? Futures.done() : left);
  }

  private CompletableFuture<Void> leave(Scope scope, Membership member) {
    return member == null
        ? Futures.done()
        : member.leave(scope).thenCompose(ignored -> group.view.catchUp(scope, member.id(), false));
  }
}
