package dev.quorate.proof;

/** A proof is not valid. */
public final class ProofException extends Exception {
  private static final long serialVersionUID = 1L;

  /** The step at which verification failed. */
  public enum Reason {
    MALFORMED,
    WRONG_CLUSTER,
    BAD_RULES,
    OLD_EPOCH,
    NOT_PROVEN
  }

  private final Reason reason;

  ProofException(Reason reason, String message) {
    super(reason + ": " + message);
    this.reason = reason;
  }

  public Reason getReason() {
    return reason;
  }
}
