package dev.coterie;

import java.util.ArrayDeque;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;

/** Lets as many runs of a member's shards start as its sidecar allows. It belongs to the I/O thread. */
final class ShardStarts {
  private final Queue<CompletableFuture<Void>> waiting = new ArrayDeque<>();
  private final Runnable askSidecar;
  private int allowed;
  private int unreported;

  ShardStarts(Runnable askSidecar) {
    this.askSidecar = askSidecar;
  }

  CompletableFuture<Void> awaitTurn(Scope scope) {
    CompletableFuture<Void> turn = scope.bind(new CompletableFuture<>());
    waiting.add(turn);
    admit();
    if (waiting.size() == 1) {
      askSidecar.run();
    }
    return turn;
  }

  boolean areWaiting() {
    return !waiting.isEmpty();
  }

  /** Returns the number of starts since the last report. */
  int report() {
    int started = unreported;
    unreported = 0;
    return started;
  }

  /** The sidecar has not counted the runs that began while its response was on the way. */
  void allow(int starts) {
    allowed = starts - unreported;
    admit();
  }

  private void admit() {
    while (areWaiting() && (allowed > 0 || waiting.element().isCancelled())) {
      if (waiting.remove().complete(null)) {
        allowed--;
        unreported++;
      }
    }
  }
}
