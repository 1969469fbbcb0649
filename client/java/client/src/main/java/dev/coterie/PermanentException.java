package dev.coterie;

/** A handler's failure that another attempt cannot fix. Its message becomes the dead letter's reason. */
public class PermanentException extends RuntimeException {
  private static final long serialVersionUID = 1;

  /** Creates a failure with a reason. */
  public PermanentException(String reason) {
    super(reason);
  }

  /** Creates a failure with a reason and its cause. */
  public PermanentException(String reason, Throwable cause) {
    super(reason, cause);
  }
}
