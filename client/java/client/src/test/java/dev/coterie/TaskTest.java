package dev.coterie;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.time.Instant;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

class TaskTest extends SidecarFixture {
  private TaskProducer<String, String> producer;
  private TaskConsumer<String, String> consumer;

  record Order(long id, List<String> items, Instant placed) {}

  @BeforeEach
  void openQueue() {
    producer = group.tasks().producer("mail");
    consumer = remote.tasks().consumer("mail");
  }

  @ParameterizedTest
  @ValueSource(ints = {0, 1 << 20})
  void s41_a_task_is_any_bytes_and_the_caller_may_reuse_its_array(int size) throws Exception {
    byte[] buffer = new byte[size];
    Arrays.fill(buffer, (byte) 0xff);
    byte[] submitted = buffer.clone();
    Events<Task<byte[], String>> tasks = Events.of(remote.tasks().consumer("raw", Codec.bytes(), Codec.text())::onTask);

    group.tasks().producer("raw", Codec.bytes(), Codec.text()).submit(buffer);
    Arrays.fill(buffer, (byte) 0);

    assertArrayEquals(submitted, tasks.next().value());
  }

  @Test
  void s41_records_travel_as_json() throws Exception {
    Codec<List<Order>> json = Codec.jsonList(Order.class);
    var orders = List.of(new Order(Long.MAX_VALUE, List.of("crème"), Instant.EPOCH));
    remote.tasks().consumer("orders", json, json).onTask(task -> task.reply(task.value()));

    assertEquals(orders, group.tasks().producer("orders", json, json).submit(orders).get());
  }

  @Test
  void s42_s43_s49_s50_producers_and_consumers_use_only_the_queue_of_their_name() throws Exception {
    consumer.onTask(task -> task.reply("mailed " + task.value())).ready().get();
    remote.tasks().consumer("fax").onTask(task -> task.reply("faxed " + task.value())).ready().get();

    assertEquals("faxed a", group.tasks().producer("fax").submit("a").get());
    assertEquals("mailed b", producer.submit("b").get());
  }

  @Test
  void s44_options_apply_only_to_the_tasks_of_their_producer() throws Exception {
    producer.withOptions(SubmitOptions.defaults().withPriority(9)).enqueue("urgent").get();
    producer.enqueue("plain").get();

    var waiting = group.tasks().queue("mail").waitingTasks().get();
    assertEquals(List.of(9, 0), waiting.stream().map(TaskQueue.WaitingTask::priority).toList());
  }

  @Test
  void s45_s52_the_same_name_gives_the_same_handle_and_the_same_queue_for_every_client() throws Exception {
    assertSame(producer, group.tasks().producer("mail"));
    assertSame(consumer, remote.tasks().consumer("mail"));

    producer.enqueue("first").get();
    remote.tasks().producer("mail").enqueue("second").get();

    assertEquals("first", tasksOf(consumer).next().value());
    assertEquals("second", tasksOf(group.tasks().consumer("mail")).next().value());
  }

  @Test
  void s46_s47_s56_s57_s58_submit_completes_with_the_ack_and_not_when_the_listener_returns() throws Exception {
    var tasks = tasksOf(consumer.withCredit(2));
    CompletableFuture<String> done = producer.submit("hello");
    var task = tasks.next();

    // The listener has returned once it gets another task.
    CompletableFuture<String> overtaking = producer.submit("later");
    tasks.next().ack();
    overtaking.get();
    assertEquals(1, queueState("mail").held());
    assertFalse(done.isDone());

    task.ack().get();
    assertEquals(0, queueState("mail").held());
    assertNull(done.get());
  }

  @Test
  void s48_d8_the_options_say_when_submit_completes() throws Exception {
    var options = SubmitOptions.defaults();
    producer.withOptions(options.withCompleteWhen(SubmitOptions.CompleteWhen.ACCEPTED)).submit("note").get();
    assertEquals(1, queueState("mail").ready());

    var answer = producer.withOptions(options.withCompleteWhen(SubmitOptions.CompleteWhen.REPLIED)).submit("question");
    var question = tasksOf(consumer.withCredit(2)).next(2).get(1);
    assertFails("invalid_argument", question.ack());
    question.reply("answer").get();
    assertEquals("answer", answer.get());
  }

  @Test
  void s51_a_consumer_has_the_credit_and_the_member_with_which_it_was_opened() throws Exception {
    long member = remote.join().get().id();
    var anonymous = tasksOf(consumer);
    for (String value : List.of("a", "b", "c")) {
      producer.withOptions(SubmitOptions.defaults().forMember(member)).enqueue(value).get();
    }

    var held = tasksOf(consumer.forMember(member).withCredit(2)).next(2);

    assertEquals(List.of("a", "b"), held.stream().map(Task::value).toList());
    assertEquals(2, queueState("mail").held());
    assertEquals(List.of(), anonymous.unread());
  }

  @Test
  void s53_s54_a_task_waits_for_a_listener_and_arrives_with_its_id_and_attempt() throws Exception {
    long id = producer.enqueue("hello").get().id();
    assertEquals(1, queueState("mail").ready());

    var tasks = tasksOf(consumer);
    var first = tasks.next();
    first.requeueAfter(Duration.ZERO).get();
    var second = tasks.next();

    assertEquals(List.of(id, id), List.of(first.id(), second.id()));
    assertTrue(first.attempt() < second.attempt());
    assertFails("task_unknown", first.ack());
  }

  @Test
  void s55_other_threads_settle_tasks_in_any_order() throws Exception {
    var tasks = tasksOf(consumer.withCredit(2));
    var firstReply = producer.submit("first");
    var first = tasks.next();
    var secondReply = producer.submit("second");

    Background.start(() -> tasks.next().reply("2").get()).result();
    assertEquals("2", secondReply.get());
    assertFalse(firstReply.isDone());

    first.reply("1").get();
    assertEquals("1", firstReply.get());
  }

  @Test
  void s59_an_ack_is_committed_although_its_producer_is_gone() throws Exception {
    CompletableFuture<String> done = producer.enqueue("hello").get().result();
    var task = tasksOf(consumer).next();

    client.close();
    task.reply("sent").get();

    assertFails("unreachable", done);
    assertEquals("sent", remote.tasks().producer("mail").submitted(task.id()).result().get());
  }

  @Test
  void s60_s61_fail_fails_the_future_of_the_producer() throws Exception {
    var tasks = tasksOf(consumer);

    var plain = producer.submit("a");
    tasks.next().fail().get();
    assertFails("task_failed", plain);

    var explained = producer.submit("b");
    tasks.next().fail("no\nroute").get();
    assertEquals("no route", assertFails("task_failed", explained).detail());
  }

  @Test
  void a_consumer_and_a_worker_may_start_before_their_group_exists() throws Exception {
    DistributedGroup late = client.getGroup(name + "-late");
    Worker worker = late.tasks().worker().handle("print", job -> "printed").start();
    late.tasks().consumer("mail").onTask(task -> task.reply("sent")).ready().get();

    late.create(GroupConfig.defaults().withMaxMembers(3)).get();

    assertEquals("sent", late.tasks().producer("mail").submit("").get());
    assertEquals("printed", late.tasks().producer("print").submit("").get());
    worker.close();
  }

  @Test
  void a_handler_may_return_its_put() throws Exception {
    DistributedMap<String> map = client.getMap(name);
    group.tasks().worker().handle("store", String.class, Object.class, job -> map.put("key", job.value())).start();

    long revision = group.tasks().producer("store", String.class, Long.class).submit("tea").get();

    assertEquals(map.get("key").get().orElseThrow().revision(), revision);
  }

  @Test
  void a_listener_that_throws_requeues_its_task_unless_it_has_settled_it() throws Exception {
    consumer.onTask(task -> {
      if (task.attemptsUsed() > 1) {
        task.reply("attempt " + task.attemptsUsed());
      }
      throw new IllegalStateException("thrown by the test");
    });

    assertEquals("attempt 2", producer.submit("hello").get());
  }

  private static Events<Task<String, String>> tasksOf(TaskConsumer<String, String> source) throws Exception {
    return Events.of(source::onTask);
  }
}
