package dev.coterie;

import java.lang.ref.Reference;
import java.lang.ref.ReferenceQueue;
import java.lang.ref.WeakReference;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Supplier;

/** Gives the same instance for the same name, and forgets the handles that nobody refers to. */
final class Handles {
  private final Map<List<Object>, HandleReference> handles = new HashMap<>();
  private final ReferenceQueue<Object> collected = new ReferenceQueue<>();

  /** The key must determine the handle's type, with its type arguments. */
  @SuppressWarnings("unchecked")
  synchronized <T> T get(Supplier<T> create, Object... parts) {
    for (Reference<?> unused = collected.poll(); unused != null; unused = collected.poll()) {
      handles.remove(((HandleReference) unused).key, unused);
    }

    List<Object> key = Arrays.asList(parts);
    HandleReference known = handles.get(key);
    Object handle = known == null ? null : known.get();
    if (handle == null) {
      handle = create.get();
      handles.put(key, new HandleReference(key, handle));
    }
    return (T) handle;
  }

  private final class HandleReference extends WeakReference<Object> {
    private final List<Object> key;

    HandleReference(List<Object> key, Object handle) {
      super(handle, collected);
      this.key = key;
    }
  }
}
