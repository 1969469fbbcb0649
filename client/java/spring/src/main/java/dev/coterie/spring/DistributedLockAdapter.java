package dev.coterie.spring;

import dev.coterie.FencedLock;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.time.Duration;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Lock;
import org.springframework.aop.support.AopUtils;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/**
 * Gives a lock the interfaces {@link CoterieLock} and {@code DistributedLock}, which only Spring Integration 7 has.
 * Its TTL serves to free the lock of a crashed holder. Coterie's lease does that, so the TTL is not used.
 */
record DistributedLockAdapter(FencedLock lock) implements InvocationHandler {
  private static final String NAME = "org.springframework.integration.support.locks.DistributedLock";
  private static final ClassLoader LOADER = CoterieLock.class.getClassLoader();
  private static final Class<?> TYPE =
      ClassUtils.isPresent(NAME, LOADER) ? ClassUtils.resolveClassName(NAME, LOADER) : Lock.class;

  static CoterieLock adapt(FencedLock lock) {
    Class<?>[] interfaces = {CoterieLock.class, TYPE};
    return (CoterieLock) Proxy.newProxyInstance(LOADER, interfaces, new DistributedLockAdapter(lock));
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
      case "guard" -> lock.guard();
      case "isHeldByCurrentThread" -> lock.isHeldByCurrentThread();
      case "lock" -> {
        lock.lock();
        yield null;
      }
      case "tryLock" -> lock.tryLock(TimeUnit.NANOSECONDS.convert((Duration) arguments[0]), TimeUnit.NANOSECONDS);
      default -> throw new UnsupportedOperationException(method.toString());
    };
  }
}
