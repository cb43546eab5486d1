package dev.quorate;

import static java.util.stream.Collectors.toList;

import com.google.rpc.ErrorInfo;
import dev.quorate.internal.Ids;
import dev.quorate.v1.Ballot;
import dev.quorate.v1.BallotState;
import dev.quorate.v1.GetPaymentResponse;
import dev.quorate.v1.Payment;
import dev.quorate.v1.PaymentOutcome;
import dev.quorate.v1.StatusResponse;
import java.util.EnumSet;
import java.util.List;
import java.util.Optional;
import java.util.Set;

/** Reads what has become of a payment. */
final class Outcomes {
  /** A payment without a ballot has the first of these. A later version's state may still pay. */
  private static final Set<BallotState> NOT_UNDER_WAY =
      EnumSet.of(
          BallotState.BALLOT_STATE_UNSPECIFIED,
          BallotState.BALLOT_STATE_CONFIRMED,
          BallotState.BALLOT_STATE_FAILED,
          BallotState.BALLOT_STATE_ABORTED_BYZANTINE,
          BallotState.BALLOT_STATE_ABORTED_SPLIT,
          BallotState.BALLOT_STATE_ABORTED_TIMEOUT);

  private Outcomes() {}

  /** Returns the id of the ballot whose proof stands for the payment. */
  static String decidingBallot(StatusResponse status) {
    if (!status.hasOutcome()) {
      Ballot ballot = status.getBallot();
      return ballot.getContinuedAs().isEmpty() ? ballot.getTxId() : ballot.getContinuedAs();
    }
    PaymentOutcome outcome = status.getOutcome();
    // A try that is not yet SUBMITTED could abort before its proof is fetched.
    if (!outcome.getEnded() && !outcome.getStatus().equals("SUBMITTED")) {
      throw undecided(outcome.getTxId());
    }
    if (outcome.getBallotId().isEmpty()) {
      var info =
          ErrorInfo.newBuilder()
              .setReason(Reason.UNKNOWN_TRANSACTION.name())
              .putMetadata("status", outcome.getStatus())
              .putMetadata("ended", "true")
              .putMetadata("digest", Ids.hex(outcome.getDigest()));
      String format = "%s has no proof, because its request is %s and had no ballot";
      throw NodeException.refused(
          info.build(), String.format(format, outcome.getTxId(), outcome.getStatus()));
    }
    return outcome.getBallotId();
  }

  /** Makes the error about an open request without a ballot a reason to wait. */
  static NodeException statusError(String txId, NodeException error) {
    boolean isOpen =
        error.getReason() == Reason.UNKNOWN_TRANSACTION
            && "false".equals(error.getMetadata().get("ended"));
    return isOpen ? undecided(txId) : error;
  }

  /** Throws unless an aborted ballot is the end of its payment. Older nodes do not say that. */
  static void checkLastTry(String ballotId, GetPaymentResponse found) {
    int count = found.getBallotsCount();
    boolean isLast = count > 0 && found.getBallots(count - 1).getTxId().equals(ballotId);
    if (!isLast || found.getPaymentsList().stream().anyMatch(Outcomes::isOpen)) {
      throw undecided(ballotId);
    }
  }

  /** Returns how the id and the payment with this digest have ended, or throws. */
  static Ending ending(Payment own, GetPaymentResponse found) {
    List<Payment> all = found.getPaymentsList();
    // A value that was requested again, or got direct votes, has several entries with one digest.
    List<Payment> same =
        all.stream()
            .filter(payment -> payment.getDigest().equals(own.getDigest()))
            .collect(toList());
    if (same.isEmpty()) {
      throw NodeException.refused(
          "UNKNOWN_REQUEST", own.getTxId() + " has no request with this digest");
    }
    PaymentOutcome outcome = found.hasOutcome() ? found.getOutcome() : outcomeOfOlderNode(all);
    if (!outcome.getEnded()) {
      throw NodeException.temporary(Reason.NOT_ENDED, "it is " + outcome.getStatus());
    }
    Payment ended =
        same.stream()
            .filter(payment -> payment.getDigest().equals(outcome.getDigest()))
            .filter(payment -> payment.getStatus().equals(outcome.getStatus()))
            .findFirst()
            .orElse(same.get(0));
    // The other requests of an id close a moment after the id has ended.
    if (!isPaid(ended) && isRequested(ended)) {
      throw NodeException.temporary(Reason.NOT_ENDED, "it is " + ended.getStatus());
    }
    return new Ending(
        ended, outcome, all.stream().filter(Outcomes::isPaid).findFirst().orElse(null));
  }

  /** Returns the caller's payment, whose status must not hide that the id is paid. */
  static Payment endedPayment(Ending ending) {
    return switch (ending.getVerdict()) {
      case PAID -> ending.getPayment().toBuilder().setStatus("CONFIRMED").build();
      case OTHER_VALUE_PAID -> ending.getPayment().toBuilder().setStatus("SUPERSEDED").build();
      default -> ending.getPayment();
    };
  }

  /** Nodes before release 0.3.0 give no outcome. */
  private static PaymentOutcome outcomeOfOlderNode(List<Payment> payments) {
    Optional<Payment> paid = payments.stream().filter(Outcomes::isPaid).findFirst();
    Optional<Payment> open = payments.stream().filter(Outcomes::isOpen).findFirst();
    Payment deciding = paid.orElse(open.orElse(payments.get(0)));
    return PaymentOutcome.newBuilder()
        .setTxId(deciding.getTxId())
        .setStatus(deciding.getStatus())
        .setEnded(paid.isPresent() || !open.isPresent())
        .setDigest(deciding.getDigest())
        .setBallotId(deciding.getBallotId())
        .build();
  }

  static NodeException notEnded(String txId, NodeException last) {
    String format =
        "the wait for %s has timed out (%s). The payment can still be made, so wait again and do"
            + " not pay in another way";
    String cause = last.getMessage().replace("NOT_ENDED: ", "");
    return NodeException.temporary(Reason.NOT_ENDED, String.format(format, txId, cause));
  }

  private static boolean isPaid(Payment payment) {
    return payment.getStatus().equals("CONFIRMED");
  }

  private static boolean isRequested(Payment payment) {
    return payment.hasRequest() && !payment.getRequest().getClosed();
  }

  private static boolean isOpen(Payment payment) {
    return isRequested(payment) || !NOT_UNDER_WAY.contains(payment.getBallotState());
  }

  private static NodeException undecided(String txId) {
    return NodeException.temporary(
        Reason.NO_PROOF, txId + " is not decided yet, and can still be paid");
  }
}
