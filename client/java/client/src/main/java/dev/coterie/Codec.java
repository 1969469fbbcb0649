package dev.coterie;

import com.google.gson.reflect.TypeToken;
import java.io.IOException;
import java.util.List;

/** Converts values to bytes and back. It must be safe for concurrent use. A handle without a codec has text values. */
public interface Codec<T> {
  /** Encodes a value. */
  byte[] encode(T value) throws IOException;

  /** Decodes a value. */
  T decode(byte[] bytes) throws IOException;

  /** Returns whether {@link #encode} takes null. If it does not, a call with a null value fails before it. */
  default boolean encodesNull() {
    return false;
  }

  /** Returns the codec of UTF-8 text. */
  static Codec<String> text() {
    return Values.TEXT;
  }

  /** Returns the codec that passes bytes unchanged. */
  static Codec<byte[]> bytes() {
    return Values.BYTES;
  }

  /**
   * Returns a JSON codec for records, plain classes, collections, enums, {@code Optional}, {@code Date} and
   * {@code java.time}. It uses the names of the fields and no annotations; for those, and for fields whose type is
   * abstract, implement this interface with your own mapper. Empty bytes count as null.
   */
  static <T> Codec<T> json(Class<T> type) {
    return new JsonCodec<>(Arguments.required("type", type));
  }

  /** Returns a JSON codec for lists of one type. */
  static <T> Codec<List<T>> jsonList(Class<T> element) {
    return new JsonCodec<>(TypeToken.getParameterized(List.class, Arguments.required("element", element)).getType());
  }
}
