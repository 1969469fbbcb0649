package dev.coterie.spring;

import dev.coterie.Coterie;
import dev.coterie.DistributedMap;
import dev.coterie.Lifetime;
import dev.coterie.MapEntry;
import java.time.Duration;
import java.time.Instant;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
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
 *
 * <p>A lock that is shorter than the shortest TTL also states its end in its value, and a rival replaces it from then
 * on. A longer lock does not, so a rival whose clock is ahead cannot take it.
 */
public final class CoterieLockProvider implements ExtensibleLockProvider {
  /** The shortest TTL that the sidecar accepts. */
  private static final Duration TTL_MIN = Duration.ofMillis(100);
  private static final Pattern SHORT_LOCK = Pattern.compile(".* until (\\d{1,18})");

  private final DistributedMap<String> entries;
  private final String prefix;

  /** Creates a provider that puts a prefix, which may be empty, before each lock's name. */
  public CoterieLockProvider(Coterie client, String prefix) {
    this.entries = Objects.requireNonNull(client, "client").getMap("shedlock");
    this.prefix = Objects.requireNonNull(prefix, "prefix");
  }

  @Override
  public Optional<SimpleLock> lock(LockConfiguration configuration) {
    return hold(configuration, configuration.getLockAtMostUntil(), 0).or(() -> replaceEnded(configuration));
  }

  private Optional<SimpleLock> replaceEnded(LockConfiguration lock) {
    Optional<MapEntry<String>> entry = await(lock, entries.get(prefix + lock.getName()));
    if (entry.isPresent() && !hasEnded(entry.get())) {
      return Optional.empty();
    }

    // The entry's TTL can end between the read and the write.
    Instant until = lock.getLockAtMostUntil();
    return entry.flatMap(ended -> hold(lock, until, ended.revision())).or(() -> hold(lock, until, 0));
  }

  private static boolean hasEnded(MapEntry<String> entry) {
    Matcher shortLock = SHORT_LOCK.matcher(entry.value());
    return shortLock.matches() && Long.parseLong(shortLock.group(1)) <= ClockProvider.now().toEpochMilli();
  }

  /** Writes the lock's entry if it has this revision, or with 0 if it does not exist. */
  private Optional<SimpleLock> hold(LockConfiguration lock, Instant until, long revision) {
    Duration remaining = Duration.between(ClockProvider.now(), until);
    boolean isShort = remaining.compareTo(TTL_MIN) < 0;
    Lifetime lifetime = Lifetime.ttl(isShort ? TTL_MIN : remaining);
    String holder = Utils.getHostname() + (isShort ? " until " + until.toEpochMilli() : "");

    return await(lock, entries.putIf(prefix + lock.getName(), holder, revision, lifetime))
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
      if (isAhead(lockConfiguration.getLockAtMostUntil())) {
        return hold(next, next.getLockAtMostUntil(), revision);
      }
      doUnlock(); // ShedLock allows no unlock after an attempt to extend.
      return Optional.empty();
    }

    /** ShedLock's clock has whole milliseconds, but a caller's {@code Instant.now()} has more. */
    private static boolean isAhead(Instant time) {
      return time.toEpochMilli() > ClockProvider.now().toEpochMilli();
    }
  }
}
