package dev.coterie;

import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.function.Function;

/** A listener that keeps its events for the test's thread. */
final class Events<T> implements Consumer<T> {
  Subscription subscription;
  private final BlockingQueue<T> unread = new LinkedBlockingQueue<>();

  /** Registers a new listener, and waits until it is ready. */
  static <T> Events<T> of(Function<Consumer<T>, Subscription> register) throws Exception {
    var events = new Events<T>();
    events.subscription = register.apply(events);
    events.subscription.ready().get();
    return events;
  }

  @Override
  public void accept(T event) {
    unread.add(event);
  }

  T next() throws InterruptedException {
    return Objects.requireNonNull(unread.poll(SidecarFixture.PATIENCE.toSeconds(), TimeUnit.SECONDS), "no event came");
  }

  List<T> next(int count) throws InterruptedException {
    List<T> events = new ArrayList<>();
    while (events.size() < count) {
      events.add(next());
    }
    return events;
  }

  List<T> unread() {
    return List.copyOf(unread);
  }
}
