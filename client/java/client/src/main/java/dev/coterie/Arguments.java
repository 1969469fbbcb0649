package dev.coterie;

import java.time.Duration;

/** Rejects the arguments that the wire cannot carry, or that the sidecar would misread. The sidecar checks the rest. */
final class Arguments {
  /** The longest wait, delay or time to live that a sidecar accepts. */
  static final Duration DURATION_MAX = Duration.ofDays(366);

  private Arguments() {}

  static <T> T required(String name, T value) {
    if (value == null) {
      throw new NullPointerException(name + ": is null; pass a value");
    }
    return value;
  }

  /** UTF-8 would turn half a surrogate pair into a question mark, and so make two keys equal. */
  static String text(String name, String value) {
    required(name, value);
    int at = 0;
    while (at < value.length()) {
      int point = value.codePointAt(at);
      if (point >= Character.MIN_SURROGATE && point <= Character.MAX_SURROGATE) {
        throw new IllegalArgumentException(name + ": has half a surrogate pair at " + at + "; pass valid Unicode");
      }
      at += Character.charCount(point);
    }
    return value;
  }

  static long atLeast(String name, long value, long min) {
    if (value < min) {
      throw new IllegalArgumentException(name + ": is " + value + "; choose " + min + " or more");
    }
    return value;
  }

  static int within(String name, int value, int min, int max) {
    if (value < min || value > max) {
      throw new IllegalArgumentException(name + ": is " + value + "; choose " + min + " to " + max);
    }
    return value;
  }

  /** Rounds up, because 0 means no limit on the wire. */
  static long millis(String name, Duration value) {
    if (required(name, value).isNegative() || value.compareTo(DURATION_MAX) > 0) {
      throw new IllegalArgumentException(name + ": is " + value + "; choose 0 to 366 days");
    }
    return value.plusNanos(999_999).toMillis();
  }

  static long positiveMillis(String name, Duration value) {
    if (required(name, value).isZero() || value.isNegative()) {
      throw new IllegalArgumentException(name + ": is " + value + "; choose a positive duration");
    }
    return millis(name, value);
  }

  /** For a wait or a pause, where a very long duration stands for no limit. */
  static long cappedMillis(String name, Duration value) {
    return millis(name, required(name, value).compareTo(DURATION_MAX) > 0 ? DURATION_MAX : value);
  }
}
