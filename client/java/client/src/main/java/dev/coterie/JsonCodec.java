package dev.coterie;

import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import com.google.gson.Strictness;
import com.google.gson.ToNumberPolicy;
import com.google.gson.TypeAdapter;
import com.google.gson.stream.JsonReader;
import com.google.gson.stream.JsonWriter;
import java.io.IOException;
import java.lang.reflect.Type;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.LocalTime;
import java.time.OffsetDateTime;
import java.time.ZonedDateTime;
import java.util.function.Function;

/** A record, so that two codecs of one type name the same handle. */
record JsonCodec<T>(Type type) implements Codec<T> {
  private static final Gson GSON = new GsonBuilder()
      .setStrictness(Strictness.STRICT).serializeNulls().disableHtmlEscaping()
      .setObjectToNumberStrategy(ToNumberPolicy.LONG_OR_DOUBLE)
      .registerTypeAdapter(Duration.class, asText(Duration::parse))
      .registerTypeAdapter(Instant.class, asText(Instant::parse))
      .registerTypeAdapter(LocalDate.class, asText(LocalDate::parse))
      .registerTypeAdapter(LocalDateTime.class, asText(LocalDateTime::parse))
      .registerTypeAdapter(LocalTime.class, asText(LocalTime::parse))
      .registerTypeAdapter(OffsetDateTime.class, asText(OffsetDateTime::parse))
      .registerTypeAdapter(ZonedDateTime.class, asText(ZonedDateTime::parse))
      .create();

  @Override
  public byte[] encode(T value) throws IOException {
    return Values.TEXT.encode(GSON.toJson(value));
  }

  @Override
  public T decode(byte[] bytes) throws IOException {
    return type == Void.class ? null : GSON.fromJson(Values.TEXT.decode(bytes), type);
  }

  private static <V> TypeAdapter<V> asText(Function<String, V> parse) {
    return new TypeAdapter<V>() {
      @Override
      public void write(JsonWriter output, V value) throws IOException {
        output.value(value.toString());
      }

      @Override
      public V read(JsonReader input) throws IOException {
        return parse.apply(input.nextString());
      }
    }.nullSafe();
  }
}
