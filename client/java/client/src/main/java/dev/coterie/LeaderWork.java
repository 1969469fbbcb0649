package dev.coterie;

/** What only the leader does. */
@FunctionalInterface
public interface LeaderWork<T> {
  /** Works in a term, which is a fencing token. It must return or throw when its thread is interrupted. */
  T run(long term) throws Exception;
}
