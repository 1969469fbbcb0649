package dev.coterie;

/** A stream of events that resumes after the last one, and reports whether it is up to date. */
abstract class Watch<M> extends ResumingStream<M> {
  String position;
  private SessionState state = SessionState.LIVE;

  Watch(Transport transport, Route<M> route, String position) {
    super(transport, route);
    this.position = position;
  }

  abstract void onConnection(SessionState changed);

  final void report(SessionState next) {
    if (next != state) {
      state = next;
      onConnection(next);
    }
  }

  final void advance(String id) {
    report(SessionState.LIVE);
    if (!id.isEmpty()) {
      position = id;
    }
  }

  @Override
  final void onBreak(Throwable error) {
    super.onBreak(error);
    if (!done.isDone()) {
      report(SessionState.SUSPENDED);
    }
  }
}
