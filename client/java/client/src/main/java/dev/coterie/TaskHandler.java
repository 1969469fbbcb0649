package dev.coterie;

/** The work on one task. A task can start more than once, so make it safe to repeat, or write with its fence. */
@FunctionalInterface
public interface TaskHandler<T, R> {
  /**
   * Returns the task's reply, which may be null. An exception requeues the task, and a {@link PermanentException} makes
   * it a dead letter. The thread is interrupted when the task is lost, and at the end of a stopping worker's grace.
   * If the reply is a future, the task ends as that does.
   */
  R handle(Job<T> job) throws Exception;
}
