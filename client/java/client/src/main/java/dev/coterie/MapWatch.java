package dev.coterie;

import com.google.protobuf.MessageLite;
import dev.coterie.internal.Wire;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Consumer;

/** Holds back the events of a transaction until its last, and decodes them on the listener's thread. */
final class MapWatch<V> extends Watch<Wire.MapEvent> {
  private final DistributedMap<V> map;
  private final String prefix;
  private final Subscription subscription;
  private final Consumer<List<MapEvent<V>>> listener;
  private final List<Wire.MapEvent> transaction = new ArrayList<>();
  private boolean isInSnapshot;

  MapWatch(DistributedMap<V> map, String prefix, String after, Subscription subscription,
      Consumer<List<MapEvent<V>>> listener) {
    super(map.caller.transport, Route.WATCH, after);
    this.map = map;
    this.prefix = prefix;
    this.subscription = subscription;
    this.listener = listener;
  }

  @Override
  MessageLite.Builder request() {
    // The sidecar repeats an incomplete snapshot or transaction.
    transaction.clear();
    isInSnapshot = false;

    var request = Wire.WatchMapRequest.newBuilder().setMap(map.name()).setPartitionGroup(map.partitionGroup);
    map.addFence(request::setFence);
    return request.setPrefix(prefix).setAfter(position);
  }

  @Override
  void onConnection(SessionState changed) {
    subscription.deliver(() -> listener.accept(List.of(new MapEvent<>("", 0, new MapEvent.Connection<>(changed)))));
  }

  @Override
  void onMessage(Wire.MapEvent event) {
    if (event.hasConnection()) {
      report(SessionState.of(event.getConnection().getState()));
      return;
    }

    boolean isFirstPart = !isInSnapshot;
    if (event.hasSnapshot() || event.hasResync()) {
      transaction.clear();
      isInSnapshot = !part(event).getLast();
    }
    transaction.add(event);
    if (event.getMore()) {
      return;
    }

    List<Wire.MapEvent> complete = List.copyOf(transaction);
    transaction.clear();
    advance(event.getId());
    subscription.deliver(() -> deliver(complete, isFirstPart));
    if (event.hasDropped()) {
      done.complete(null);
    }
  }

  private void deliver(List<Wire.MapEvent> events, boolean isFirstPart) {
    List<MapEvent<V>> decoded;
    try {
      decoded = events.stream()
          .map(event -> new MapEvent<>(event.getId(), event.getRevision(), decode(event, isFirstPart))).toList();
    } catch (CoterieException undecodable) {
      subscription.abort(undecodable); // Skipping the event would corrupt the listener's copy.
      return;
    }
    listener.accept(decoded);
  }

  private MapEvent.Change<V> decode(Wire.MapEvent event, boolean isFirstPart) {
    return switch (event.getKindCase()) {
      case SNAPSHOT, RESYNC -> new MapEvent.Snapshot<>(
          part(event).getEntriesList().stream().map(map::decode).toList(), isFirstPart, part(event).getLast());
      case PUT -> new MapEvent.Put<>(map.decode(event.getPut()));
      case DELETED -> new MapEvent.Deleted<>(event.getDeleted(), event.getExpired());
      case DROPPED -> new MapEvent.Dropped<>();
      case CONNECTION, KIND_NOT_SET -> throw Errors.permanent("protocol", "the sidecar sent an unknown kind of event");
    };
  }

  private static Wire.Entries part(Wire.MapEvent event) {
    return event.hasSnapshot() ? event.getSnapshot() : event.getResync();
  }
}
