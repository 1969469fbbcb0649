package dev.coterie.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;

import dev.coterie.Codec;
import dev.coterie.Coterie;
import dev.coterie.Worker;
import java.lang.reflect.Type;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.core.ParameterizedTypeReference;

class JacksonTest extends SpringTestBase {
  private static final String SNAKE_CASE = "spring.jackson.property-naming-strategy=SNAKE_CASE";

  record Order(String orderId) {}

  /** Spring Boot 3 has a mapper of its own only with spring-web. */
  @ConditionalOnClass(com.fasterxml.jackson.databind.ObjectMapper.class)
  static class Jackson2Mapper {
    @Bean
    com.fasterxml.jackson.databind.ObjectMapper mapper() {
      return new com.fasterxml.jackson.databind.ObjectMapper()
          .setPropertyNamingStrategy(com.fasterxml.jackson.databind.PropertyNamingStrategies.SNAKE_CASE);
    }
  }

  @Import(Jackson2Mapper.class)
  static class Shop {}

  @Test
  void tasks_and_maps_use_the_mapper_of_the_application() throws Exception {
    Coterie client = start(Shop.class, SNAKE_CASE, "coterie.json=jackson").getBean(Coterie.class);
    client.getGroup(GROUP).create().get();
    var tasks = client.getGroup(GROUP).tasks();
    Worker worker = tasks.worker().handle("echo", Order.class, Order.class, job -> job.value()).start();
    try (worker) {
      assertEquals("{\"order_id\":\"a\"}", tasks.producer("echo").submit("{\"order_id\": \"a\"}").get());
      assertEquals(new Order("b"), tasks.producer("echo", Order.class, Order.class).submit(new Order("b")).get());
      assertNull(tasks.producer("echo", Order.class, Order.class).submit(null).get());
      assertNull(tasks.producer("echo", Order.class, Void.class).submit(new Order("c")).get());
    }

    assertSame(client.getMap("orders", client.json(Order.class)), client.getMap("orders", client.json(Order.class)));
    assertNull(client.json(Order.class).decode(new byte[0]));
  }

  @Test
  void both_codecs_read_a_generic_type() throws Exception {
    Type type = new ParameterizedTypeReference<Map<String, List<Order>>>() {}.getType();
    var orders = Map.of("open", List.of(new Order("a")));

    for (String json : List.of("coterie.json=jackson", "coterie.json=built-in")) {
      Codec<Map<String, List<Order>>> codec = start(Shop.class, SNAKE_CASE, json).getBean(Coterie.class).json(type);
      assertEquals(orders, codec.decode(codec.encode(orders)));
    }
  }

  @Test
  void the_mapper_is_used_only_on_request() {
    assertEquals(Codec.json(Order.class), start(Shop.class, SNAKE_CASE).getBean(Coterie.class).json(Order.class));
  }

  @Test
  void a_missing_mapper_fails_the_start() {
    assertStartFails("has no ObjectMapper bean", Application.class, "coterie.json=jackson",
        "spring.autoconfigure.exclude=org.springframework.boot.jackson.autoconfigure.JacksonAutoConfiguration");
  }
}
