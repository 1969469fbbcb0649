package dev.coterie;

import com.google.protobuf.MessageLite;
import dev.coterie.internal.Wire;
import java.time.Duration;
import java.util.function.Consumer;

/** Decodes the events of a group. */
final class GroupWatch extends Watch<Wire.GroupEvent> {
  private final DistributedGroup group;
  private final boolean isBrief;
  private final Consumer<GroupEvent> sink;
  private Wire.Group unfinishedView = Wire.Group.getDefaultInstance();

  GroupWatch(DistributedGroup group, String after, boolean isBrief, Consumer<GroupEvent> sink) {
    super(group.caller.transport, Route.WATCH_GROUP, after);
    this.group = group;
    this.isBrief = isBrief;
    this.sink = sink;
  }

  @Override
  MessageLite.Builder request() {
    return Wire.WatchRequest.newBuilder().setGroup(group.name()).setPartitionGroup(group.partitionGroup)
        .setAfter(position).setBrief(isBrief).setPaged(true);
  }

  @Override
  void onConnection(SessionState changed) {
    sink.accept(new GroupEvent("", 0, new GroupEvent.Connection(changed)));
  }

  @Override
  void onMessage(Wire.GroupEvent event) {
    if (event.hasConnection()) {
      report(SessionState.of(event.getConnection().getState()));
      return;
    }

    GroupEvent.Change change = decode(event);
    if (event.hasSnapshot() || event.hasResync()) {
      Wire.Group page = event.hasResync() ? event.getResync() : event.getSnapshot();
      unfinishedView = GroupPages.add(unfinishedView, page);
      if (!unfinishedView.getNextPage().isEmpty()) {
        return;
      }
      change = new GroupEvent.Snapshot(GroupInfo.of(unfinishedView), event.hasResync());
      unfinishedView = Wire.Group.getDefaultInstance();
    }

    advance(event.getId());
    if (change != null) {
      sink.accept(new GroupEvent(event.getId(), event.getRevision(), change));
    }
    if (event.hasDeleted()) {
      done.complete(null);
    }
  }

  private static GroupEvent.Change decode(Wire.GroupEvent event) {
    return switch (event.getKindCase()) {
      case JOINED -> new GroupEvent.Joined(MemberInfo.of(event.getJoined()));
      case UPDATED -> new GroupEvent.Updated(MemberInfo.of(event.getUpdated()));
      case LEFT ->
          new GroupEvent.Left(event.getLeft().getMember(), event.getLeft().getReason(), event.getLeft().getNote());
      case TERM -> new GroupEvent.Term(event.getTerm());
      case ELECTED -> new GroupEvent.Elected(event.getElected().getTerm(), event.getElected().getLeader());
      case RELEASING -> new GroupEvent.Releasing(event.getReleasing().getTerm(), event.getReleasing().getLeader(),
          Duration.ofMillis(event.getReleasing().getTimeoutMs()), event.getReleasing().getReason());
      case VACATED -> new GroupEvent.Vacated(event.getVacated().getTerm(), event.getVacated().getLeader());
      case PROMOTED -> new GroupEvent.Promoted(event.getPromoted().getMember(), event.getPromoted().getReason());
      case CONFIG -> new GroupEvent.Configured(GroupConfig.of(event.getConfig().getConfig()));
      case DELETED -> new GroupEvent.Deleted();
      case SNAPSHOT, RESYNC, CONNECTION, SELF_STATE, KIND_NOT_SET -> null;
    };
  }
}
