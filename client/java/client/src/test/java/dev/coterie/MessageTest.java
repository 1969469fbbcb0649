package dev.coterie;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.time.Duration;
import java.util.Arrays;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

class MessageTest extends SidecarFixture {
  private LocalMember receiver;
  /** The receiver, as the other client sees it. */
  private GroupMember recipient;

  @BeforeEach
  void joinReceiver() throws Exception {
    receiver = group.join().get();
    recipient = remote.member(receiver.id()).orElseThrow();
  }

  @ParameterizedTest
  @ValueSource(ints = {0, 1 << 20})
  void s62_s77_messages_and_replies_are_any_bytes(int size) throws Exception {
    byte[] value = new byte[size];
    Arrays.fill(value, (byte) 0xff);
    var consumer = receiver.messages().consumer("echo", Codec.bytes(), Codec.bytes());
    consumer.onMessage(message -> message.reply(message.value())).ready().get();

    assertArrayEquals(value, recipient.messages().producer("echo", Codec.bytes(), Codec.bytes()).send(value).get());
  }

  @Test
  void s63_s68_a_producer_addresses_one_member_or_whoever_leads() throws Exception {
    LocalMember follower = group.join().get();
    answer(receiver, "who", "first");
    answer(follower, "who", "second");
    var toLeader = remote.messages().producer("who");

    assertEquals("second", remote.messages(follower.id()).producer("who").send("").get());
    assertEquals("first", toLeader.send("").get());

    receiver.close();
    assertEquals("second", toLeader.send("").get());
  }

  @Test
  void s64_s69_a_message_reaches_only_the_consumer_of_its_name() throws Exception {
    answer(receiver, "colour", "red");
    answer(receiver, "shape", "round");

    assertEquals("red", recipient.messages().producer("colour").send("").get());
    assertEquals("round", recipient.messages().producer("shape").send("").get());
  }

  @Test
  void s65_a_send_ends_at_its_deadline_and_invalid_options_are_rejected() throws Exception {
    messagesOf("silent");
    var producer = recipient.messages().producer("silent");

    var unanswered = producer.withTimeout(Duration.ofMillis(100)).send("");

    // The client's own timeout is longer than this wait. The code depends on how far the message has come.
    var thrown = assertThrows(ExecutionException.class, () -> unanswered.get(30, TimeUnit.SECONDS));
    assertInstanceOf(CoterieException.class, thrown.getCause());
    assertThrows(IllegalArgumentException.class, () -> producer.withTimeout(Duration.ZERO));
    assertThrows(IllegalArgumentException.class, () -> remote.messages(0));
  }

  @Test
  void s66_the_same_name_gives_the_same_producer_and_the_same_connection_for_every_client() throws Exception {
    assertSame(recipient.messages().producer("ping"), remote.messages(receiver.id()).producer("ping"));
    answer(receiver, "ping", "pong");

    assertEquals("pong", recipient.messages().producer("ping").send("").get());
    assertEquals("pong", receiver.messages().producer("ping").send("").get());
  }

  @Test
  void s67_s73_s74_s75_each_send_completes_with_its_own_response_from_any_thread_in_any_order() throws Exception {
    var messages = messagesOf("ask");
    var firstReply = recipient.messages().producer("ask").send("first");
    var first = messages.next();
    var secondReply = recipient.messages().producer("ask").send("second");
    var second = messages.next();
    assertNotEquals(first.id(), second.id());

    Background.start(() -> second.reply("to " + second.value()).get()).result();
    assertEquals("to second", secondReply.get());
    assertFalse(firstReply.isDone());

    first.ack().get();
    assertNull(firstReply.get());
    assertFails("message_unknown", first.reply("again"));
  }

  @Test
  void s71_a_second_listener_replaces_the_first() throws Exception {
    assertSame(receiver.messages().consumer("who"), receiver.messages().consumer("who"));
    Subscription first = answer(receiver, "who", "first");

    answer(receiver, "who", "second");
    first.ended().get();
    first.close();

    assertEquals("second", recipient.messages().producer("who").send("").get());
  }

  @Test
  void s72_d10_a_send_fails_without_an_open_listener_or_a_member() throws Exception {
    var producer = recipient.messages().producer("ping");
    assertFails("not_receiving", producer.send(""));

    Subscription listener = answer(receiver, "ping", "pong");
    assertEquals("pong", producer.send("").get());

    listener.close();
    Function<Throwable, String> code = error -> ((CoterieException) error).code();
    awaitEquals("not_receiving", () -> producer.send("").exceptionally(code).get());

    receiver.close();
    assertFails("member_unknown", producer.send(""));
  }

  private Events<Message<String, String>> messagesOf(String connection) throws Exception {
    return Events.of(receiver.messages().consumer(connection)::onMessage);
  }

  private static Subscription answer(LocalMember member, String connection, String reply) throws Exception {
    Subscription listener = member.messages().consumer(connection).onMessage(message -> message.reply(reply));
    listener.ready().get();
    return listener;
  }
}
