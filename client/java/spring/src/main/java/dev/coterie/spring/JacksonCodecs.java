package dev.coterie.spring;

import dev.coterie.Codec;
import java.io.IOException;
import java.lang.reflect.Type;
import java.util.function.Function;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.util.ClassUtils;

/**
 * Codecs on the application's mapper. Each generation of Jackson has its own packages, and either may be missing. The
 * codecs are records, so that two of one type name the same handle.
 */
final class JacksonCodecs {
  private static final ClassLoader LOADER = JacksonCodecs.class.getClassLoader();

  private JacksonCodecs() {}

  /** Prefers Jackson 3, as Spring does. */
  static Function<Type, Codec<?>> of(BeanFactory beans) {
    if (hasBean(beans, "tools.jackson.databind.ObjectMapper")) {
      return Jackson3.codecs(beans);
    }
    if (hasBean(beans, "com.fasterxml.jackson.databind.ObjectMapper")) {
      return Jackson2.codecs(beans);
    }
    throw new IllegalStateException("coterie.json: is jackson, but the application has no ObjectMapper bean; "
        + "add spring-boot-starter-json, or declare one");
  }

  private static boolean hasBean(BeanFactory beans, String type) {
    return ClassUtils.isPresent(type, LOADER)
        && beans.getBeanProvider(ClassUtils.resolveClassName(type, LOADER)).getIfAvailable() != null;
  }

  /** Treats null and empty bytes as {@link Codec#json} does. */
  private interface MapperCodec extends Codec<Object> {
    Object read(byte[] bytes) throws IOException;

    @Override
    default Object decode(byte[] bytes) throws IOException {
      return bytes.length == 0 ? null : read(bytes);
    }

    @Override
    default boolean encodesNull() {
      return true;
    }
  }

  private record Jackson2(com.fasterxml.jackson.databind.ObjectMapper mapper, Type type) implements MapperCodec {
    static Function<Type, Codec<?>> codecs(BeanFactory beans) {
      var mapper = beans.getBean(com.fasterxml.jackson.databind.ObjectMapper.class);
      return type -> new Jackson2(mapper, type);
    }

    @Override
    public byte[] encode(Object value) throws IOException {
      return mapper.writeValueAsBytes(value);
    }

    @Override
    public Object read(byte[] bytes) throws IOException {
      return mapper.readValue(bytes, mapper.constructType(type));
    }
  }

  private record Jackson3(tools.jackson.databind.ObjectMapper mapper, Type type) implements MapperCodec {
    static Function<Type, Codec<?>> codecs(BeanFactory beans) {
      var mapper = beans.getBean(tools.jackson.databind.ObjectMapper.class);
      return type -> new Jackson3(mapper, type);
    }

    @Override
    public byte[] encode(Object value) {
      return mapper.writeValueAsBytes(value);
    }

    @Override
    public Object read(byte[] bytes) {
      return mapper.readValue(bytes, mapper.constructType(type));
    }
  }
}
