package dev.coterie.spring;

import dev.coterie.Coterie;
import dev.coterie.FencedLock;
import java.lang.ref.WeakReference;
import java.nio.charset.StandardCharsets;
import java.util.Map;
import java.util.Objects;
import java.util.UUID;
import java.util.WeakHashMap;
import java.util.regex.Pattern;
import org.springframework.integration.support.locks.ExpirableLockRegistry;
import org.springframework.util.ClassUtils;

/**
 * Spring Integration's locks as {@link CoterieLock}s, which are renewed while they are held.
 *
 * <p>The interface is generic only in Spring Integration 7. The raw type loads in version 6 too.
 */
public final class CoterieLockRegistry implements ExpirableLockRegistry {
  /** The valid names of locks in ASCII. It must not change: two releases would disagree about a key's lock. */
  private static final Pattern PLAIN_NAME = Pattern.compile("(?! |\\.\\.?$)[ -~&&[^/]]{1,253}(?<! )");

  private final Coterie client;
  private final String prefix;
  /** A value refers to its key, so it must be weak too. */
  private final Map<FencedLock, WeakReference<CoterieLock>> adapters = new WeakHashMap<>();

  /** Creates a registry that puts a prefix, which may be empty, before each key. */
  public CoterieLockRegistry(Coterie client, String prefix) {
    this.client = Objects.requireNonNull(client, "client");
    this.prefix = Objects.requireNonNull(prefix, "prefix");
  }

  /**
   * Returns the lock of a text, number, UUID or enum. The same key gives the same instance. A key that is no plain
   * name, such as a path, is hashed.
   */
  @Override
  public CoterieLock obtain(Object key) {
    if (!(key instanceof CharSequence || key instanceof Number || key instanceof UUID || key instanceof Enum)) {
      throw new IllegalArgumentException("lockKey: is " + ClassUtils.getDescriptiveType(key)
          + "; pass a string, number, UUID or enum, whose text is the same in every process");
    }
    String name = prefix + key;
    return adapter(client.getLock(PLAIN_NAME.matcher(name).matches() ? name : hash(name)).asLock());
  }

  /** Has nothing to do, because the garbage collector removes unused locks. */
  @Override
  public void expireUnusedOlderThan(long age) {}

  private synchronized CoterieLock adapter(FencedLock lock) {
    WeakReference<CoterieLock> known = adapters.get(lock);
    CoterieLock adapter = known == null ? null : known.get();
    if (adapter == null) {
      adapter = DistributedLockAdapter.adapt(lock);
      adapters.put(lock, new WeakReference<>(adapter));
    }
    return adapter;
  }

  private static String hash(String name) {
    return UUID.nameUUIDFromBytes(name.getBytes(StandardCharsets.UTF_8)).toString();
  }
}
