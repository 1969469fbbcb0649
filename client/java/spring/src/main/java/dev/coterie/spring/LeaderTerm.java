package dev.coterie.spring;

import dev.coterie.Cancellation;
import dev.coterie.Election;
import java.util.Map;
import java.util.OptionalLong;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.util.ClassUtils;

/**
 * A term in which this replica leads, with the threads that work in it.
 *
 * <pre>
 * open ── end() interrupts the threads ──▶ ended ── the last thread returns ──▶ idle, and may be released
 * </pre>
 */
public final class LeaderTerm {
  private static final Log LOG = LogFactory.getLog(LeaderTerm.class);
  private static final ThreadLocal<LeaderTerm> CURRENT = new ThreadLocal<>();
  private static final boolean HAS_TRANSACTIONS =
      ClassUtils.isPresent("org.springframework.transaction.TransactionManager", LeaderTerm.class.getClassLoader());

  final long number;
  private final Election election;
  private final Map<Thread, Cancellation.Source> threads = new ConcurrentHashMap<>();
  private final CompletableFuture<Void> ended = new CompletableFuture<>();
  private final CompletableFuture<Void> idle = new CompletableFuture<>();

  interface Work<E extends Throwable> {
    void run() throws E;
  }

  LeaderTerm(Election election, long number) {
    this.election = election;
    this.number = number;
  }

  /**
   * Returns the term in which this thread's {@link LeaderOnly} method began. It is a fencing token.
   *
   * @throws IllegalStateException outside such a method
   */
  public static long current() {
    LeaderTerm term = CURRENT.get();
    if (term == null) {
      throw new IllegalStateException("this thread has no term; call it in a method with @LeaderOnly");
    }
    return term.number;
  }

  /** Reads the local clock, so it is false after a pause even before the term is ended. */
  boolean isValid() {
    return !ended.isDone() && election.guard().equals(OptionalLong.of(number));
  }

  /** Runs the work on this thread, unless the term is over. A nested call is a part of the outer one. */
  <E extends Throwable> void run(Work<E> work) throws E {
    if (CURRENT.get() == this) {
      work.run();
    } else if (enter()) {
      try {
        work.run();
      } catch (Throwable error) {
        boolean wasInterrupted = exit();
        if (wasInterrupted && HAS_TRANSACTIONS) {
          InterruptRollback.forbidCommit(error);
        }
        if (!(wasInterrupted && NestedExceptionUtils.getMostSpecificCause(error) instanceof InterruptedException)) {
          throw error;
        }
        return;
      }
      exit();
    }
  }

  /** Asks the sidecar to end the term. */
  void stepDown(String reason) {
    election.stepDown(number, reason).whenComplete((group, error) -> {
      if (error != null && isValid()) {
        LOG.warn("step-down failed term=" + number, error);
      }
    });
  }

  /** Completes after the threads have been interrupted. */
  CompletableFuture<Void> ended() {
    return ended;
  }

  /** Interrupts each thread once, so that its cleanup is not interrupted. The result completes when all are done. */
  synchronized CompletableFuture<Void> end() {
    if (!ended.isDone()) {
      threads.values().forEach(run -> run.cancel(actions -> new Thread(actions, "coterie-cancellation").start()));
      ended.complete(null);
    }
    if (threads.isEmpty()) {
      idle.complete(null);
    }
    return idle;
  }

  private synchronized boolean enter() {
    if (!isValid()) {
      return false;
    }
    threads.put(Thread.currentThread(), new Cancellation.Source());
    CURRENT.set(this);
    return true;
  }

  /** Returns whether the term has interrupted this thread, whose next task must not see that. */
  private boolean exit() {
    threads.get(Thread.currentThread()).close(); // The application's actions run outside the lock.
    CURRENT.remove();

    synchronized (this) {
      threads.remove(Thread.currentThread());
      if (ended.isDone()) {
        Thread.interrupted();
        end();
      }
      return ended.isDone();
    }
  }
}
