package dev.coterie;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.coterie.WriteIds.WriteId;
import java.util.List;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

class WriteIdsTest {
  private static final int WRITES_OF_SEVERAL_SLOTS = 500;

  private long nowMs = 1_700_000_000_000L;
  private final WriteIds ids = new WriteIds(() -> nowMs);

  @Test
  void requestIdsDoNotFallWhenTheClockIsSetBackSlightly() {
    WriteId before = ids.mint();
    nowMs -= 10_000;
    assertContinues(before, ids.mint());
  }

  @Test
  void requestIdsFollowTheCorrectedClockUnderNewClientIds() {
    List<WriteId> ahead = Stream.generate(ids::mint).limit(WRITES_OF_SEVERAL_SLOTS).toList();
    nowMs -= 10_001;
    WriteId corrected = ids.mint();
    assertEquals(nowMs, corrected.request().getMostSignificantBits() >>> 16);
    assertTrue(ahead.stream().noneMatch(id -> id.client().equals(corrected.client())));

    ahead.forEach(ids::finish);
    assertContinues(corrected, ids.mint());
  }

  private static void assertContinues(WriteId earlier, WriteId later) {
    assertEquals(earlier.client(), later.client());
    assertTrue(earlier.request().compareTo(later.request()) < 0);
  }
}
