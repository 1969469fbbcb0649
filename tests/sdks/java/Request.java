import dev.coterie.Codec;
import dev.coterie.Coterie;
import dev.coterie.CoterieException;
import dev.coterie.DistributedGroup;
import dev.coterie.RetryPolicy;
import dev.coterie.Subscription;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.time.Duration;
import java.time.Instant;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Function;

/** A running request, or a nested object of one. */
final class Request {
  static final Codec<Object> JSON = Codec.json(Object.class);

  private static final Map<Long, Object> OBJECTS = new ConcurrentHashMap<>();
  private static final AtomicLong LAST_HANDLE = new AtomicLong();

  private final Map<?, ?> arguments;
  private Runnable cancellation;

  Request(Object arguments) {
    this.arguments = (Map<?, ?>) arguments;
  }

  static long keep(Object value) {
    long handle = LAST_HANDLE.incrementAndGet();
    OBJECTS.put(handle, value);
    return handle;
  }

  static void forget(long handle) {
    OBJECTS.remove(handle);
  }

  /** Returns a mutable object of alternating names and values, which may be null. */
  static Map<String, Object> fields(Object... pairs) {
    Map<String, Object> fields = new HashMap<>();
    for (int at = 0; at < pairs.length; at += 2) {
      fields.put((String) pairs[at], pairs[at + 1]);
    }
    return fields;
  }

  static String lower(Object name) {
    return name.toString().toLowerCase(Locale.ROOT);
  }

  static long unixMs(Optional<Instant> time) {
    return time.map(Instant::toEpochMilli).orElse(0L);
  }

  static CoterieException error(String code) {
    return new CoterieException(code, "", CoterieException.Retry.NEVER);
  }

  static Object failure(Throwable error) {
    if (error instanceof CompletionException) {
      return failure(error.getCause());
    }
    if (error instanceof CoterieException known) {
      return Map.of("code", known.code(), "message", known.detail(), "advice", lower(known.retry()));
    }
    if (error instanceof CancellationException) {
      return failure(error("cancelled"));
    }
    String code = error instanceof IllegalArgumentException ? "invalid_argument" : "foreign";
    return Map.of("code", code, "message", error.toString(), "advice", "never");
  }

  boolean has(String name) {
    return arguments.containsKey(name);
  }

  @SuppressWarnings("unchecked")
  <T> T get(String name) {
    return (T) arguments.get(name);
  }

  @SuppressWarnings("unchecked")
  <T> T object(String name) {
    return (T) OBJECTS.get(number(name));
  }

  String text(String name) {
    return has(name) ? get(name) : "";
  }

  long number(String name) {
    return has(name) ? this.<Long>get(name) : 0;
  }

  int integer(String name) {
    return Math.toIntExact(number(name));
  }

  boolean flag(String name) {
    return Boolean.TRUE.equals(get(name));
  }

  Duration duration(String name) {
    return Duration.ofMillis(number(name + "_ms"));
  }

  <E extends Enum<E>> E constant(String name, Class<E> type) {
    return Enum.valueOf(type, text(name).toUpperCase(Locale.ROOT));
  }

  List<Request> parts(String name) {
    return this.<List<?>>get(name).stream().map(Request::new).toList();
  }

  String call() {
    return text("call");
  }

  Coterie client() {
    return object("client");
  }

  DistributedGroup group() {
    return client().getGroup(text("group"));
  }

  RetryPolicy policy() {
    var retry = new Request(get("retry"));
    return RetryPolicy.defaults().withFirstPause(retry.duration("first_pause")).withAttempts(retry.integer("attempts"));
  }

  RuntimeException unknown() {
    return new UnsupportedOperationException("there is no call " + call());
  }

  /** Runs the call, which returns its result or a future of it. */
  CompletableFuture<?> respond(Function<Request, Object> call) {
    CompletableFuture<?> outcome;
    try {
      Object result = call.apply(this);
      outcome = result instanceof CompletableFuture<?> future ? future : CompletableFuture.completedFuture(result);
    } catch (RuntimeException error) {
      outcome = CompletableFuture.failedFuture(error);
    }
    return then(outcome, result -> result).whenComplete(
        (result, error) -> send(error == null ? "result" : "error", error == null ? result : failure(error)));
  }

  /** The first action counts, which is that of the SDK's own future. */
  void onCancel(Runnable action) {
    if (cancellation == null) {
      cancellation = action;
    }
  }

  void cancel() {
    cancellation.run();
  }

  <T> CompletableFuture<Object> then(CompletableFuture<T> future, Function<T, Object> convert) {
    onCancel(() -> future.cancel(true));
    return future.thenApply(convert);
  }

  <T> Object each(CompletableFuture<List<T>> future, Function<T, Object> convert) {
    return then(future, items -> items.stream().map(convert).toList());
  }

  Object follow(Subscription subscription) {
    CompletableFuture<Void> ended = subscription.ended();
    onCancel(() -> {
      ended.cancel(true);
      subscription.close();
    });
    return ended;
  }

  /** Reports that the SDK has called the application, and waits until the scenario says how that call ends. */
  Request callBack(Map<String, Object> event) throws InterruptedException, ExecutionException {
    var answer = new CompletableFuture<Request>();
    event.put("callback", keep(answer));
    if (has("blocks_ms")) {
      Thread.sleep(number("blocks_ms"));
    }
    emit(event);
    try {
      return answer.get();
    } catch (InterruptedException interrupt) {
      send("cancelled", event.get("callback"));
      if (flag("lingers")) {
        return answer.join();
      }
      throw interrupt;
    }
  }

  void emit(Object event) {
    send("event", event);
  }

  private void send(String field, Object content) {
    try {
      byte[] line = JSON.encode(fields("id", number("id"), field, content));
      synchronized (Request.class) {
        System.out.write(line);
        System.out.println();
      }
    } catch (IOException error) {
      throw new UncheckedIOException(error);
    }
  }
}
