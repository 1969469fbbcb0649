package dev.coterie;

import com.google.gson.Gson;
import com.google.gson.JsonPrimitive;
import com.google.gson.JsonSerializer;
import com.google.protobuf.ByteString;
import java.time.Duration;
import java.time.temporal.Temporal;
import java.util.Optional;

/** The JSON that released SDKs write. A condition on a value compares bytes, and entries outlast an upgrade. */
final class ReleasedJson {
  private static final JsonSerializer<Object> TEXT = (value, type, context) -> new JsonPrimitive(value.toString());
  private static final Gson GSON = JsonCodec.PLAIN.newBuilder()
      .registerTypeHierarchyAdapter(Temporal.class, TEXT).registerTypeAdapter(Duration.class, TEXT).create();

  private ReleasedJson() {}

  /** Returns the released form of a value, if it differs from the present one and means the same. */
  static <V> Optional<ByteString> otherForm(Codec<V> codec, V value, ByteString present) {
    if (!(codec instanceof JsonCodec)) {
      return Optional.empty();
    }
    try {
      return Optional.of(ByteString.copyFromUtf8(GSON.toJson(value))).filter(released -> !released.equals(present)
          && Values.encode("value", codec, Values.decode("value", codec, released)).equals(present));
    } catch (RuntimeException unsupportedByRelease) {
      return Optional.empty();
    }
  }
}
