package dev.coterie;

import com.google.gson.Gson;
import com.google.gson.JsonElement;
import com.google.gson.JsonNull;
import com.google.gson.JsonObject;
import com.google.gson.JsonPrimitive;
import com.google.gson.TypeAdapter;
import com.google.gson.TypeAdapterFactory;
import com.google.gson.reflect.TypeToken;
import com.google.gson.stream.JsonToken;
import java.io.IOException;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.lang.reflect.ParameterizedType;
import java.lang.reflect.RecordComponent;
import java.lang.reflect.Type;
import java.util.Arrays;
import java.util.Base64;
import java.util.Collection;
import java.util.Date;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.OptionalDouble;
import java.util.OptionalInt;
import java.util.OptionalLong;
import java.util.Set;
import java.util.function.Function;

/** The JSON forms of the classes that plain Gson refuses, changes, or silently turns into null. */
final class JsonClasses implements TypeAdapterFactory {
  private static final Set<Class<?>> OPTIONALS =
      Set.of(Optional.class, OptionalInt.class, OptionalLong.class, OptionalDouble.class);

  @Override
  @SuppressWarnings("unchecked")
  public <T> TypeAdapter<T> create(Gson gson, TypeToken<T> type) {
    return (TypeAdapter<T>) form(gson, type);
  }

  private TypeAdapter<?> form(Gson gson, TypeToken<?> type) {
    Class<?> raw = type.getRawType();
    if (raw == byte[].class) {
      return bytes(gson.getDelegateAdapter(this, TypeToken.get(byte[].class)));
    } else if (raw == Locale.class) {
      return locale(gson.getDelegateAdapter(this, TypeToken.get(Locale.class)));
    } else if (OPTIONALS.contains(raw)) {
      return optional(gson, type.getType());
    } else if (Map.class.isAssignableFrom(raw)) {
      return map(gson, gson.getDelegateAdapter(this, type));
    } else if (raw.isRecord()) {
      return withEmptyOptionals(gson, type);
    } else if (isLocal(raw) && !Collection.class.isAssignableFrom(raw)) {
      return JsonForm.of((output, value) -> gson.toJson(anonymous(gson, value), output), input -> {
        throw unreadable(raw);
      });
    }
    return null;
  }

  /** Returns whether an instance may have captured variables, which JSON cannot restore. */
  static boolean isLocal(Class<?> type) {
    return !Modifier.isStatic(type.getModifiers()) && !Enum.class.isAssignableFrom(type)
        && (type.isAnonymousClass() || type.isLocalClass() || type.isHidden());
  }

  static IOException unreadable(Class<?> type) {
    return new IOException(type.getName() + " is an anonymous or local class, which cannot be read from JSON; "
        + "use a record or a static class, or make the field transient");
  }

  /** Writes an anonymous class as its superclass, plus its own fields. */
  private static JsonElement anonymous(Gson gson, Object value) throws IOException {
    Class<?> type = value.getClass();
    List<Field> fields = Arrays.stream(type.getDeclaredFields())
        .filter(field -> !field.isSynthetic() && (field.getModifiers() & (Modifier.STATIC | Modifier.TRANSIENT)) == 0)
        .toList();
    if (!type.isAnonymousClass() || isLocal(type.getSuperclass())) {
      throw unreadable(type);
    }

    boolean inherits = type.getSuperclass() != Object.class;
    JsonElement form = inherits ? gson.toJsonTree(value, type.getGenericSuperclass()) : new JsonObject();
    for (Field field : fields) {
      try {
        field.setAccessible(true);
        form.getAsJsonObject().add(field.getName(), gson.toJsonTree(field.get(value)));
      } catch (IllegalAccessException error) {
        throw new IOException(error);
      }
    }

    // Then its state is in methods and captured variables.
    if (form instanceof JsonObject object && object.isEmpty()) {
      throw unreadable(type);
    }
    return form;
  }

  /** Go and Rust read no negative bytes, and Go writes base64. */
  private static TypeAdapter<byte[]> bytes(TypeAdapter<byte[]> plain) {
    return JsonForm.of((output, bytes) -> {
      output.beginArray();
      for (byte each : bytes) {
        output.value(Byte.toUnsignedInt(each));
      }
      output.endArray();
    }, input -> input.peek() == JsonToken.STRING ? Base64.getDecoder().decode(input.nextString()) : plain.read(input));
  }

  /** Plain Gson reads the script of "zh_CN_#Hans" as a variant. */
  private static TypeAdapter<Locale> locale(TypeAdapter<Locale> plain) {
    return JsonForm.text(text -> {
      if (text.isEmpty()) {
        return Locale.ROOT;
      }
      String[] parts = text.split("_*#", 2);
      Locale base = plain.fromJsonTree(new JsonPrimitive(parts[0]));
      if (parts.length == 1 || base.toString().equals(text)) {
        return base;
      }
      return new Locale.Builder().setLanguageTag("und-" + parts[1].replace('_', '-'))
          .setLanguage(base.getLanguage()).setRegion(base.getCountry()).setVariant(base.getVariant()).build();
    });
  }

  /** Plain Gson writes a key's {@code toString}. It also reads a list of pairs. */
  private static <T> TypeAdapter<T> map(Gson gson, TypeAdapter<T> plain) {
    return JsonForm.of((output, value) -> {
      Map<?, ?> map = (Map<?, ?>) value;
      for (Object key : map.keySet()) {
        if (lacksText(key)) {
          gson.toJson(withJsonKeys(gson, map), output);
          return;
        }
      }
      plain.write(output, value);
    }, plain::read);
  }

  /** A class's own {@code toString} counts as its text, because readers may rely on it. */
  private static boolean lacksText(Object key) {
    if (key == null || key instanceof String || key instanceof Number || key instanceof Enum) {
      return false;
    }
    Class<?> type = key.getClass();
    String generatedPrefix = type.isRecord() ? type.getSimpleName() + "[" : type.getName() + "@";
    return type == Date.class || type.getName().equals("java.sql.Timestamp") || key instanceof Collection
        || key.toString().startsWith(generatedPrefix);
  }

  private static JsonElement withJsonKeys(Gson gson, Map<?, ?> map) {
    if (map.keySet().stream().allMatch(Date.class::isInstance)) {
      var fields = new JsonObject();
      map.forEach((key, value) -> fields.add(gson.toJsonTree(key).getAsString(), gson.toJsonTree(value)));
      return fields;
    }
    return gson.toJsonTree(map.entrySet().stream().map(pair -> Arrays.asList(pair.getKey(), pair.getValue())).toList());
  }

  private static TypeAdapter<?> optional(Gson gson, Type type) {
    if (type == OptionalInt.class) {
      return optional(gson, Integer.class, OptionalInt.empty(), OptionalInt::of, OptionalInt::getAsInt);
    } else if (type == OptionalLong.class) {
      return optional(gson, Long.class, OptionalLong.empty(), OptionalLong::of, OptionalLong::getAsLong);
    } else if (type == OptionalDouble.class) {
      return optional(gson, Double.class, OptionalDouble.empty(), OptionalDouble::of, OptionalDouble::getAsDouble);
    }
    Type content = type instanceof ParameterizedType generic ? generic.getActualTypeArguments()[0] : Object.class;
    return optional(gson, content, Optional.empty(), Optional::of, Optional::get);
  }

  private static <O, V> TypeAdapter<O> optional(
      Gson gson, Type content, O empty, Function<V, O> wrap, Function<O, V> unwrap) {
    return new JsonForm<>((output, optional) -> {
      gson.toJson(optional == null || optional.equals(empty) ? null : unwrap.apply(optional), Object.class, output);
    }, input -> {
      V value = gson.fromJson(input, content);
      return value == null ? empty : wrap.apply(value);
    });
  }

  /** Other languages omit an empty field, which would leave an Optional null. */
  private <T> TypeAdapter<T> withEmptyOptionals(Gson gson, TypeToken<T> type) {
    List<String> names = Arrays.stream(type.getRawType().getRecordComponents())
        .filter(component -> OPTIONALS.contains(component.getType())).map(RecordComponent::getName).toList();
    if (names.isEmpty()) {
      return null;
    }

    TypeAdapter<T> plain = gson.getDelegateAdapter(this, type);
    return JsonForm.of(plain::write, input -> {
      JsonObject fields = gson.fromJson(input, JsonObject.class);
      names.forEach(name -> fields.asMap().putIfAbsent(name, JsonNull.INSTANCE));
      // Gson's reader of trees truncates numbers that its reader of text rejects.
      return plain.fromJson(fields.toString());
    });
  }
}
