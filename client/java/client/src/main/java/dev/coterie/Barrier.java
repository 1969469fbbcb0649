package dev.coterie;

import dev.coterie.internal.Wire;
import java.util.concurrent.CompletableFuture;

/** A barrier that opens when a group has a number of members. Every member counts, however it joined. */
public final class Barrier {
  private final DistributedGroup group;
  private final int size;

  Barrier(DistributedGroup group, int size) {
    this.group = group;
    this.size = size;
  }

  /**
   * Joins the group, and waits until it has had enough members, even if some have left since. Cancelling leaves the
   * group. It fails with {@code member_unknown} if the membership ends first.
   */
  public CompletableFuture<LocalMember> enter() {
    return enter(JoinOptions.defaults());
  }

  /** Works as {@link #enter()} does, and joins with options. */
  public CompletableFuture<LocalMember> enter(JoinOptions options) {
    Arguments.required("options", options);
    return group.joins.start(Route.WAIT_FOR_MEMBERS, (scope, joined) -> joinAndWait(scope, options, joined));
  }

  /** Completes when the group has enough members. It does not join, and waits for a group that does not exist yet. */
  public CompletableFuture<Void> opened() {
    return group.caller.run(Route.WAIT_FOR_MEMBERS, scope -> waitAs(scope, 0));
  }

  private CompletableFuture<LocalMember> joinAndWait(
      Scope scope, JoinOptions options, CompletableFuture<Membership> joined) {
    CompletableFuture<Membership> joining = Membership.join(scope, group, options.outlastingDrain());
    joining.thenAccept(joined::complete);
    return joining.thenCompose(member -> waitAs(scope, member.id())
        .whenComplete((ignored, error) -> {
          if (error != null) {
            member.abandon();
          }
        }).thenApply(ignored -> new LocalMember(member)));
  }

  private CompletableFuture<Void> waitAs(Scope scope, long member) {
    var request = Wire.WaitForMembersRequest.newBuilder().setGroup(group.name()).setPartitionGroup(group.partitionGroup)
        .setMembers(size).setMember(member).setWaitMs(Arguments.DURATION_MAX.toMillis());
    return size == 0 ? Futures.done() : group.caller.await(scope, Route.WAIT_FOR_MEMBERS, request);
  }
}
