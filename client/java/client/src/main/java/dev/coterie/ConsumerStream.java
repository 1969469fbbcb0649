package dev.coterie;

import dev.coterie.internal.Wire;

/** The stream of a queue's consumer. It waits for a group that it has never seen, because pods start in any order. */
abstract class ConsumerStream extends ResumingStream<Wire.ConsumeResponse> {
  private final Topic<?, ?> queue;
  private boolean hasWaited;

  ConsumerStream(Topic<?, ?> queue) {
    super(queue.caller().transport, Route.CONSUME);
    this.queue = queue;
  }

  /** The tasks that the stream has delivered are back in the queue. */
  abstract void onConsumerEnded(Throwable error);

  @Override
  final void onBreak(Throwable error) {
    if (wasOpen() || !Errors.hasCode(error, "group_unknown")) {
      onConsumerEnded(error);
      super.onBreak(error);
    } else if (!hasWaited) {
      hasWaited = true;
      queue.caller().loop.warn("waiting for the group group=" + LogText.quoted(queue.groupName())
          + " queue=" + LogText.quoted(queue.name()), null);
      onOpen.run(); // Tasks are stored, so it misses none. The application may create the group once it is ready.
    }
  }
}
