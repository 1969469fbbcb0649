package dev.coterie;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertNotSame;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

class ClientTest extends SidecarFixture {
  @Test
  void the_same_name_gives_the_same_map_and_lock() {
    assertSame(client.getMap(name), client.getMap(name));
    assertSame(client.getMap(name, Codec.json(Long.class)), client.getMap(name, Codec.json(Long.class)));
    assertSame(client.getLock(name), client.getLock(name));
    assertNotSame(client.getMap(name), client.getMap(name, Codec.bytes()));
  }

  @Test
  void a_task_that_arrives_during_a_close_keeps_its_attempts() throws Exception {
    group.tasks().worker().handle("mail", job -> "closing").start();
    awaitEquals(1L, () -> queueState("mail").consumers());
    var work = new StalledWork();
    group.election().lead(work);
    work.started.next();
    var closing = CompletableFuture.runAsync(client::close);
    work.interrupted.next();

    remote.tasks().producer("mail").enqueue("hello").get();
    Events<Task<String, String>> tasks = Events.of(remote.tasks().consumer("mail")::onTask);

    assertEquals(1, tasks.next().attemptsUsed());
    assertFalse(closing.isDone());
    work.mayReturn.complete(null);
    closing.get();
  }

  @Test
  void continuations_that_block_hold_up_no_other_future() throws Exception {
    int count = 20;
    Latch latch = client.getMap(name).latch("start", 1);
    var entered = new Events<Boolean>();
    var mayReturn = new CompletableFuture<Void>();
    for (int index = 0; index < count; index++) {
      latch.opened().thenRun(() -> {
        entered.accept(true);
        mayReturn.join();
      });
    }

    latch.countDown().get();
    entered.next(count);

    assertEquals(0, latch.remaining().get());
    mayReturn.complete(null);
  }

  @Test
  void close_leaves_no_member_lock_or_consumer() throws Exception {
    LocalMember member = group.join().get();
    awaitEquals(true, member::isLeader);
    LockGuard guard = client.getLock(name).acquire().get();
    CompletableFuture<LockGuard> waiter = client.getLock(name).acquire();
    awaitEquals(1, () -> lockState().waiting());
    Events<Task<String, String>> tasks = Events.of(group.tasks().consumer("mail")::onTask);
    var reply = remote.tasks().producer("mail").submit("hello");
    tasks.next();

    client.close();

    assertFalse(member.isLeader());
    assertFalse(guard.isHeld());
    assertEquals("token_unknown", guard.lost().get().code());
    assertFails("unreachable", waiter);
    assertFails("unreachable", tasks.subscription.ended());

    awaitEquals(List.of(), this::memberIds);
    awaitEquals(0L, () -> lockState().token());
    awaitEquals(0L, () -> queueState("mail").consumers());
    remote.tasks().consumer("mail").onTask(task -> task.reply("sent"));
    assertEquals("sent", reply.get());
  }

  @Test
  void close_keeps_the_lead_until_the_interrupted_work_has_returned() throws Exception {
    var work = new StalledWork();
    CompletableFuture<String> leading = group.election().lead(work);
    work.started.next();

    var closing = CompletableFuture.runAsync(client::close);
    work.interrupted.next();
    assertNotEquals(0, remote.get().get().leader());
    assertFalse(closing.isDone());

    work.mayReturn.complete(null);
    closing.get();
    assertFails("unreachable", leading);
    awaitEquals(List.of(), this::memberIds);
  }

  @Test
  void a_listener_may_close_its_client() throws Exception {
    Subscription listener = group.onJoin(member -> client.close());
    listener.ready().get();

    remote.join().get();

    assertFails("unreachable", listener.ended());
  }

  @Test
  void calls_after_close_fail_and_say_why() {
    client.close();

    for (CompletableFuture<?> call : callsOfEachKind(client)) {
      CoterieException error = assertFails("unreachable", call);
      assertEquals("the client was closed", error.detail());
      assertEquals(CoterieException.Retry.NEVER, error.retry());
    }
    assertThrows(CoterieException.class, group.members()::size);
  }

  @Test
  void closing_watches_with_unread_events_costs_no_lock() throws Exception {
    DistributedMap<String> map = client.getMap(name);
    map.put("key", "").get();
    LockGuard guard = client.getLock(name).acquire().get();
    var mayRead = new CompletableFuture<Void>();
    var watches = Stream.generate(() -> map.watch("", event -> mayRead.join())).limit(300).toList();
    watches.forEach(watch -> watch.ready().join());
    var puts = Stream.generate(() -> map.put("key", "x".repeat(1_000))).limit(100).toList();
    puts.get(0).get();

    watches.forEach(Subscription::close);
    mayRead.complete(null);
    watches.forEach(watch -> watch.ended().join());
    puts.forEach(CompletableFuture::join);

    assertEquals(guard.token(), lockState().token());
    guard.close();
  }

  @Test
  void calls_that_race_with_close_all_end_and_leave_nothing_not_even_a_thread() throws Exception {
    for (int round = 0; round < 30; round++) {
      Coterie closing = connect(sidecar.endpoint());
      // The thread that gets the lock ends, so the close waits for no holder.
      List<CompletableFuture<?>> calls = new ArrayList<>(Background.start(() -> callsOfEachKind(closing)).result());
      if (round % 2 == 0) {
        closing.status().get();
      }

      calls.add(CompletableFuture.runAsync(closing::close));
      for (int burst = 0; burst < 5; burst++) {
        calls.addAll(callsOfEachKind(closing));
      }

      awaitEquals(List.of(), () -> IntStream.range(0, calls.size()).filter(at -> !calls.get(at).isDone())
          .boxed().toList());
    }

    awaitEquals(List.of(), this::memberIds);
    awaitEquals(0L, () -> lockState().token());
    awaitEquals(0L, () -> queueState("mail").consumers());

    closeClients();
    awaitEquals(List.of(), () -> Thread.getAllStackTraces().keySet().stream()
        .map(Thread::getName).filter(thread -> thread.startsWith("coterie-")).toList());
  }

  private List<CompletableFuture<?>> callsOfEachKind(Coterie caller) {
    DistributedGroup handle = caller.getGroup(name);
    return List.of(
        caller.status(),
        caller.getMap(name).put("key", "value"),
        caller.getMap(name).watch("", event -> {}).ended(),
        caller.getLock(name).acquire(),
        handle.join(),
        handle.onJoin(member -> {}).ready(),
        handle.onLeave(member -> {}).ended(),
        handle.election().lead(term -> term),
        handle.messages().producer("ping").send(""),
        handle.tasks().producer("mail").submit(""),
        handle.tasks().consumer("mail").onTask(Task::ack).ended(),
        handle.tasks().worker().handle("mail", Job::value).start().ended());
  }
}
