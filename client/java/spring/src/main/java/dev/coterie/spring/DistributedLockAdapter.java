package dev.coterie.spring;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.time.Duration;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Lock;
import org.springframework.aop.support.AopUtils;
import org.springframework.integration.support.locks.LockRegistry;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/**
 * Gives a lock the interface {@code DistributedLock}, which exists only in Spring Integration 7. Its TTL serves to free
 * the lock of a crashed holder. Coterie's lease does that, so the TTL is not used.
 */
record DistributedLockAdapter(Lock lock) implements InvocationHandler {
  private static final String NAME = "org.springframework.integration.support.locks.DistributedLock";
  private static final ClassLoader LOADER = LockRegistry.class.getClassLoader();
  private static final Class<?> TYPE =
      ClassUtils.isPresent(NAME, LOADER) ? ClassUtils.resolveClassName(NAME, LOADER) : Lock.class;

  static Lock adapt(Lock lock) {
    return (Lock) Proxy.newProxyInstance(LOADER, new Class<?>[] {TYPE}, new DistributedLockAdapter(lock));
  }

  @Override
  public Object invoke(Object proxy, Method method, Object[] arguments) throws Throwable {
    if (ReflectionUtils.isEqualsMethod(method)) {
      return arguments[0] instanceof Proxy other && equals(Proxy.getInvocationHandler(other));
    }
    if (method.getDeclaringClass().isInstance(lock)) {
      return AopUtils.invokeJoinpointUsingReflection(lock, method, arguments);
    }
    return switch (method.getName()) {
      case "lock" -> {
        lock.lock();
        yield null;
      }
      case "tryLock" -> lock.tryLock(TimeUnit.NANOSECONDS.convert((Duration) arguments[0]), TimeUnit.NANOSECONDS);
      default -> throw new UnsupportedOperationException(method.toString());
    };
  }
}
