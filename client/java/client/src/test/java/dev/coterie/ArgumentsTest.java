package dev.coterie;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.Collections;
import java.util.concurrent.Future;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

class ArgumentsTest extends SidecarFixture {
  @Test
  void a_null_is_named_at_once() {
    var type = NullPointerException.class;

    assertNamed(type, "endpoint", () -> Coterie.connect(null));
    assertNamed(type, "name", () -> client.getGroup(null));
    assertNamed(type, "name", () -> client.getLock(null));
    assertNamed(type, "name", () -> group.tasks().consumer(null));
    assertNamed(type, "codec", () -> client.getMap(name, null));
    assertNamed(type, "key", () -> client.getMap(name).get(null));
    assertNamed(type, "value", () -> client.getMap(name).put("key", null));
    assertNamed(type, "value", () -> group.tasks().producer("mail").submit(null));
    assertNamed(type, "value", () -> group.messages().producer("ping").send(null));
    assertNamed(type, "listener", () -> group.onJoin(null));
    assertNamed(type, "listener", () -> group.tasks().consumer("mail").onTask(null));
    assertNamed(type, "work", () -> group.election().lead(null));
    assertNamed(type, "wait", () -> client.getLock(name).tryAcquire(null));
    assertNamed(type, "metadata[pod]", () -> group.join(Collections.singletonMap("pod", null)));
  }

  @Test
  void a_value_that_the_wire_would_change_is_named_at_once() {
    var type = IllegalArgumentException.class;
    String halfAnEmoji = "\ud83d";

    assertNamed(type, "key", () -> client.getMap(name).get(halfAnEmoji));
    assertNamed(type, "value", () -> client.getMap(name).put("key", halfAnEmoji));
    assertNamed(type, "value", () -> client.getMap(name, Codec.json(Double.class)).put("key", Double.NaN));
    assertNamed(type, "revision", () -> client.getMap(name).deleteIf("key", 0));
    assertNamed(type, "ttl", () -> Lifetime.ttl(Duration.ZERO));
    assertNamed(type, "ttl", () -> Lifetime.ttl(Duration.ofSeconds(Long.MAX_VALUE)));
    assertNamed(type, "wait", () -> client.getLock(name).tryAcquire(Duration.ofSeconds(-1)));
    assertNamed(type, "credit", () -> group.tasks().consumer("mail").withCredit(0));
    assertNamed(type, "priority", () -> SubmitOptions.defaults().withPriority(-1));
    assertNamed(type, "term", () -> group.election().stepDown(0, ""));
    assertNamed(type, "factor", () -> RetryPolicy.defaults().withFactor(Double.NaN));
    assertNamed(type, "timeout", () -> Coterie.builder().timeout(Duration.ZERO));
    assertNamed(type, "token", () -> Coterie.builder().endpoint(sidecar.endpoint()).token("a\nb").connect());
  }

  @Test
  void what_the_sidecar_rejects_is_named_by_the_future_and_is_not_retried() {
    assertRejected("group", client.getGroup("").join());
    assertRejected("group", client.getGroup("").election().lead(term -> term));
    assertRejected("group", client.getGroup("").onJoin(member -> {}).ready());
    assertRejected("lock", client.getLock("x".repeat(254)).acquire());
    assertRejected("key", client.getMap(name).put("", "value"));
    assertRejected("queue", group.tasks().producer("").submit(""));
    assertRejected("queue", group.tasks().consumer("").onTask(Task::ack).ready());
  }

  @Test
  void an_undecodable_entry_is_named_by_its_key() throws Exception {
    client.getMap(name, Codec.bytes()).put("logo", new byte[] {(byte) 0xff}).get();

    assertRejected("logo", client.getMap(name).get("logo"));
    assertRejected("logo", client.getMap(name).watch("", event -> {}).ended());
  }

  @ParameterizedTest
  @ValueSource(strings = {"", "h:7300", "https://h", "http://h:x", "http://h:70000", "http://h/v1", "unix:"})
  void a_malformed_endpoint_is_named(String endpoint) {
    assertNamed(IllegalArgumentException.class, "endpoint", () -> Coterie.builder().endpoint(endpoint));
  }

  @Test
  void an_endpoint_may_have_capitals_a_slash_and_white_space() throws Exception {
    try (Coterie sloppy = connect(" " + sidecar.endpoint().replace("http", "HTTP") + "/\r\n")) {
      assertEquals(name, sloppy.getGroup(name).get().get().name());
    }
  }

  private static void assertNamed(Class<? extends RuntimeException> type, String argument, Executable call) {
    String message = assertThrows(type, call).getMessage();
    assertTrue(message.startsWith(argument + ": "), message);
  }

  private static void assertRejected(String field, Future<?> call) {
    String detail = assertFails("invalid_argument", call).detail();
    assertTrue(detail.startsWith(field + ": "), detail);
  }
}
