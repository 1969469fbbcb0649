package dev.coterie;

import java.util.ArrayDeque;
import java.util.UUID;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.LongSupplier;

/**
 * Mints the IDs with which the cluster applies a repeated write once. A delayed write must not be overtaken by too many
 * others with its client ID, so later writes move to another slot. It belongs to the I/O thread.
 */
final class WriteIds {
  /** A partition remembers the results of the last 128 requests of a client ID. */
  private static final int SPAN_MAX = 120;
  /**
   * How far the wall clock may step back while request IDs continue from the newest. It is far less than an ID may be
   * ahead of a partition's time.
   */
  private static final long CLOCK_BACK_MS_MAX = 10_000;

  private final LongSupplier wallClockMs;
  private final ArrayDeque<Slot> openSlots = new ArrayDeque<>();
  /** Unix milliseconds, followed by a counter of 12 bits. */
  private long lastStamp;
  /** How often the client IDs were replaced. */
  private int epoch;

  WriteIds(LongSupplier wallClockMs) {
    this.wallClockMs = wallClockMs;
  }

  record WriteId(Slot slot, UUID request) {
    UUID client() {
      return slot.client;
    }
  }

  /** One client ID. */
  final class Slot {
    private final UUID client = UUID.randomUUID();
    private final int createdInEpoch = epoch;
    private int mintedSinceIdle;
    private int inFlight;
  }

  WriteId mint() {
    long nowMs = wallClockMs.getAsLong();
    if (nowMs + CLOCK_BACK_MS_MAX < lastStamp >>> 12) {
      // Lower request IDs need new client IDs. Writes in flight keep theirs.
      epoch++;
      openSlots.clear();
      lastStamp = 0;
    }

    if (openSlots.isEmpty()) {
      openSlots.add(new Slot());
    }
    Slot slot = openSlots.getFirst();
    slot.inFlight++;
    if (++slot.mintedSinceIdle == SPAN_MAX) {
      openSlots.removeFirst();
    }
    return new WriteId(slot, nextRequestId(nowMs));
  }

  void finish(WriteId id) {
    Slot slot = id.slot();
    if (--slot.inFlight == 0 && slot.createdInEpoch == epoch) {
      if (slot.mintedSinceIdle == SPAN_MAX) {
        openSlots.addFirst(slot);
      }
      slot.mintedSinceIdle = 0;
    }
  }

  /** Returns increasing UUIDs of version 7 (RFC 9562). */
  private UUID nextRequestId(long nowMs) {
    lastStamp = Math.max(lastStamp + 1, nowMs << 12);
    long timeAndVersion = (lastStamp >>> 12 << 16) | 0x7000 | (lastStamp & 0xfff);
    long variantAndRandom = Long.MIN_VALUE | (ThreadLocalRandom.current().nextLong() >>> 2);
    return new UUID(timeAndVersion, variantAndRandom);
  }
}
