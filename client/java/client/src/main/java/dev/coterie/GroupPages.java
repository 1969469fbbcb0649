package dev.coterie;

import dev.coterie.internal.Wire;
import java.util.concurrent.CompletableFuture;

/** Joins the pages in which a large group arrives. */
final class GroupPages {
  private GroupPages() {}

  /** Reads the pages of members that a response has left out. */
  static CompletableFuture<Wire.Group> complete(
      Caller caller, Scope scope, Wire.Group soFar, Wire.Consistency consistency) {
    if (soFar.getNextPage().isEmpty()) {
      return CompletableFuture.completedFuture(soFar);
    }
    var request = Wire.GetGroupRequest.newBuilder().setGroup(soFar.getName())
        .setPartitionGroup(soFar.getPartitionGroup()).setConsistency(consistency).setPage(soFar.getNextPage());
    return caller.call(scope, Route.GET_GROUP, request)
        .thenCompose(page -> complete(caller, scope, add(soFar, page), consistency));
  }

  /** Returns a page of a group with the members of the pages that it continues. */
  static Wire.Group add(Wire.Group soFar, Wire.Group page) {
    return page.getContinues()
        ? soFar.toBuilder().addAllMembers(page.getMembersList()).setNextPage(page.getNextPage()).build()
        : page;
  }
}
