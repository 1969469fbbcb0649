package dev.coterie;

import dev.coterie.internal.Wire;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;

/** Lists primitives by partition group and name. A listing is read in pages, so it may reflect concurrent changes. */
public final class Catalog {
  private static final int GROUPS_IN_PAGE = 100;

  private final Caller caller;
  private final String partitionGroup;

  /** A map in a listing. */
  public record MapInfo(String name, String partitionGroup, long entries) {}

  Catalog(Caller caller, String partitionGroup) {
    this.caller = caller;
    this.partitionGroup = partitionGroup;
  }

  /** Returns the listings of only one partition group. */
  public Catalog inPartitionGroup(String name) {
    return new Catalog(caller, Arguments.text("partitionGroup", name));
  }

  /** Lists the groups whose names have a prefix, which may be empty. */
  public CompletableFuture<List<GroupInfo>> groups(String prefix) {
    var request = Wire.ListGroupsRequest.newBuilder().setPartitionGroup(partitionGroup)
        .setPrefix(Arguments.text("prefix", prefix)).setLimit(GROUPS_IN_PAGE).setPaged(true);
    List<Wire.Group> groups = new ArrayList<>();
    return caller.run(Route.LIST_GROUPS, scope -> addGroups(scope, request, groups),
        ignored -> groups.stream().map(GroupInfo::of).toList());
  }

  private CompletableFuture<Void> addGroups(
      Scope scope, Wire.ListGroupsRequest.Builder request, List<Wire.Group> groups) {
    return caller.call(scope, Route.LIST_GROUPS, request).thenCompose(page -> {
      CompletableFuture<Void> added = Futures.done();
      for (Wire.Group item : page.getGroupsList()) {
        added = added.thenCompose(ignored -> Futures.emptyOn("group_unknown",
                GroupPages.complete(caller, scope, item, Wire.Consistency.CONSISTENCY_LINEARIZABLE)))
            .thenAccept(group -> group.ifPresent(groups::add));
      }
      return page.getMore()
          ? added.thenCompose(ignored -> addGroups(scope, request.setAfter(page.getNextAfter()), groups))
          : added;
    });
  }

  /** Lists the maps whose names have a prefix. */
  public CompletableFuture<List<MapInfo>> maps(String prefix) {
    var request = Wire.ListMapsRequest.newBuilder().setPartitionGroup(partitionGroup)
        .setPrefix(Arguments.text("prefix", prefix));
    return caller.list(Route.LIST_MAPS, request,
        page -> page.getMore() ? request.setAfter(page.getNextAfter()) : null, Wire.ListMapsResponse::getMapsList,
        map -> new MapInfo(map.getName(), map.getPartitionGroup(), map.getEntries()));
  }

  /** Lists the held locks whose names have a prefix. */
  public CompletableFuture<List<LockInfo>> locks(String prefix) {
    var request = Wire.ListLocksRequest.newBuilder().setPartitionGroup(partitionGroup)
        .setPrefix(Arguments.text("prefix", prefix));
    return caller.list(Route.LIST_LOCKS, request,
        page -> page.getMore() ? request.setAfter(page.getNextAfter()) : null,
        Wire.ListLocksResponse::getLocksList, LockInfo::of);
  }

  /** Lists the queues whose names have a prefix, of one group, or of all if the group is empty. */
  public CompletableFuture<List<QueueInfo>> queues(String group, String prefix) {
    var request = Wire.ListQueuesRequest.newBuilder().setPartitionGroup(partitionGroup)
        .setGroup(Arguments.text("group", group)).setPrefix(Arguments.text("prefix", prefix));
    return caller.list(Route.LIST_QUEUES, request,
        page -> page.getMore() ? request.setAfter(page.getNextAfter()) : null,
        Wire.ListQueuesResponse::getQueuesList, QueueInfo::of);
  }
}
