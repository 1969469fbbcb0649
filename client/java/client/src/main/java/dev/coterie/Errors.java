package dev.coterie;

import java.lang.System.Logger.Level;
import java.util.List;
import java.util.concurrent.CompletionException;

/** Builds, classifies and logs errors. */
final class Errors {
  private static final System.Logger LOG = System.getLogger("dev.coterie");

  private Errors() {}

  static CoterieException permanent(String code, String detail) {
    return new CoterieException(code, detail, CoterieException.Retry.NEVER);
  }

  static CoterieException temporary(String code, String detail) {
    return new CoterieException(code, detail, CoterieException.Retry.LATER);
  }

  static CoterieException fromSidecar(String code, String detail, String advice, long nextNumber) {
    CoterieException.Retry retry = switch (advice) {
      case "later" -> CoterieException.Retry.LATER;
      case "now" -> CoterieException.Retry.NOW;
      default -> CoterieException.Retry.NEVER;
    };
    return new CoterieException(code, detail, retry, nextNumber);
  }

  static CoterieException disconnected(String detail) {
    return temporary("disconnected", detail);
  }

  static CoterieException closed() {
    return permanent("unreachable", "the client was closed");
  }

  static Throwable unwrap(Throwable error) {
    return error instanceof CompletionException && error.getCause() != null ? error.getCause() : error;
  }

  static boolean hasCode(Throwable error, String... codes) {
    return unwrap(error) instanceof CoterieException known && List.of(codes).contains(known.code());
  }

  static boolean isTemporary(Throwable error) {
    return unwrap(error) instanceof CoterieException known && known.retry() != CoterieException.Retry.NEVER;
  }

  /** Returns whether the sidecar is not up, starts, stops or is busy. */
  static boolean isUnavailable(Throwable error) {
    return hasCode(error, "disconnected", "waiting_for_management_group", "shutting_down", "overloaded");
  }

  static boolean isClosed(Throwable error) {
    return hasCode(error, "unreachable") && !isTemporary(error);
  }

  /** Runs the application's log handlers, which may block. On the I/O thread, use {@link IoLoop#warn}. */
  static void warn(String message, Throwable error) {
    LOG.log(Level.WARNING, message, unwrap(error));
  }
}
