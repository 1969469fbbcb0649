package dev.coterie.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.coterie.Coterie;
import java.time.Clock;
import java.time.Duration;
import java.time.Instant;
import java.time.InstantSource;
import java.time.ZoneOffset;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.IntStream;
import net.javacrumbs.shedlock.core.ClockProvider;
import net.javacrumbs.shedlock.core.LockAssert;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import net.javacrumbs.shedlock.support.LockException;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.scheduling.annotation.EnableScheduling;
import org.springframework.scheduling.annotation.Scheduled;

class ShedLockTest extends SpringTestBase {
  private static final Duration HOUR = Duration.ofHours(1);

  private final Coterie client = sidecar.client();
  private final LockProvider mine = new CoterieLockProvider(client, "");
  private final LockProvider theirs = new CoterieLockProvider(observer, "");

  @EnableScheduling
  @EnableSchedulerLock(defaultLockAtMostFor = "1h")
  static class Reports {
    private final AtomicInteger sent = new AtomicInteger();

    @Scheduled(fixedRateString = "PT24H")
    @SchedulerLock(name = "report", lockAtLeastFor = "30m")
    public void sendReport() {
      LockAssert.assertLocked();
      sent.incrementAndGet();
    }

    int sent() {
      return sent.get();
    }
  }

  @Test
  void an_annotated_job_runs_once_although_its_process_has_ended() {
    try (var first = start(Reports.class)) {
      until(() -> first.getBean(Reports.class).sent() == 1);
    }
    Reports second = start(Reports.class).getBean(Reports.class);
    second.sendReport();
    assertEquals(0, second.sent());

    Reports separate = start(Reports.class, "coterie.lock-prefix=other:").getBean(Reports.class);
    until(() -> separate.sent() == 1);
  }

  @Test
  void a_follower_skips_a_leader_only_job_before_it_takes_the_lock() {
    sidecar.takeLead(GROUP);
    Reports follower = start(Reports.class, "coterie.leader.all-scheduled=true").getBean(Reports.class);
    follower.sendReport();
    assertEquals(0, follower.sent());
    assertTrue(observer.getMap("shedlock").get("report").join().isEmpty());
  }

  @Test
  void one_of_many_callers_gets_the_lock_and_unlocks_even_if_interrupted() {
    List<SimpleLock> granted = IntStream.range(0, 32).parallel()
        .mapToObj(caller -> mine.lock(job(HOUR, Duration.ZERO))).flatMap(Optional::stream).toList();
    assertEquals(1, granted.size());

    Thread.currentThread().interrupt();
    granted.get(0).unlock();
    assertTrue(Thread.interrupted());
    assertTrue(rivalLocks());
  }

  @ParameterizedTest
  @ValueSource(longs = {0, 2, 300})
  void a_lock_expires_and_its_late_unlock_spares_the_successor(long atMostMs) {
    SimpleLock expired = mine.lock(job(Duration.ofMillis(atMostMs), Duration.ZERO)).orElseThrow();
    until(this::rivalLocks);
    expired.unlock();
    assertFalse(rivalLocks());
  }

  @Test
  void an_unlock_shortens_the_lock_to_its_minimum() {
    LockConfiguration job = job(HOUR, Duration.ofSeconds(1));
    mine.lock(job).orElseThrow().unlock();
    until(this::rivalLocks);
    assertFalse(Instant.now().isBefore(job.getLockAtLeastUntil()));
  }

  @Test
  void an_extension_moves_the_end_and_replaces_the_lock() {
    SimpleLock first = mine.lock(job(HOUR, HOUR)).orElseThrow();
    SimpleLock extended = first.extend(Duration.ofHours(3), Duration.ZERO).orElseThrow();
    Instant end = observer.getMap("shedlock").expiry("job").join().orElseThrow().at().orElseThrow();
    assertTrue(end.isAfter(Instant.now().plus(Duration.ofHours(2))));
    assertThrows(IllegalStateException.class, first::unlock);

    extended.unlock();
    assertTrue(rivalLocks());
  }

  @Test
  void a_lock_that_another_has_taken_is_not_extended() {
    SimpleLock lock = mine.lock(job(HOUR, Duration.ZERO)).orElseThrow();
    observer.getMap("shedlock").delete("job").join();
    assertTrue(rivalLocks());
    assertTrue(lock.extend(HOUR, Duration.ZERO).isEmpty());
  }

  @Test
  void an_expired_lock_is_not_extended_although_its_entry_exists() {
    SimpleLock lock = mine.lock(job(HOUR, Duration.ZERO)).orElseThrow();
    ClockProvider.setClock(Clock.offset(Clock.systemUTC(), HOUR));
    try {
      assertTrue(lock.extend(HOUR, Duration.ZERO).isEmpty());
    } finally {
      ClockProvider.setClock(Clock.systemUTC());
    }
  }

  @ParameterizedTest
  @ValueSource(longs = {1, 99, 3_600_000})
  void only_a_lock_below_the_shortest_ttl_ends_by_the_clock_of_a_rival(long atMostMs) {
    Clock stopped = Clock.fixed(Instant.now(), ZoneOffset.UTC);
    ClockProvider.setClock(stopped);
    try {
      mine.lock(job(Duration.ofMillis(atMostMs), Duration.ZERO)).orElseThrow();
      ClockProvider.setClock(Clock.offset(stopped, Duration.ofMillis(atMostMs)));
      assertEquals(atMostMs < 100, rivalLocks());
    } finally {
      ClockProvider.setClock(Clock.systemUTC());
    }
  }

  @Test
  void an_ended_lock_is_taken_although_its_entry_expires_during_the_attempt() {
    observer.getMap("shedlock").put("job", "host until 1").join();
    LockConfiguration job = job(HOUR, Duration.ZERO);

    // The provider reads the clock for its first write, and then for the entry that it has found.
    AtomicInteger reads = new AtomicInteger();
    InstantSource expiring = () -> {
      if (reads.incrementAndGet() == 2) {
        observer.getMap("shedlock").delete("job").join();
      }
      return Instant.now();
    };
    ClockProvider.setClock(expiring.withZone(ZoneOffset.UTC));
    try {
      assertTrue(mine.lock(job).isPresent());
    } finally {
      ClockProvider.setClock(Clock.systemUTC());
    }
  }

  @Test
  void a_failed_call_is_an_error_and_not_a_held_lock() {
    client.close();
    assertThrows(LockException.class, () -> mine.lock(job(HOUR, Duration.ZERO)));
  }

  private boolean rivalLocks() {
    return theirs.lock(job(HOUR, Duration.ZERO)).isPresent();
  }

  private static LockConfiguration job(Duration atMost, Duration atLeast) {
    return new LockConfiguration(ClockProvider.now(), "job", atMost, atLeast);
  }
}
