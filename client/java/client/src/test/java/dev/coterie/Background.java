package dev.coterie;

import static org.junit.jupiter.api.Assertions.assertThrows;

import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;

/** A call on a thread of its own, whose outcome can still be read after an interrupt. */
record Background<T>(Thread thread, Future<T> outcome) {
  static <T> Background<T> start(Callable<T> call) {
    var outcome = new FutureTask<>(call);
    var thread = new Thread(outcome);
    thread.setDaemon(true);
    thread.start();
    return new Background<>(thread, outcome);
  }

  T result() throws Exception {
    return outcome.get();
  }

  Throwable failure() {
    return assertThrows(ExecutionException.class, outcome::get).getCause();
  }
}
