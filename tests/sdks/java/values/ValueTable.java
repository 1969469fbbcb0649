import static java.util.Map.entry;

import dev.coterie.Codec;
import dev.coterie.Coterie;
import java.math.BigDecimal;
import java.sql.Timestamp;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalTime;
import java.time.OffsetDateTime;
import java.time.ZonedDateTime;
import java.util.Arrays;
import java.util.Calendar;
import java.util.Date;
import java.util.GregorianCalendar;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Scanner;
import java.util.Set;
import java.util.TreeMap;
import java.util.UUID;
import java.util.function.BiPredicate;

/** The table of values in Java's types. test_values.py has the protocol. */
public final class ValueTable {
  enum State { PAID }

  record Item(String name, List<Integer> sizes, boolean sold) {}

  record File(byte[] data) {}

  record Payment(Instant at, State state) {}

  record Order(List<Payment> payments) {}

  record Keys(Map<State, Integer> states, Map<LocalTime, Integer> times) {}

  @SuppressWarnings("serial")
  static final class Names extends TreeMap<Integer, String> {
    Names with(int key, String name) {
      put(key, name);
      return this;
    }
  }

  record Row<T>(Class<T> type, T value, BiPredicate<T, T> same) {
    Row(Class<T> type, T value) {
      this(type, value, Objects::equals);
    }

    String run(Coterie client, String action, String key) {
      var values = client.getMap("values", Codec.json(type));
      if (action.equals("put")) {
        values.put(key, value).join();
        return "ok";
      }
      T read = values.get(key).join().orElseThrow().value();
      return same.test(value, read) ? "ok" : "read " + read;
    }
  }

  private static final Instant INSTANT = Instant.parse("2026-05-01T10:00:00.123Z");
  private static final OffsetDateTime NOON = OffsetDateTime.parse("2026-05-01T12:00+02:00");
  private static final Map<String, Row<?>> ROWS = Map.ofEntries(
      entry("text", new Row<>(String.class, "grün <😀>")),
      entry("nothing", new Row<>(String.class, null)),
      entry("integer", new Row<>(Long.class, 9_007_199_254_740_993L)),
      entry("float", new Row<>(Double.class, 0.09090909090909091)),
      entry("decimal", new Row<>(BigDecimal.class, new BigDecimal("19.99"))),
      entry("instant", new Row<>(Date.class, Date.from(INSTANT))),
      entry("time with offset", new Row<>(OffsetDateTime.class, NOON, OffsetDateTime::isEqual)),
      entry("day", new Row<>(LocalDate.class, LocalDate.of(2026, 5, 1))),
      entry("time of day", new Row<>(LocalTime.class, LocalTime.of(10, 30))),
      entry("duration", new Row<>(Duration.class, Duration.ofMinutes(-90))),
      entry("UUID", new Row<>(UUID.class, UUID.fromString("01234567-89ab-4def-8123-456789abcdef"))),
      entry("enum", new Row<>(State.class, State.PAID)),
      entry("set", new Row<>(Set.class, Set.of("a"))),
      entry("map", new Row<>(Names.class, new Names().with(7, "a"))),
      entry("bytes", new Row<>(File.class, new File(new byte[] {0, -1}), (a, b) -> Arrays.equals(a.data, b.data))),
      entry("record", new Row<>(Item.class, new Item("desk", List.of(1, 2), true))),
      entry("nested", new Row<>(Order.class, new Order(List.of(new Payment(INSTANT, State.PAID))))),

      // These go only between the two Java SDKs. They have whole seconds, because the released one keeps no more.
      entry("Date", new Row<>(Date.class, Date.from(NOON.toInstant()))),
      entry("Timestamp", new Row<>(Timestamp.class, Timestamp.from(NOON.toInstant()))),
      entry("sql.Date", new Row<>(java.sql.Date.class, java.sql.Date.valueOf(NOON.toLocalDate()))),
      entry("Calendar", new Row<>(Calendar.class, new GregorianCalendar(2026, Calendar.MAY, 1, 12, 30))),
      entry("ZonedDateTime", new Row<>(ZonedDateTime.class, ZonedDateTime.parse(NOON + "[Europe/Berlin]"))),
      entry("keys", new Row<>(Keys.class, new Keys(Map.of(State.PAID, 1), Map.of(LocalTime.NOON, 2)))));

  private ValueTable() {}

  public static void main(String[] arguments) {
    try (var client = Coterie.fromEnvironment(); var lines = new Scanner(System.in)) {
      while (lines.hasNextLine()) {
        String[] words = lines.nextLine().split(",");
        try {
          System.out.println(ROWS.get(words[1]).run(client, words[0], words[2]));
        } catch (RuntimeException error) {
          System.out.println(error.toString().replace('\n', ' '));
        }
      }
    }
  }
}
