package dev.coterie.spring;

import dev.coterie.Coterie;
import dev.coterie.DistributedMap;
import dev.coterie.Lifetime;
import java.time.Duration;
import java.time.Instant;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import net.javacrumbs.shedlock.core.AbstractSimpleLock;
import net.javacrumbs.shedlock.core.ClockProvider;
import net.javacrumbs.shedlock.core.ExtensibleLockProvider;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.support.LockException;
import net.javacrumbs.shedlock.support.Utils;

/**
 * ShedLock's locks as entries with a TTL in the map {@code shedlock}.
 *
 * <p>A lock of Coterie would end with its session. But ShedLock cannot stop a running job, and {@code lockAtLeastFor}
 * must outlast the process.
 */
public final class CoterieLockProvider implements ExtensibleLockProvider {
  /** The shortest TTL that the sidecar accepts. */
  private static final Duration TTL_MIN = Duration.ofMillis(100);

  private final DistributedMap<String> entries;
  private final String prefix;

  /** Creates a provider that puts a prefix, which may be empty, before each lock's name. */
  public CoterieLockProvider(Coterie client, String prefix) {
    this.entries = Objects.requireNonNull(client, "client").getMap("shedlock");
    this.prefix = Objects.requireNonNull(prefix, "prefix");
  }

  @Override
  public Optional<SimpleLock> lock(LockConfiguration configuration) {
    return hold(configuration, configuration.getLockAtMostUntil(), 0);
  }

  /** Writes the lock's entry if it has this revision, or with 0 if it does not exist. */
  private Optional<SimpleLock> hold(LockConfiguration lock, Instant until, long revision) {
    Duration remaining = Duration.between(ClockProvider.now(), until);
    Lifetime lifetime = Lifetime.ttl(remaining.compareTo(TTL_MIN) < 0 ? TTL_MIN : remaining);
    return await(lock, entries.putIf(prefix + lock.getName(), Utils.getHostname(), revision, lifetime))
        .map(written -> new EntryLock(lock, written));
  }

  /** Ignores an interrupt, so that an interrupted job still unlocks. */
  private static <T> T await(LockConfiguration lock, CompletableFuture<T> write) {
    try {
      return write.join();
    } catch (CompletionException failed) {
      Throwable cause = failed.getCause();
      throw new LockException("cannot write the lock \"" + lock.getName() + "\": " + cause.getMessage(), cause);
    }
  }

  private final class EntryLock extends AbstractSimpleLock {
    private final long revision;

    EntryLock(LockConfiguration configuration, long revision) {
      super(configuration);
      this.revision = revision;
    }

    @Override
    protected void doUnlock() {
      Instant until = lockConfiguration.getLockAtLeastUntil();
      if (isAhead(until)) {
        hold(lockConfiguration, until, revision);
      } else {
        await(lockConfiguration, entries.deleteIf(prefix + lockConfiguration.getName(), revision));
      }
    }

    /** The entry can outlast the lock, because its TTL is rounded up and stands still in an outage. */
    @Override
    protected Optional<SimpleLock> doExtend(LockConfiguration next) {
      return isAhead(lockConfiguration.getLockAtMostUntil())
          ? hold(next, next.getLockAtMostUntil(), revision)
          : Optional.empty();
    }

    /** ShedLock's clock has whole milliseconds, but a caller's {@code Instant.now()} has more. */
    private static boolean isAhead(Instant time) {
      return time.toEpochMilli() > ClockProvider.now().toEpochMilli();
    }
  }
}
