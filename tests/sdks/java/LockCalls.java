import dev.coterie.DistributedLock;
import dev.coterie.Lease;
import dev.coterie.LockGuard;
import dev.coterie.LockInfo;
import java.time.Duration;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;
import java.util.function.Supplier;

/** Locks and shares. */
final class LockCalls {
  private LockCalls() {}

  static Object run(Request request) {
    DistributedLock lock = request.client().getLock(request.text("name"));
    Lease lease = request.object("handle");
    return switch (request.call()) {
      case "lock.get" -> request.then(lock.get(), LockCalls::info);
      case "lock.acquire" -> switch (request.text("kind")) {
        case "semaphore" -> {
          var semaphore = request.client().getSemaphore(lock.name(), request.integer("limit"));
          int permits = request.integer("permits");
          yield acquire(request, () -> semaphore.acquire(permits), wait -> semaphore.tryAcquire(permits, wait));
        }
        case "read" -> acquire(request, lock::acquireRead, lock::tryAcquireRead);
        default -> acquire(request, lock::acquire, lock::tryAcquire);
      };
      case "guard.is_held" -> lease.isHeld();
      case "guard.lost" -> request.then(lease.lost(), reason -> null);
      case "guard.release" -> lease.release();
      default -> throw request.unknown();
    };
  }

  static Object info(LockInfo lock) {
    return Map.of("name", lock.name(), "token", lock.token(), "waiting", lock.waiting(), "shares", lock.shares(),
        "permits", lock.permits());
  }

  private static <L extends Lease> Object acquire(Request request, Supplier<CompletableFuture<L>> unbounded,
      Function<Duration, CompletableFuture<Optional<L>>> bounded) {
    if (!request.has("wait_ms")) {
      return request.then(unbounded.get(), LockCalls::granted);
    }
    return request.then(
        bounded.apply(request.duration("wait")), lease -> granted(lease.orElseThrow(() -> Request.error("lock_held"))));
  }

  private static Object granted(Lease lease) {
    return lease instanceof LockGuard guard
        ? Map.of("token", guard.token(), "fence", Request.keep(guard.fence()), "handle", Request.keep(guard))
        : Map.of("token", 0, "fence", 0, "handle", Request.keep(lease));
  }
}
