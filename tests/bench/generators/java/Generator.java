import dev.coterie.Codec;
import dev.coterie.Coterie;
import dev.coterie.DistributedMap;
import java.io.PrintWriter;
import java.lang.management.ManagementFactory;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.SplittableRandom;
import java.util.concurrent.CompletableFuture;
import java.util.stream.IntStream;
import java.util.stream.LongStream;

/**
 * Puts the benchmark's load on Coterie with its Java SDK.
 *
 * <p>It opens one client for each endpoint among its arguments, runs the load for the JIT compiler, prints "ready",
 * warms up, measures, and prints the latency of each measured operation in nanoseconds, one on a line. The first failed
 * operation ends it with status 1.
 */
final class Generator {
  // The load of tests/bench/src/load.rs.
  private static final int KEY_COUNT = 10_000;
  private static final int MAP_COUNT = 12;
  private static final int VALUE_COUNT = 64;
  private static final int VALUE_BYTES = 256;
  private static final Duration TIMEOUT = Duration.ofSeconds(10);

  private final Map<String, String> options = new HashMap<>(Map.of(
      "--operation", "write", "--in-flight", "64", "--jit", "20", "--warm-up", "1", "--seconds", "1", "--seed", "1"));
  private final List<String> keys = names("key-%05d", KEY_COUNT);
  private final byte[][] values = new byte[VALUE_COUNT][VALUE_BYTES];
  private final List<List<DistributedMap<byte[]>>> connections = new ArrayList<>();
  private final SplittableRandom seeds;
  private final boolean isWrite;

  private Generator(String[] arguments) {
    for (String argument : arguments) {
      String[] option = argument.split("=", 2);
      if (!argument.startsWith("--")) {
        Coterie client = Coterie.builder().endpoint(argument).timeout(TIMEOUT).connect();
        connections.add(names("map-%d", MAP_COUNT).stream().map(name -> client.getMap(name, Codec.bytes())).toList());
      } else if (option.length < 2 || options.put(option[0], option[1]) == null) {
        throw new IllegalArgumentException(argument + " is no known option with a value");
      }
    }

    isWrite = options.get("--operation").equals("write");
    if (connections.isEmpty() || !isWrite && !options.get("--operation").equals("read_linearizable")) {
      throw new IllegalArgumentException("usage: run.sh [--operation=write|read_linearizable] ENDPOINT...");
    }
    seeds = new SplittableRandom(Long.parseLong(options.get("--seed")));
    Arrays.stream(values).forEach(seeds::nextBytes);
  }

  public static void main(String[] arguments) {
    var generator = new Generator(arguments);
    generator.runUntilCompiled();
    System.out.println("ready");

    var output = new PrintWriter(System.out, false, StandardCharsets.UTF_8);
    generator.run(generator.nanos("--warm-up"), generator.nanos("--seconds")).forEach(output::println);
    output.flush();
  }

  /** Runs rounds until the compiler works for less than a tenth of one, for at most the seconds of --jit. */
  private void runUntilCompiled() {
    var compiler = ManagementFactory.getCompilationMXBean();
    Duration round = Duration.ofSeconds(2);
    for (long left = nanos("--jit"); left > 0; left -= round.toNanos()) {
      long beforeMs = compiler.getTotalCompilationTime();
      run(round.toNanos() / 2, round.toNanos() / 2);
      if (compiler.getTotalCompilationTime() - beforeMs < round.toMillis() / 10) {
        return;
      }
    }
  }

  private LongStream run(long warmUpNanos, long lengthNanos) {
    long begin = System.nanoTime() + warmUpNanos;
    List<Slot> slots = IntStream.range(0, Integer.parseInt(options.get("--in-flight")))
        .mapToObj(number -> new Slot(connections.get(number % connections.size()), begin, lengthNanos)).toList();
    slots.forEach(slot -> slot.operate(System.nanoTime()));
    slots.forEach(slot -> slot.done.join());
    return slots.stream().flatMapToLong(slot -> slot.latencies.build());
  }

  private long nanos(String option) {
    return (long) (Double.parseDouble(options.get(option)) * 1e9);
  }

  private static List<String> names(String format, int count) {
    return IntStream.range(0, count).mapToObj(number -> String.format(Locale.ROOT, format, number)).toList();
  }

  /** Has one operation in flight, and records those that complete within the measurement. */
  private final class Slot {
    private final SplittableRandom random = seeds.split();
    private final LongStream.Builder latencies = LongStream.builder();
    private final CompletableFuture<Void> done = new CompletableFuture<>();
    private final List<DistributedMap<byte[]>> maps;
    private final long begin;
    private final long length;

    Slot(List<DistributedMap<byte[]>> maps, long begin, long length) {
      this.maps = maps;
      this.begin = begin;
      this.length = length;
    }

    void operate(long started) {
      int key = random.nextInt(KEY_COUNT);
      DistributedMap<byte[]> map = maps.get(key % MAP_COUNT);
      CompletableFuture<?> operation = isWrite
          ? map.put(keys.get(key), values[random.nextInt(VALUE_COUNT)])
          : map.get(keys.get(key)).thenApply(Optional::orElseThrow);

      operation.whenComplete((result, error) -> {
        long now = System.nanoTime();
        if (error != null) {
          System.err.println(options.get("--operation") + " failed: " + error);
          System.exit(1);
        } else if (now - begin >= length) {
          done.complete(null);
        } else {
          if (now - begin > 0) {
            latencies.add(now - started);
          }
          operate(now);
        }
      });
    }
  }
}
