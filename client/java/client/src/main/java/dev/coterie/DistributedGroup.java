package dev.coterie;

import com.google.protobuf.MessageLite;
import dev.coterie.internal.Wire;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Consumer;

/** A set of members with at most one leader, with task queues and messages. The handle holds no membership. */
public final class DistributedGroup {
  final Caller caller;
  final Handles handles;
  final String partitionGroup;
  final GroupView view;
  /** The members that have joined through this handle. */
  final Set<Membership> memberships = ConcurrentHashMap.newKeySet();
  final DirectJoins joins = new DirectJoins(this);
  private final String name;
  private final Election election;
  private final TaskService tasks = new TaskService(this);
  private final MessageClient messages = new MessageClient(this, 0);

  private DistributedGroup(Caller caller, Handles handles, String name, String partitionGroup) {
    this.caller = caller;
    this.handles = handles;
    this.name = name;
    this.partitionGroup = partitionGroup;
    view = new GroupView(this, false);
    election = new Election(this);
  }

  static DistributedGroup of(Caller caller, Handles handles, String name, String partitionGroup) {
    return handles.get(() -> new DistributedGroup(caller, handles, name, partitionGroup),
        DistributedGroup.class, name, partitionGroup);
  }

  /** Returns the group's name. */
  public String name() {
    return name;
  }

  /** Returns the group of the same name in another partition group. */
  public DistributedGroup inPartitionGroup(String other) {
    return of(caller, handles, name, Arguments.text("partitionGroup", other));
  }

  /** Joins the group as a candidate, and creates it if it does not exist. Each call adds a separate member. */
  public CompletableFuture<LocalMember> join() {
    return join(JoinOptions.defaults());
  }

  /** Joins with metadata, which every member and observer can read. */
  public CompletableFuture<LocalMember> join(Map<String, String> metadata) {
    return join(JoinOptions.defaults().withMetadata(metadata));
  }

  /** Joins with options. A cancelled join leaves no member behind. */
  public CompletableFuture<LocalMember> join(JoinOptions options) {
    Arguments.required("options", options);
    return joins.start(Route.JOIN, (scope, joined) -> Membership.join(scope, this, options).thenCompose(member -> {
      joined.complete(member);
      return view.catchUp(scope, member.id(), true).thenApply(ignored -> new LocalMember(member));
    }));
  }

  /**
   * Removes the members of this handle's earlier joins, also of those that have not completed yet. It ends neither
   * {@link Election#lead} nor {@link #ownShards}.
   */
  public CompletableFuture<Void> leave() {
    return joins.leaveAll();
  }

  /**
   * Returns the members in join order, as an unmodifiable collection that a watch keeps up to date. It is empty while
   * the group does not exist, and stale while {@link #state()} is not live. Its first use waits for the sidecar.
   */
  public Collection<GroupMember> members() {
    return view.liveMembers();
  }

  /** Returns one of {@link #members()}. */
  public Optional<GroupMember> member(long id) {
    return Optional.ofNullable(view.read().members.get(id));
  }

  /** Returns whether {@link #members()}, the term and the leader are up to date. */
  public SessionState state() {
    return view.read().session;
  }

  /**
   * Calls the listener for each member that joins once the subscription is {@link Subscription#ready ready}.
   *
   * <p>As a join does, it creates a missing group with the default configuration. So do {@link #onLeave},
   * {@link #onStateChange}, {@link Election#onTerm} and {@link Election#onElection}. After a deletion they wait for a
   * new group, and report how that differs from the old one.
   */
  public Subscription onJoin(Consumer<GroupMember> listener) {
    return view.listen(view.joins, listener);
  }

  /** Calls the listener for each member that leaves or fails. */
  public Subscription onLeave(Consumer<GroupMember> listener) {
    return view.listen(view.leaves, listener);
  }

  /** Calls the listener at each change of {@link #state()}. */
  public Subscription onStateChange(Consumer<SessionState> listener) {
    return view.listen(view.sessions, listener);
  }

  /** Reports the group's current state, and then every change. It ends with the group, which must exist. */
  public Subscription watch(Consumer<GroupEvent> listener) {
    return watch("", listener);
  }

  /** Reports the changes after the event with this ID. If that is too old, it starts with a resync. */
  public Subscription watch(String after, Consumer<GroupEvent> listener) {
    Arguments.text("after", after);
    Arguments.required("listener", listener);
    return Subscription.start(caller.loop, subscription -> new GroupWatch(this, after, false,
        event -> subscription.deliver(() -> listener.accept(event))).start(subscription));
  }

  /** Returns the group's leader election. */
  public Election election() {
    return election;
  }

  /**
   * Joins, and runs the work on a thread of its own for each of the group's shards that this process owns.
   *
   * <p>The thread is interrupted when its shard must move or is lost. A shard is released only after its work and
   * handlers have returned. Work that ends early runs again after a second, and a shard whose work keeps throwing goes
   * to another member. Each run has a {@link Cancellation}. The worker waits for a missing sidecar or quorum, and joins
   * again after a loss.
   *
   * <p>A run waits up to 5 s for the shard's earlier one to return. It then starts beside it, as in another process,
   * and always with a higher token: a shard whose token is unchanged is released first.
   *
   * @param count the group's number of shards, 1 to 4,096, which the first member fixes
   */
  public ShardWorker ownShards(int count, ShardWork work) {
    return ownShards(count, ShardOptions.defaults(), work);
  }

  /** Works as {@link #ownShards(int, ShardWork)} does, with options. */
  public ShardWorker ownShards(int count, ShardOptions options, ShardWork work) {
    return new ShardWorker(new ShardRuns(this, count, options, work));
  }

  /** Reads the owners of all shards. */
  public CompletableFuture<Shards> shards() {
    var request = Wire.GetShardsRequest.newBuilder().setGroup(name).setPartitionGroup(partitionGroup);
    return caller.request(Route.GET_SHARDS, request, Shards::of);
  }

  /** Lists the shards that their owners have given up lately, by index. */
  public CompletableFuture<List<ShardFailure>> shardFailures() {
    var request = Wire.GetShardsRequest.newBuilder().setGroup(name).setPartitionGroup(partitionGroup);
    return caller.list(Route.GET_SHARDS, request, page -> null, Wire.Shards::getFailuresList, ShardFailure::of);
  }

  /** Reads a key's shard and its owner. It fails with {@code member_unreachable} until a member takes shards. */
  public CompletableFuture<ShardOwner> owner(String key) {
    var request = Wire.GetShardsRequest.newBuilder().setGroup(name).setPartitionGroup(partitionGroup)
        .setKey(Arguments.text("key", key));
    return caller.request(Route.GET_SHARDS, request, found -> Shards.of(found).owners().stream().findAny()
        .orElseThrow(() -> Errors.temporary("member_unreachable", "no member of " + name + " has taken shards yet")));
  }

  /** Reports the owners of all shards, then those that change, and all again after a break. It ends with the group. */
  public Subscription watchShards(Consumer<Shards> listener) {
    Arguments.required("listener", listener);
    return Subscription.start(caller.loop, subscription -> new ShardWatch(this,
        shards -> subscription.deliver(() -> listener.accept(Shards.of(shards)))).start(subscription));
  }

  /** Returns the group's task queues. Producers need a group that exists, and consumers wait for it. */
  public TaskService tasks() {
    return tasks;
  }

  /** Returns the messages to the leader, to a key's owner, or to all members. */
  public MessageClient messages() {
    return messages;
  }

  /** Returns the messages of the member with this ID. */
  public MessageService messages(long member) {
    Arguments.atLeast("member", member, 1);
    return handles.get(() -> new MessageService(this, member), MessageService.class, this, member);
  }

  /** Returns a barrier that opens when the group has so many members. */
  public Barrier barrier(int members) {
    Arguments.atLeast("members", members, 0);
    return new Barrier(this, members);
  }

  /** Creates the group if it does not exist. */
  public CompletableFuture<GroupInfo> create() {
    return change(Route.CREATE_GROUP, createRequest());
  }

  /** Creates the group, and fails with {@code exists_differently} if it exists with another configuration. */
  public CompletableFuture<GroupInfo> create(GroupConfig config) {
    return create(config, Replication.defaults());
  }

  /** Creates the group with replication that differs from its partition group's. */
  public CompletableFuture<GroupInfo> create(GroupConfig config, Replication replication) {
    var request = createRequest().setConfig(Arguments.required("config", config).wire())
        .setReplication(Arguments.required("replication", replication).wire);
    return change(Route.CREATE_GROUP, request);
  }

  /** Replaces the group's configuration. */
  public CompletableFuture<GroupInfo> configure(GroupConfig config) {
    var request = Wire.ConfigureGroupRequest.newBuilder().setGroup(name).setPartitionGroup(partitionGroup)
        .setConfig(Arguments.required("config", config).wire());
    return change(Route.CONFIGURE_GROUP, request);
  }

  /** Reads the members, the leader and the term. The read is linearizable. */
  public CompletableFuture<GroupInfo> get() {
    return get(Consistency.LINEARIZABLE);
  }

  /** Reads the group with the given consistency. */
  public CompletableFuture<GroupInfo> get(Consistency consistency) {
    var request = getRequest().setConsistency(Arguments.required("consistency", consistency).wire);
    return caller.run(Route.GET_GROUP, scope -> read(scope, request), GroupInfo::of);
  }

  /** Removes a member. A leader is first asked to release. */
  public CompletableFuture<GroupInfo> evict(long member, String reason) {
    var request = Wire.EvictRequest.newBuilder().setGroup(name).setPartitionGroup(partitionGroup)
        .setMember(Arguments.atLeast("member", member, 1)).setReason(Arguments.required("reason", reason));
    return change(Route.EVICT, request);
  }

  /** Deletes the group with its members and queues. If it is created again, its terms continue to rise. */
  public CompletableFuture<Void> delete() {
    var request = Wire.DeleteGroupRequest.newBuilder().setGroup(name).setPartitionGroup(partitionGroup);
    return caller.request(Route.DELETE_GROUP, request);
  }

  Wire.CreateGroupRequest.Builder createRequest() {
    return Wire.CreateGroupRequest.newBuilder().setGroup(name).setPartitionGroup(partitionGroup);
  }

  Wire.GetGroupRequest.Builder getRequest() {
    return Wire.GetGroupRequest.newBuilder().setGroup(name).setPartitionGroup(partitionGroup).setPage("first");
  }

  /** Makes a write that returns the group, and reads the pages of members that its response has left out. */
  CompletableFuture<GroupInfo> change(Route<Wire.Group> route, MessageLite.Builder request) {
    return caller.run(route, scope -> caller.call(scope, route, request).thenCompose(changed ->
        GroupPages.complete(caller, scope, changed, Wire.Consistency.CONSISTENCY_LINEARIZABLE).exceptionally(error -> {
          String cause = Errors.unwrap(error).getMessage();
          throw Errors.permanent("incomplete", "the change is applied, but reading its group failed: " + cause);
        })), GroupInfo::of);
  }

  /** Reads all pages of the group. */
  CompletableFuture<Wire.Group> read(Scope scope, Wire.GetGroupRequest.Builder request) {
    return caller.call(scope, Route.GET_GROUP, request)
        .thenCompose(first -> GroupPages.complete(caller, scope, first, request.getConsistency()));
  }

  Wire.Fence.Builder fence(long token) {
    return Wire.Fence.newBuilder().setGroup(name).setPartitionGroup(partitionGroup).setToken(token);
  }
}
