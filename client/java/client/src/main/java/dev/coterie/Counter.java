package dev.coterie;

import com.google.protobuf.ByteString;
import dev.coterie.internal.Wire;
import java.util.concurrent.CompletableFuture;

/** A number in one entry of a map, stored as decimal text. It starts at 0. */
public final class Counter {
  final DistributedMap<?> map;
  final String key;
  private final AddOptions options;

  /** The numbers from {@code first} to {@code last}, both included. */
  public record Range(long first, long last) {}

  Counter(DistributedMap<?> map, String key, AddOptions options) {
    this.map = map;
    this.key = key;
    this.options = options;
  }

  /** Returns a handle to the same counter that adds with these bounds and this time to live. */
  public Counter withOptions(AddOptions other) {
    return new Counter(map, key, Arguments.required("options", other));
  }

  /** Adds a number, which may be negative, and returns the sum. Beyond a bound it fails with {@code out_of_range}. */
  public CompletableFuture<Long> add(long by) {
    return map.caller.run(Route.ADD, scope -> add(scope, by));
  }

  /** Takes the next numbers. No other caller gets them, unless the counter is lowered, is reset or expires. */
  public CompletableFuture<Range> reserve(long count) {
    Arguments.atLeast("count", count, 1);
    return map.caller.run(Route.ADD, scope -> add(scope, count), last -> new Range(last - count + 1, last));
  }

  /** Reads the number. The read is linearizable. */
  public CompletableFuture<Long> get() {
    return map.caller.run(Route.GET, this::read);
  }

  /** Deletes the entry, so that the counter is 0. */
  public CompletableFuture<Void> reset() {
    return map.caller.request(Route.DELETE, map.deleteRequest(key));
  }

  CompletableFuture<Long> add(Scope scope, long by) {
    return map.caller.call(scope, Route.ADD, map.addRequest(key, by, options)).thenApply(Wire.AddResponse::getValue);
  }

  CompletableFuture<Long> read(Scope scope) {
    return map.caller.call(scope, Route.GET, map.getRequest(key)).thenApply(got -> parse(got.getEntry().getValue()));
  }

  /** As the sidecar does, it accepts what shells and editors add. */
  long parse(ByteString value) {
    String text = value.toStringUtf8().replaceFirst("^\ufeff+", "").trim();
    try {
      return text.isEmpty() ? 0 : Long.parseLong(text);
    } catch (NumberFormatException noNumber) {
      throw Errors.permanent("invalid_argument",
          "key: the entry \"" + key + "\" of the map \"" + map.name() + "\" is not a decimal number; use another key");
    }
  }
}
