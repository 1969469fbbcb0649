package dev.coterie;

import dev.coterie.internal.Wire;
import java.util.Map;
import java.util.Optional;
import java.util.OptionalLong;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;

/**
 * A membership of this process. It ends when the process exits, the connection breaks or the sidecar loses its session.
 * Then join again, as {@link Election#lead} does.
 */
public final class LocalMember extends GroupMember implements AutoCloseable {
  private final Membership membership;

  LocalMember(Membership membership) {
    super(membership.group, membership.info());
    this.membership = membership;
  }

  /**
   * Returns the term if this member may act as leader at this moment. If the process is paused after the check, only
   * the term protects the resource, as a fencing token.
   */
  public OptionalLong guard() {
    return membership.guard();
  }

  /** Returns whether {@link #guard()} has a term. */
  public boolean isLeader() {
    return guard().isPresent();
  }

  /** Returns the fence for {@link DistributedMap#fenced} if this member leads at this moment. */
  public Optional<Fence> fence() {
    return guard().stream().mapToObj(group.election()::fence).findAny();
  }

  /** Returns why this member is no candidate for the moment: it was silent, or its cancelled work still runs. */
  public Optional<String> suspension() {
    return Values.name(membership.suspension);
  }

  /** Calls the listener with the member's state, and again at each change, until the membership has ended. */
  public Subscription onLeadership(Consumer<Leadership> listener) {
    Arguments.required("listener", listener);
    return Subscription.start(group.caller.loop, subscription -> {
      var last = new AtomicReference<Leadership>();
      subscription.markReady();
      return membership.changes.until(subscription.scope, () -> {
        Leadership state = membership.leadership();
        if (!state.equals(last.getAndSet(state))) {
          subscription.deliver(() -> listener.accept(state));
        }
        return state.session() == SessionState.LOST;
      });
    });
  }

  /** Works as {@link Election#lead} does, but stays a member, and fails with {@code member_unknown} if that ends. */
  public <T> CompletableFuture<T> lead(LeaderWork<T> work) {
    Arguments.required("work", work);
    return group.caller.claim(scope -> new Leading<>(scope, group, work).as(membership));
  }

  /** Gives up a term at once, unless it has not begun. The member moves to the end of the election order. */
  public CompletableFuture<Void> release(long term) {
    membership.renounceBegun(Arguments.atLeast("term", term, 1));
    return group.caller.run(Route.RELEASE, scope -> membership.release(scope, term));
  }

  /** Replaces the member's metadata. */
  public CompletableFuture<MemberInfo> setMetadata(Map<String, String> metadata) {
    var request = Wire.SetMetadataRequest.newBuilder().setGroup(group.name()).setPartitionGroup(group.partitionGroup)
        .setMember(id()).putAllMetadata(JoinOptions.checked(metadata));
    return group.caller.request(Route.SET_METADATA, request, changed -> info = MemberInfo.of(changed));
  }

  /** Completes when the membership has ended, for whatever reason. */
  public CompletableFuture<Void> ended() {
    return membership.reportedEnd.copy();
  }

  /** Leaves the group. The membership ends even if this fails or is cancelled. */
  public CompletableFuture<Void> leave() {
    membership.renounce(Long.MAX_VALUE);
    if (membership.ended.isDone()) {
      return Futures.done();
    }
    return group.caller.run(Route.LEAVE,
        scope -> membership.leave(scope).thenCompose(ignored -> group.view.catchUp(scope, id(), false)));
  }

  /** Calls {@link #leave()}, and waits for it. */
  @Override
  public void close() {
    Futures.await(leave());
  }

  void abandon() {
    membership.abandon();
  }
}
