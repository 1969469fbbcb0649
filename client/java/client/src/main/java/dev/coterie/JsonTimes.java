package dev.coterie;

import static dev.coterie.JsonForm.text;
import static java.util.Map.entry;

import com.google.gson.Gson;
import com.google.gson.JsonObject;
import com.google.gson.JsonParseException;
import com.google.gson.JsonPrimitive;
import com.google.gson.TypeAdapter;
import com.google.gson.TypeAdapterFactory;
import com.google.gson.reflect.TypeToken;
import java.text.ParsePosition;
import java.text.SimpleDateFormat;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.LocalTime;
import java.time.MonthDay;
import java.time.OffsetDateTime;
import java.time.OffsetTime;
import java.time.Period;
import java.time.Year;
import java.time.YearMonth;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.time.ZonedDateTime;
import java.time.format.DateTimeFormatter;
import java.util.Calendar;
import java.util.Date;
import java.util.GregorianCalendar;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.TimeZone;
import java.util.regex.Pattern;

/** The JSON forms of dates and times. It knows java.sql only by name, because an application may lack that module. */
final class JsonTimes implements TypeAdapterFactory {
  private static final Map<Class<?>, TypeAdapter<?>> FORMS = Map.ofEntries(
      entry(Duration.class, text(JsonTimes::formatDuration, JsonTimes::parseDuration)),
      entry(Instant.class, text(Instant::parse)),
      entry(LocalDate.class, text(LocalDate::parse)),
      entry(LocalDateTime.class, text(LocalDateTime::parse)),
      entry(LocalTime.class, text(JsonTimes::withSeconds, LocalTime::parse)),
      entry(MonthDay.class, text(MonthDay::parse)),
      entry(OffsetDateTime.class, text(JsonTimes::withSeconds, OffsetDateTime::parse)),
      entry(OffsetTime.class, text(JsonTimes::withSeconds, OffsetTime::parse)),
      entry(Period.class, text(Period::parse)),
      entry(Year.class, text(year -> Year.of(Integer.parseInt(year)))),
      entry(YearMonth.class, text(DateTimeFormatter.ofPattern("uuuu-MM")::format, YearMonth::parse)),
      entry(ZonedDateTime.class, text(JsonTimes::withSeconds, ZonedDateTime::parse)),
      entry(ZoneOffset.class, text(ZoneOffset::of)));

  private static final Pattern INSTANT = Pattern.compile("[-+\\d]+T\\d+:\\d+:[\\d.]+(Z|[-+]\\d+:\\d+)");
  private static final Pattern ISO_DAY_OR_TIME = Pattern.compile("\\d+-\\d+-\\d+|\\d+:\\d+:\\d+");
  private static final Pattern WITH_YEARS = Pattern.compile("(-?P)(\\d+)Y(.*)");
  private static final int DAYS_OF_A_PYDANTIC_YEAR = 365;
  /** What plain Gson writes for a Date, a java.sql.Date and a java.sql.Time, in the zone of its JVM. */
  private static final List<String> GSON_DATES = List.of("MMM d, yyyy, h:mm:ss a", "MMM d, yyyy", "hh:mm:ss a");

  @Override
  @SuppressWarnings("unchecked")
  public <T> TypeAdapter<T> create(Gson gson, TypeToken<T> type) {
    return (TypeAdapter<T>) form(gson, type.getRawType());
  }

  private TypeAdapter<?> form(Gson gson, Class<?> type) {
    if (FORMS.containsKey(type)) {
      return FORMS.get(type);
    } else if (ZoneId.class.isAssignableFrom(type)) {
      return text(ZoneId::of);
    } else if (TimeZone.class.isAssignableFrom(type)) {
      return text(TimeZone::getID, id -> TimeZone.getTimeZone(id));
    } else if (type == Calendar.class || type == GregorianCalendar.class) {
      return calendar(gson.getDelegateAdapter(this, TypeToken.get(Calendar.class)), gson.getAdapter(JsonObject.class));
    }

    return switch (type.getName()) {
      case "java.util.Date", "java.sql.Timestamp" -> instant(gson, type.asSubclass(Date.class));
      case "java.sql.Date", "java.sql.Time" -> dayOrTime(gson, type);
      default -> null;
    };
  }

  /** RFC 3339 demands seconds, which {@code toString} omits at a full minute. */
  private static String withSeconds(Object time) {
    String text = time.toString();
    int minutesEnd = text.indexOf(':') + ":mm".length();
    return text.startsWith(":", minutesEnd) ? text : new StringBuilder(text).insert(minutesEnd, ":00").toString();
  }

  /** Other languages read only a sign in front. */
  private static String formatDuration(Duration duration) {
    boolean negates = duration.isNegative() && duration.getSeconds() != Long.MIN_VALUE;
    return negates ? "-" + duration.negated() : duration.toString();
  }

  private static Duration parseDuration(String text) {
    var parts = WITH_YEARS.matcher(text);
    if (!parts.matches()) {
      return Duration.parse(text);
    }
    var years = Duration.parse(parts.group(1) + parts.group(2) + "D").multipliedBy(DAYS_OF_A_PYDANTIC_YEAR);
    return parts.group(3).isEmpty() ? years : years.plus(Duration.parse(parts.group(1) + parts.group(3)));
  }

  private TypeAdapter<Date> instant(Gson gson, Class<? extends Date> type) {
    TypeAdapter<Date> plain = gson.getDelegateAdapter(this, TypeToken.get(Date.class));
    return text(JsonTimes::formatDate, text -> {
      Instant instant = INSTANT.matcher(text).matches() ? Instant.parse(text) : parseGsonDate(plain, text).toInstant();
      return type == Date.class ? Date.from(instant) : convert(type, "from", instant);
    });
  }

  /** Only a Timestamp has nanoseconds, and the other dates of java.sql throw in {@code toInstant}. */
  private static String formatDate(Date date) {
    boolean hasNanoseconds = date.getClass().getName().equals("java.sql.Timestamp");
    return (hasNanoseconds ? date.toInstant() : Instant.ofEpochMilli(date.getTime())).toString();
  }

  private static Date parseGsonDate(TypeAdapter<Date> plain, String text) {
    for (String pattern : GSON_DATES) {
      // From JDK 20 on, the space before PM is a narrow one. The writer may have had another JDK.
      var position = new ParsePosition(0);
      Date date = new SimpleDateFormat(pattern, Locale.US).parse(text.replace('\u202f', ' '), position);
      if (date != null && position.getIndex() == text.length()) {
        return date;
      }
    }
    return plain.fromJsonTree(new JsonPrimitive(text));
  }

  /** Plain Gson reads no ISO 8601 for these two. */
  private <T> TypeAdapter<T> dayOrTime(Gson gson, Class<T> type) {
    TypeAdapter<T> plain = gson.getDelegateAdapter(this, TypeToken.get(type));
    return JsonForm.of(plain::write, input -> {
      String text = input.nextString();
      boolean isIso = ISO_DAY_OR_TIME.matcher(text).matches();
      return isIso ? convert(type, "valueOf", text) : plain.fromJsonTree(new JsonPrimitive(text));
    });
  }

  private static <T> T convert(Class<T> type, String factory, Object value) {
    try {
      return type.cast(type.getMethod(factory, value.getClass()).invoke(null, value));
    } catch (ReflectiveOperationException error) {
      throw new JsonParseException(value + " is no " + type.getName(), error);
    }
  }

  /** Plain Gson skips unknown fields of a calendar only if they are integers. So the zone is a field's name. */
  private static TypeAdapter<Calendar> calendar(TypeAdapter<Calendar> plain, TypeAdapter<JsonObject> objects) {
    return JsonForm.of((output, calendar) -> {
      JsonObject fields = plain.toJsonTree(calendar).getAsJsonObject();
      TimeZone zone = calendar.getTimeZone();
      fields.addProperty("millisecond", calendar.get(Calendar.MILLISECOND));
      fields.addProperty("offset:" + zone.getID(), zone.getOffset(calendar.getTimeInMillis()));
      objects.write(output, fields);
    }, input -> {
      JsonObject fields = objects.read(input);
      Calendar calendar = plain.fromJsonTree(fields);
      for (String name : fields.keySet()) {
        if (name.startsWith("offset:")) {
          calendar.setTimeZone(TimeZone.getTimeZone(ZoneOffset.UTC));
          long localMs = calendar.getTimeInMillis() + fields.get("millisecond").getAsInt();
          calendar.setTimeZone(TimeZone.getTimeZone(name.substring("offset:".length())));
          calendar.setTimeInMillis(localMs - fields.get(name).getAsInt());
        }
      }
      return calendar;
    });
  }
}
