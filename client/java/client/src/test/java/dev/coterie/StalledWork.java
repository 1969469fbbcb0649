package dev.coterie;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;

/** A leader's work that runs until its interrupt, and returns only when the test lets it. */
final class StalledWork implements LeaderWork<String> {
  final Events<Long> started = new Events<>();
  final Events<Long> interrupted = new Events<>();
  final CompletableFuture<Void> mayReturn = new CompletableFuture<>();

  @Override
  public String run(long term) {
    started.accept(term);
    try {
      new CountDownLatch(1).await();
    } catch (InterruptedException expected) {
      interrupted.accept(term);
    }
    mayReturn.join();
    return "interrupted";
  }
}
