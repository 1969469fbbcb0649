package dev.coterie;

import com.google.protobuf.ByteString;
import com.google.protobuf.UnsafeByteOperations;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.time.Instant;
import java.util.Optional;

/** Converts between the application's values and those of the wire. */
final class Values {
  static final Codec<byte[]> BYTES = new Codec<>() {
    @Override
    public byte[] encode(byte[] value) {
      return value;
    }

    @Override
    public byte[] decode(byte[] bytes) {
      return bytes;
    }
  };

  static final Codec<String> TEXT = new Codec<>() {
    @Override
    public byte[] encode(String value) {
      return Arguments.text("text", value).getBytes(StandardCharsets.UTF_8);
    }

    @Override
    public String decode(byte[] bytes) throws IOException {
      if (!UnsafeByteOperations.unsafeWrap(bytes).isValidUtf8()) {
        throw new IOException("it is not UTF-8; read it with Codec.bytes()");
      }
      return new String(bytes, StandardCharsets.UTF_8);
    }
  };

  private Values() {}

  /** Copies the bytes, so that the caller may reuse its array at once. */
  static <T> ByteString encode(String name, Codec<T> codec, T value) {
    if (!codec.encodesNull()) {
      Arguments.required(name, value);
    }
    try {
      return ByteString.copyFrom(codec.encode(value));
    } catch (IOException | RuntimeException error) {
      throw new IllegalArgumentException(name + ": cannot be encoded: " + error.getMessage(), error);
    }
  }

  static <T> T decode(String name, Codec<T> codec, ByteString bytes) {
    try {
      return codec.decode(bytes.toByteArray());
    } catch (IOException | RuntimeException error) {
      var failure = Errors.permanent("invalid_argument", name + ": cannot be decoded: " + error.getMessage());
      failure.initCause(error);
      throw failure;
    }
  }

  static Optional<String> name(String name) {
    return name.isEmpty() ? Optional.empty() : Optional.of(name);
  }

  static Optional<Instant> time(long unixMs) {
    return unixMs == 0 ? Optional.empty() : Optional.of(Instant.ofEpochMilli(unixMs));
  }
}
