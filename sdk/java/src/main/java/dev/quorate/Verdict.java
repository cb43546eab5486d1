package dev.quorate;

import dev.quorate.v1.Payment;
import dev.quorate.v1.PaymentOutcome;
import dev.quorate.v1.ProspectKind;

/** What a program may book for its own payment. */
public enum Verdict {
  /** The id is paid with this payment's value. */
  PAID,
  /** The id is paid with another value. */
  OTHER_VALUE_PAID,
  /** The id has ended unpaid, and for good. Read the prospect's refund before a refund. */
  NEVER_PAID,
  /** The id can still be paid, or the node cannot say. Ask again later. */
  NOT_FINAL;

  /** Reads an id's outcome for one of its payments. */
  public static Verdict of(PaymentOutcome outcome, Payment own) {
    ProspectKind kind = outcome.getProspect().getKind();
    // A node before release 0.4.0 can say that an id is paid, but not that it never will be.
    boolean isPaid =
        outcome.hasProspect()
            ? kind == ProspectKind.PROSPECT_KIND_PAID
            : outcome.getStatus().equals("CONFIRMED");
    if (isPaid) {
      return outcome.getDigest().equals(own.getDigest()) ? PAID : OTHER_VALUE_PAID;
    }
    return kind == ProspectKind.PROSPECT_KIND_NEVER ? NEVER_PAID : NOT_FINAL;
  }
}
