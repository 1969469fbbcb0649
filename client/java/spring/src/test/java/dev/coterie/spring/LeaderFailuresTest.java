package dev.coterie.spring;

import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import org.junit.jupiter.api.Test;

class LeaderFailuresTest {
  private static final Exception FULL = new IllegalStateException("the disk is full");

  private final LeaderFailures failures = new LeaderFailures(2);

  @Test
  void only_failures_in_a_row_count_and_a_healthy_method_is_not_interrupted() {
    failures.end("export", FULL);
    failures.end("export", null);
    failures.end("export", FULL);
    assertFalse(failures.isStepDownDue(0));

    failures.end("export", FULL);
    failures.begin("export");
    failures.begin("report");
    assertFalse(failures.isStepDownDue(0));
    failures.end("report", null);
    assertTrue(failures.isStepDownDue(0));
  }

  @Test
  void step_downs_back_off() {
    failures.markFailing("export", FULL);
    long nowNanos = 0;
    for (int minutes : new int[] {1, 2, 4, 8, 15, 15}) {
      failures.recordStepDown(nowNanos);
      nowNanos += Duration.ofMinutes(minutes).toNanos();
      assertFalse(failures.isStepDownDue(nowNanos - 1));
      assertTrue(failures.isStepDownDue(nowNanos));
    }
  }

  @Test
  void a_leader_without_a_limit_stays() {
    var unlimited = new LeaderFailures(0);
    unlimited.end("export", FULL);
    assertFalse(unlimited.isStepDownDue(0));
  }
}
