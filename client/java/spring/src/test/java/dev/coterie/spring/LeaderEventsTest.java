package dev.coterie.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;
import org.springframework.context.annotation.Bean;
import org.springframework.context.event.EventListener;
import org.springframework.integration.channel.DirectChannel;
import org.springframework.integration.endpoint.EventDrivenConsumer;
import org.springframework.integration.leader.AbstractCandidate;
import org.springframework.integration.leader.Context;
import org.springframework.integration.leader.event.AbstractLeaderEvent;
import org.springframework.integration.leader.event.OnGrantedEvent;
import org.springframework.integration.leader.event.OnRevokedEvent;
import org.springframework.integration.support.leader.LockRegistryLeaderInitiator;
import org.springframework.integration.support.locks.LockRegistry;

class LeaderEventsTest extends SpringTestBase {
  private static final String EVENTS = "coterie.leader.events=true";

  static class Listener {
    final BlockingQueue<AbstractLeaderEvent> events = new LinkedBlockingQueue<>();

    @EventListener
    void on(AbstractLeaderEvent event) {
      events.add(event);
    }

    Context expect(Class<? extends AbstractLeaderEvent> type) throws InterruptedException {
      return assertInstanceOf(type, next(events)).getContext();
    }
  }

  @Test
  void listeners_follow_a_yield_a_shutdown_and_a_loss() throws Exception {
    Listener first = start(Listener.class, EVENTS, "spring.main.lazy-initialization=true").getBean(Listener.class);
    Context context = first.expect(OnGrantedEvent.class);
    assertEquals("leader", context.getRole());
    assertTrue(context.isLeader());
    var application = start(Listener.class, EVENTS);
    Listener second = application.getBean(Listener.class);
    until(() -> group().members().size() == 2);

    context.yield();
    second.expect(OnGrantedEvent.class);
    assertInstanceOf(OnRevokedEvent.class, first.events.poll());

    application.close();
    assertInstanceOf(OnRevokedEvent.class, second.events.poll());
    assertTrue(first.expect(OnGrantedEvent.class).isLeader());
    assertFalse(context.isLeader(), "the context of an earlier term");

    sidecar.takeLead(GROUP);
    assertFalse(first.expect(OnRevokedEvent.class).isLeader());
  }

  static class Flow {
    @Bean
    EventDrivenConsumer importer() {
      var endpoint = new EventDrivenConsumer(new DirectChannel(), message -> {});
      endpoint.setRole("import");
      endpoint.setAutoStartup(false);
      return endpoint;
    }
  }

  @Test
  void an_endpoint_of_the_role_runs_while_the_replica_leads() {
    var application = start(Flow.class, EVENTS, "coterie.leader.role=import");
    var endpoint = application.getBean("importer", EventDrivenConsumer.class);
    until(endpoint::isRunning);
    sidecar.takeLead(GROUP);
    until(() -> !endpoint.isRunning());
  }

  /** Fails in its first term, and blocks in the others. */
  static class BlockingCandidate extends AbstractCandidate {
    final BlockingQueue<String> calls = new LinkedBlockingQueue<>();
    private final AtomicInteger terms = new AtomicInteger();

    @Override
    public void onGranted(Context context) throws InterruptedException {
      calls.add("granted");
      if (terms.incrementAndGet() == 1) {
        throw new IllegalStateException("not ready");
      }
      new CountDownLatch(1).await();
    }

    @Override
    public void onRevoked(Context context) {
      calls.add(Thread.interrupted() ? "revoked with an interrupt" : "revoked");
    }
  }

  @Test
  void a_candidate_that_fails_yields_and_one_that_blocks_is_interrupted() throws Exception {
    var calls = start(BlockingCandidate.class, EVENTS).getBean(BlockingCandidate.class).calls;
    assertEquals(List.of("granted", "revoked", "granted"), List.of(next(calls), next(calls), next(calls)));
    sidecar.takeLead(GROUP);
    assertEquals("revoked", next(calls));
  }

  static class OwnInitiator extends Listener {
    @Bean
    LockRegistryLeaderInitiator initiator(LockRegistry locks) {
      return new LockRegistryLeaderInitiator(locks);
    }
  }

  @Test
  void springs_own_initiator_works_on_the_registry_and_is_the_only_source_of_events() throws Exception {
    Listener listener = start(OwnInitiator.class, EVENTS).getBean(Listener.class);
    listener.expect(OnGrantedEvent.class);
    sidecar.takeLock("leader");
    listener.expect(OnRevokedEvent.class);
    sidecar.returnLock("leader");
    listener.expect(OnGrantedEvent.class);
  }
}
