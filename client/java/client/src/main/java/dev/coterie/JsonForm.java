package dev.coterie;

import com.google.gson.TypeAdapter;
import com.google.gson.stream.JsonReader;
import com.google.gson.stream.JsonWriter;
import java.io.IOException;
import java.util.function.Function;

/** An adapter of Gson that is made of two functions. */
final class JsonForm<V> extends TypeAdapter<V> {
  interface Writer<V> {
    void write(JsonWriter output, V value) throws IOException;
  }

  interface Reader<V> {
    V read(JsonReader input) throws IOException;
  }

  private final Writer<V> writer;
  private final Reader<V> reader;

  /** The functions also get nulls. */
  JsonForm(Writer<V> writer, Reader<V> reader) {
    this.writer = writer;
    this.reader = reader;
  }

  static <V> TypeAdapter<V> of(Writer<V> writer, Reader<V> reader) {
    return new JsonForm<>(writer, reader).nullSafe();
  }

  static <V> TypeAdapter<V> text(Function<String, V> parse) {
    return text(Object::toString, parse);
  }

  static <V> TypeAdapter<V> text(Function<V, String> format, Function<String, V> parse) {
    return of((output, value) -> output.value(format.apply(value)), input -> parse.apply(input.nextString()));
  }

  @Override
  public void write(JsonWriter output, V value) throws IOException {
    writer.write(output, value);
  }

  @Override
  public V read(JsonReader input) throws IOException {
    return reader.read(input);
  }
}
