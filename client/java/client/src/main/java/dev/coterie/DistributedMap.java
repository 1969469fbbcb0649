package dev.coterie;

import dev.coterie.internal.Wire;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.OptionalLong;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentMap;
import java.util.function.Consumer;
import java.util.function.Function;

/**
 * A replicated map. A key has 1 to 1,024 bytes, and a value at most 1 MiB. Each entry has the revision of its last
 * change. The first write creates the map.
 */
public final class DistributedMap<V> {
  private static final int ENTRIES_IN_PAGE = 1_000;
  /** How often a listing starts. A map that changes faster than a replica can keep its view fails each time. */
  private static final int LISTINGS_MAX = 5;

  final Caller caller;
  final String partitionGroup;
  final Codec<V> codec;
  private final String name;
  final Fence fence;

  /**
   * When an entry ends.
   *
   * @param at the end of its time to live, by the cluster's clocks
   * @param ephemeral whether it ends with the client or the sidecar that wrote it
   */
  public record Expiry(Optional<Instant> at, boolean ephemeral) {}

  /**
   * The result of an addition.
   *
   * @param ttl what was left of the entry's time to live, or zero if it has none
   */
  public record Addition(long sum, long revision, Duration ttl) {}

  DistributedMap(Caller caller, String name, String partitionGroup, Codec<V> codec, Fence fence) {
    this.caller = caller;
    this.name = name;
    this.partitionGroup = partitionGroup;
    this.codec = codec;
    this.fence = fence;
  }

  /** Returns the map's name. */
  public String name() {
    return name;
  }

  /** Returns the map of the same name in another partition group. */
  public DistributedMap<V> inPartitionGroup(String other) {
    return new DistributedMap<>(caller, name, Arguments.text("partitionGroup", other), codec, fence);
  }

  /**
   * Returns a handle whose reads and writes record a fence, and fail with {@code stale_term} once the map has seen the
   * writer's successor. Stale reads are not checked.
   */
  public DistributedMap<V> fenced(Fence writer) {
    return new DistributedMap<>(caller, name, partitionGroup, codec, Arguments.required("fence", writer));
  }

  /**
   * Returns a blocking view without nulls, whose methods throw {@link CoterieException}. Its operations on one key are
   * atomic, and may call their function more than once. An iterator shows one revision, and fails with
   * {@code revision_mismatch} if that view is lost, as after a failover. {@code size} reads all entries.
   */
  public ConcurrentMap<String, V> asMap() {
    return new ConcurrentMapView<>(this);
  }

  /** Creates the map with replication that differs from its partition group's, and returns what is in effect. */
  public CompletableFuture<Replication> create(Replication replication) {
    var request = Wire.CreateMapRequest.newBuilder().setMap(name).setPartitionGroup(partitionGroup)
        .setReplication(Arguments.required("replication", replication).wire);
    return caller.request(Route.CREATE_MAP, request, created -> new Replication(created.getReplication()));
  }

  /** Reads an entry. The read is linearizable. */
  public CompletableFuture<Optional<MapEntry<V>>> get(String key) {
    return get(key, Consistency.LINEARIZABLE);
  }

  /** Reads an entry with the given consistency. */
  public CompletableFuture<Optional<MapEntry<V>>> get(String key, Consistency consistency) {
    var request = getRequest(key).setConsistency(Arguments.required("consistency", consistency).wire);
    return caller.request(Route.GET, request, this::decodeIfFound);
  }

  /** Reads like {@link #get(String)}, and requires a fence. */
  public CompletableFuture<Optional<MapEntry<V>>> getFenced(String key) {
    var request = Wire.GetFencedRequest.newBuilder().setMap(name).setPartitionGroup(partitionGroup)
        .setKey(Arguments.text("key", key));
    return fence == null
        ? CompletableFuture.failedFuture(Errors.permanent("invalid_argument", "fence: is missing; call fenced first"))
        : caller.request(Route.GET_FENCED, request.setFence(fence.wire), this::decodeIfFound);
  }

  /** Reads when an entry ends. The result is empty if the key does not exist. */
  public CompletableFuture<Optional<Expiry>> expiry(String key) {
    return caller.request(Route.GET, getRequest(key), found -> found.hasEntry()
        ? Optional.of(new Expiry(Values.time(found.getExpiresMs()), found.getEphemeral()))
        : Optional.empty());
  }

  /** Sets a permanent entry, and returns its revision. */
  public CompletableFuture<Long> put(String key, V value) {
    return put(key, value, Lifetime.permanent());
  }

  /** Sets an entry with a lifetime, and returns its revision. */
  public CompletableFuture<Long> put(String key, V value, Lifetime lifetime) {
    return caller.run(Route.PUT, write(key, value, OptionalLong.empty(), lifetime));
  }

  /** Sets an entry if the key does not exist. The result is the revision, or empty if the key exists. */
  public CompletableFuture<Optional<Long>> putIfAbsent(String key, V value) {
    return putIf(key, value, 0);
  }

  /** Sets an entry with a lifetime if the key does not exist. */
  public CompletableFuture<Optional<Long>> putIfAbsent(String key, V value, Lifetime lifetime) {
    return putIf(key, value, 0, lifetime);
  }

  /** Sets an entry if it has this revision, or with 0 if it does not exist. The result is empty otherwise. */
  public CompletableFuture<Optional<Long>> putIf(String key, V value, long revision) {
    return putIf(key, value, revision, Lifetime.permanent());
  }

  /** Sets an entry with a lifetime if it has this revision. */
  public CompletableFuture<Optional<Long>> putIf(String key, V value, long revision, Lifetime lifetime) {
    var write = write(key, value, OptionalLong.of(Arguments.atLeast("revision", revision, 0)), lifetime);
    return caller.run(Route.PUT, scope -> Futures.emptyOn("revision_mismatch", write.apply(scope)));
  }

  /** Deletes a key, and returns whether it existed. */
  public CompletableFuture<Boolean> delete(String key) {
    return caller.request(Route.DELETE, deleteRequest(key), deleted -> deleted.getPreviousRevision() != 0);
  }

  /** Deletes an entry if it has this revision, and returns whether it did. */
  public CompletableFuture<Boolean> deleteIf(String key, long revision) {
    var request = deleteRequest(key).setIfRevision(Arguments.atLeast("revision", revision, 1));
    return caller.run(Route.DELETE,
        scope -> Futures.emptyOn("revision_mismatch", caller.call(scope, Route.DELETE, request)), Optional::isPresent);
  }

  /** Restarts an entry's time to live, and returns it. It fails with {@code entry_unknown} if the entry has ended. */
  public CompletableFuture<Duration> touch(String key) {
    return touch(touchRequest(key));
  }

  /** Starts another time to live, of 100 ms to 366 days. The value and the revision stay. */
  public CompletableFuture<Duration> touch(String key, Duration ttl) {
    return touch(touchRequest(key).setTtlMs(Arguments.positiveMillis("ttl", ttl)));
  }

  /** Touches an entry, and fails with {@code revision_mismatch} if another writer has put it since this revision. */
  public CompletableFuture<Duration> touchIf(String key, long revision) {
    return touch(touchRequest(key).setIfRevision(Arguments.atLeast("revision", revision, 1)));
  }

  /** Starts another time to live if the entry has this revision. */
  public CompletableFuture<Duration> touchIf(String key, Duration ttl, long revision) {
    return touch(touchRequest(key).setTtlMs(Arguments.positiveMillis("ttl", ttl))
        .setIfRevision(Arguments.atLeast("revision", revision, 1)));
  }

  /** Adds to the decimal number in an entry. A sum beyond the bounds fails with {@code out_of_range}. */
  public CompletableFuture<Addition> add(String key, long by, AddOptions options) {
    return caller.request(Route.ADD, addRequest(key, by, options),
        added -> new Addition(added.getValue(), added.getRevision(), Duration.ofMillis(added.getTtlMs())));
  }

  /** Lists the entries whose keys have a prefix, in key order, as they were at one revision. */
  public CompletableFuture<List<MapEntry<V>>> list(String prefix) {
    Arguments.text("prefix", prefix);
    return collect(prefix, Function.identity(), all -> all.stream().map(this::decode).toList());
  }

  /** Deletes the map with all its entries. Without a fence, it also forgets the tokens that it has seen. */
  public CompletableFuture<Void> drop() {
    var request = Wire.DropMapRequest.newBuilder().setMap(name).setPartitionGroup(partitionGroup);
    addFence(request::setFence);
    return caller.request(Route.DROP_MAP, request);
  }

  /** Begins a transaction, which sends nothing before its commit. */
  public Transaction<V> transaction() {
    return new Transaction<>(this);
  }

  /** Reports the entries whose keys have a prefix, and then every change in order. It ends when the map is dropped. */
  public Subscription watch(String prefix, Consumer<MapEvent<V>> listener) {
    return watch(prefix, "", listener);
  }

  /** Reports the changes after the event with this ID. If that is too old, it starts with a snapshot. */
  public Subscription watch(String prefix, String after, Consumer<MapEvent<V>> listener) {
    Arguments.required("listener", listener);
    return watchTransactions(prefix, after,
        events -> events.forEach(event -> Inbox.runLogged(() -> listener.accept(event))));
  }

  /**
   * Reports the events of one transaction together, and every other event alone. Like each watch, it fails at a value
   * that its codec rejects.
   */
  public Subscription watchTransactions(String prefix, String after, Consumer<List<MapEvent<V>>> listener) {
    Arguments.text("prefix", prefix);
    Arguments.text("after", after);
    Arguments.required("listener", listener);
    return Subscription.start(
        caller.loop, subscription -> new MapWatch<>(this, prefix, after, subscription, listener).start(subscription));
  }

  /** Returns the counter in an entry. */
  public Counter counter(String key) {
    return new Counter(this, Arguments.text("key", key), AddOptions.defaults());
  }

  /** Returns a latch that opens after so many calls, and counts them in an entry. All users give the same count. */
  public Latch latch(String key, long count) {
    return new Latch(counter(key), Arguments.atLeast("count", count, 0));
  }

  /** Returns a limit of so many permits in each period of 100 ms or more, which it counts in an entry. */
  public RateLimiter rateLimiter(String key, long limit, Duration period) {
    long periodMs = Arguments.positiveMillis("period", period);
    return new RateLimiter(counter(key), Arguments.atLeast("limit", limit, 1), periodMs);
  }

  /** Keeps a part of each entry of one revision. It starts again if that view is lost, as after a failover. */
  <K, T> CompletableFuture<T> collect(String prefix, Function<Wire.Entry, K> kept, Function<List<K>, T> convert) {
    return caller.run(Route.LIST, scope -> collect(scope, prefix, kept, LISTINGS_MAX), convert);
  }

  private <K> CompletableFuture<List<K>> collect(Scope scope, String prefix, Function<Wire.Entry, K> kept, int starts) {
    var listed = collectPages(scope, listRequest().setPrefix(prefix), kept, new ArrayList<K>());
    return starts == 1
        ? listed
        : Futures.recover(listed, "revision_mismatch", () -> collect(scope, prefix, kept, starts - 1));
  }

  private <K> CompletableFuture<List<K>> collectPages(
      Scope scope, Wire.ListEntriesRequest.Builder request, Function<Wire.Entry, K> kept, List<K> all) {
    return caller.call(scope, Route.LIST, request).thenCompose(page -> {
      page.getEntriesList().forEach(entry -> all.add(kept.apply(entry)));
      if (!page.getMore()) {
        return CompletableFuture.completedFuture(all);
      }
      request.setAfter(page.getEntries(page.getEntriesCount() - 1).getKey()).setView(page.getView());
      return collectPages(scope, request, kept, all);
    });
  }

  private Function<Scope, CompletableFuture<Long>> write(String key, V value, OptionalLong revision, Lifetime life) {
    if (Arguments.required("lifetime", life).isEphemeral) {
      // Only a transaction names the entry's owner.
      Transaction<V> transaction = transaction().put(key, value, life);
      revision.ifPresent(expected -> transaction.ifRevision(key, expected));
      return scope -> caller.call(scope, Route.TRANSACT, caller.entryOwner.adopt(transaction.request))
          .thenApply(Wire.TransactResponse::getRevision);
    }

    var request = Wire.PutRequest.newBuilder().setMap(name).setPartitionGroup(partitionGroup)
        .setKey(Arguments.text("key", key)).setValue(Values.encode("value", codec, value));
    revision.ifPresent(expected -> request.setIfRevision(expected).setIfAbsent(expected == 0));
    if (life.ttlMs != 0) {
      request.setTtlMs(life.ttlMs);
    }
    addFence(request::setFence);
    return scope -> caller.call(scope, Route.PUT, request).thenApply(Wire.PutResponse::getRevision);
  }

  private Wire.TouchRequest.Builder touchRequest(String key) {
    var request = Wire.TouchRequest.newBuilder().setMap(name).setPartitionGroup(partitionGroup);
    addFence(request::setFence);
    return request.setKey(Arguments.text("key", key));
  }

  private CompletableFuture<Duration> touch(Wire.TouchRequest.Builder request) {
    return caller.request(Route.TOUCH, request, touched -> Duration.ofMillis(touched.getTtlMs()));
  }

  private Optional<MapEntry<V>> decodeIfFound(Wire.GetEntryResponse found) {
    return found.hasEntry() ? Optional.of(decode(found.getEntry())) : Optional.empty();
  }

  void addFence(Consumer<Wire.Fence> setter) {
    if (fence != null) {
      setter.accept(fence.wire);
    }
  }

  MapEntry<V> decode(Wire.Entry entry) {
    return new MapEntry<>(entry.getKey(), Values.decode(entry.getKey(), codec, entry.getValue()), entry.getRevision());
  }

  Wire.GetEntryRequest.Builder getRequest(String key) {
    var request = Wire.GetEntryRequest.newBuilder().setMap(name).setPartitionGroup(partitionGroup);
    addFence(request::setFence);
    return request.setKey(Arguments.text("key", key));
  }

  Wire.DeleteEntryRequest.Builder deleteRequest(String key) {
    var request = Wire.DeleteEntryRequest.newBuilder().setMap(name).setPartitionGroup(partitionGroup);
    addFence(request::setFence);
    return request.setKey(Arguments.text("key", key));
  }

  Wire.AddRequest.Builder addRequest(String key, long by, AddOptions options) {
    var request = Arguments.required("options", options).wire.toBuilder();
    addFence(request::setFence);
    return request.setMap(name).setPartitionGroup(partitionGroup).setKey(Arguments.text("key", key)).setBy(by);
  }

  Wire.ListEntriesRequest.Builder listRequest() {
    var request = Wire.ListEntriesRequest.newBuilder().setMap(name).setPartitionGroup(partitionGroup);
    addFence(request::setFence);
    return request.setLimit(ENTRIES_IN_PAGE);
  }
}
