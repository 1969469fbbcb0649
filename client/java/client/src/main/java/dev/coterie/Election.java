package dev.coterie;

import dev.coterie.internal.Wire;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.OptionalLong;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import java.util.stream.Collectors;

/** The leader election of a group. Its listeners and views only inform: to act as leader, use {@link #lead}. */
public final class Election {
  private final DistributedGroup group;
  private final GroupView briefView;

  /**
   * The leader of a term.
   *
   * @param member the leader's ID, or 0 while the group has none
   */
  public record Leader(long member, long term) {}

  /**
   * One term in a group's history.
   *
   * @param cause why it ended, such as {@code left} or {@code session_expired}
   * @param reason what was said when the leader was asked to step down
   */
  public record TermInfo(
      long term, long leader, String sidecar, Instant elected, Optional<Instant> ended, String cause, String reason) {}

  Election(DistributedGroup group) {
    this.group = group;
    briefView = new GroupView(group, true);
  }

  /**
   * Joins the group, runs the work on a thread of its own while the member leads, and leaves when the work has ended.
   *
   * <p>The thread is interrupted when leadership is lost, the leader is asked to step down, or the future is cancelled.
   * Leadership is released only after the work has returned. The result of interrupted work is discarded, and it
   * restarts at the next election. The call waits for a missing sidecar or quorum, and joins again after a loss.
   * While interrupted work takes more than a second to return, the member is no candidate. See {@link Cancellation}.
   *
   * @return the work's result or exception
   */
  public <T> CompletableFuture<T> lead(LeaderWork<T> work) {
    return lead(JoinOptions.defaults(), work);
  }

  /** Works as {@link #lead(LeaderWork)} does, and joins with options. */
  public <T> CompletableFuture<T> lead(JoinOptions options, LeaderWork<T> work) {
    Arguments.required("options", options);
    Arguments.required("work", work);
    return group.caller.claim(scope -> new Leading<>(scope, group, work).asNewMembers(options));
  }

  /** Returns the term if a member of this client may act as leader at this moment. See {@link LocalMember#guard}. */
  public OptionalLong guard() {
    return group.memberships.stream().flatMapToLong(member -> member.guard().stream()).max();
  }

  /** Returns whether {@link #guard()} has a term. */
  public boolean isLeader() {
    return guard().isPresent();
  }

  /** Returns why a member of this client is suspended. See {@link LocalMember#suspension}. */
  public Optional<String> suspension() {
    return group.memberships.stream().flatMap(member -> Values.name(member.suspension).stream()).findAny();
  }

  /** Reads the IDs of the group's suspended members, each with the reason. */
  public CompletableFuture<Map<Long, String>> suspensions() {
    return group.caller.run(Route.GET_GROUP, scope -> group.read(scope, group.getRequest()),
        found -> found.getMembersList().stream()
            .filter(member -> !member.getSuspension().isEmpty())
            .collect(Collectors.toUnmodifiableMap(Wire.Member::getId, Wire.Member::getSuspension)));
  }

  /** Returns the fence of a term for {@link DistributedMap#fenced}. */
  public Fence fence(long term) {
    return new Fence(group.fence(Arguments.atLeast("term", term, 1)));
  }

  /** Returns the latest term, or 0 before the first. It is kept up to date as {@link DistributedGroup#members} is. */
  public long term() {
    return group.view.read().term;
  }

  /** Returns the leader, if there is one. It is kept up to date as {@link DistributedGroup#members} is. */
  public Optional<GroupMember> leader() {
    return group.view.read().leadingMember();
  }

  /** Calls the listener with the current term, and with each new one before its leader is reported. */
  public Subscription onTerm(Consumer<Long> listener) {
    return group.view.listen(group.view.terms, listener);
  }

  /** Calls the listener with the current leader, and with the leader of each new term. */
  public Subscription onElection(Consumer<GroupMember> listener) {
    return group.view.listen(group.view.elections, listener);
  }

  /**
   * Calls the listener with the current leader and term, and at each change, also when nobody leads. It does not follow
   * the members, so its cost does not grow with the group. Elections in quick succession may arrive as one change.
   */
  public Subscription onLeader(Consumer<Leader> listener) {
    return briefView.listen(briefView.leaders, listener);
  }

  /** Asks the leader to release. The next member is elected once it has, or after the group's release timeout. */
  public CompletableFuture<GroupInfo> stepDown(String reason) {
    var request = Wire.StepDownRequest.newBuilder().setGroup(group.name()).setPartitionGroup(group.partitionGroup)
        .setReason(Arguments.required("reason", reason));
    return group.change(Route.STEP_DOWN, request);
  }

  /** Asks the leader of a term to release, and fails with {@code stale_term} if that is not the current term. */
  public CompletableFuture<GroupInfo> stepDown(long term, String reason) {
    var request = Wire.StepDownRequest.newBuilder().setGroup(group.name()).setPartitionGroup(group.partitionGroup)
        .setIfTerm(Arguments.atLeast("term", term, 1)).setReason(Arguments.required("reason", reason));
    return group.change(Route.STEP_DOWN, request);
  }

  /** Makes a member the next leader, ahead of older candidates. */
  public CompletableFuture<GroupInfo> promote(long member, String reason) {
    var request = Wire.PromoteRequest.newBuilder().setGroup(group.name()).setPartitionGroup(group.partitionGroup)
        .setMember(Arguments.atLeast("member", member, 1)).setReason(Arguments.required("reason", reason));
    return group.change(Route.PROMOTE, request);
  }

  /** Sets whether a member may be elected. A leader that stops being a candidate is asked to release. */
  public CompletableFuture<MemberInfo> setCandidate(long member, boolean candidate) {
    var request = Wire.SetCandidateRequest.newBuilder().setGroup(group.name()).setPartitionGroup(group.partitionGroup)
        .setMember(Arguments.atLeast("member", member, 1)).setCandidate(candidate);
    return group.caller.request(Route.SET_CANDIDATE, request, MemberInfo::of);
  }

  /** Lists the last terms, the latest first. */
  public CompletableFuture<List<TermInfo>> terms() {
    var request = Wire.ListTermsRequest.newBuilder().setGroup(group.name()).setPartitionGroup(group.partitionGroup);
    return group.caller.list(Route.LIST_TERMS, request, page -> null, Wire.ListTermsResponse::getTermsList,
        term -> new TermInfo(term.getTerm(), term.getLeader(), term.getSidecar(),
            Instant.ofEpochMilli(term.getElectedMs()), Values.time(term.getEndedMs()), term.getCause(),
            term.getReason()));
  }
}
