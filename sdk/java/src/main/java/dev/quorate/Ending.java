package dev.quorate;

import dev.quorate.v1.Payment;
import dev.quorate.v1.PaymentOutcome;
import java.util.Optional;
import org.jspecify.annotations.Nullable;

/** How a request has ended, and what has become of its id. */
public final class Ending {
  private final Payment payment;
  private final PaymentOutcome outcome;
  private final @Nullable Payment paid;

  Ending(Payment payment, PaymentOutcome outcome, @Nullable Payment paid) {
    this.payment = payment;
    this.outcome = outcome;
    this.paid = paid;
  }

  /** Returns what the caller may book. */
  public Verdict getVerdict() {
    return Verdict.of(outcome, payment);
  }

  /** Returns the caller's own request. It can be CANCELLED although the id is paid. */
  public Payment getPayment() {
    return payment;
  }

  /** Returns the id's outcome, with its prospect. */
  public PaymentOutcome getOutcome() {
    return outcome;
  }

  /** Returns the payment that was made under the id, which may have another value. */
  public Optional<Payment> getPaid() {
    return Optional.ofNullable(paid);
  }
}
