package dev.coterie.spring;

import dev.coterie.Coterie;
import java.nio.charset.StandardCharsets;
import java.util.Objects;
import java.util.UUID;
import java.util.concurrent.locks.Lock;
import java.util.regex.Pattern;
import org.springframework.integration.support.locks.ExpirableLockRegistry;
import org.springframework.util.ClassUtils;

/**
 * Spring Integration's locks as {@link dev.coterie.FencedLock}s, which are renewed while they are held.
 *
 * <p>The interface is generic only in Spring Integration 7. The raw type loads in version 6 too.
 */
public final class CoterieLockRegistry implements ExpirableLockRegistry {
  /** The valid names of locks in ASCII. It must not change: two releases would disagree about a key's lock. */
  private static final Pattern PLAIN_NAME = Pattern.compile("(?! |\\.\\.?$)[ -~&&[^/]]{1,253}(?<! )");

  private final Coterie client;
  private final String prefix;

  /** Creates a registry that puts a prefix, which may be empty, before each key. */
  public CoterieLockRegistry(Coterie client, String prefix) {
    this.client = Objects.requireNonNull(client, "client");
    this.prefix = Objects.requireNonNull(prefix, "prefix");
  }

  /** Returns the lock of a text, number, UUID or enum. A key that is no plain name, such as a path, is hashed. */
  @Override
  public Lock obtain(Object key) {
    if (!(key instanceof CharSequence || key instanceof Number || key instanceof UUID || key instanceof Enum)) {
      throw new IllegalArgumentException("lockKey: is " + ClassUtils.getDescriptiveType(key)
          + "; pass a string, number, UUID or enum, whose text is the same in every process");
    }
    String name = prefix + key;
    Lock lock = client.getLock(PLAIN_NAME.matcher(name).matches() ? name : hash(name)).asLock();
    return DistributedLockAdapter.adapt(lock);
  }

  /** Has nothing to do, because the garbage collector removes unused locks. */
  @Override
  public void expireUnusedOlderThan(long age) {}

  private static String hash(String name) {
    return UUID.nameUUIDFromBytes(name.getBytes(StandardCharsets.UTF_8)).toString();
  }
}
