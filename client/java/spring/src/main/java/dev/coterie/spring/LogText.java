package dev.coterie.spring;

/** Keeps a name or other text from adding a field or a line to the log. */
final class LogText {
  private LogText() {}

  static String quoted(Object value) {
    String text = String.valueOf(value).replace("\\", "\\\\").replace("\"", "\\\"");
    return '"' + text.replace("\n", "\\n").replace("\r", "\\r") + '"';
  }
}
