package dev.quorate.proof;

import static dev.quorate.proof.Checks.require;
import static dev.quorate.proof.Checks.same;

import com.google.protobuf.ByteString;
import dev.quorate.internal.Ids;
import dev.quorate.v1.AbortProof;
import dev.quorate.v1.AbortReason;
import dev.quorate.v1.AbortStatement;
import dev.quorate.v1.ChainOutcome;
import dev.quorate.v1.DecisionProof;
import dev.quorate.v1.DecisionStatement;
import dev.quorate.v1.Reservation;
import dev.quorate.v1.RulesLink;
import dev.quorate.v1.VoteStatement;
import java.math.BigInteger;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import org.jspecify.annotations.Nullable;

/** Verifies how ballots ended, including the ballots that change the rules. */
final class Decisions {
  private Decisions() {}

  static Fact.Abort verifyAbort(AbortProof proof, Rules rules) {
    List<AbortStatement> aborts = Statements.ABORTS.openQuorum(proof.getAbortsList(), rules);
    Map<String, AbortReason> reasons = new TreeMap<>();
    aborts.forEach(it -> reasons.put(it.getNodeId(), it.getReason()));
    return new Fact.Abort(
        rules.epoch, same("transaction", aborts, AbortStatement::getTxId), reasons);
  }

  static Fact.Decision verifyDecision(DecisionProof proof, Rules rules) {
    List<VoteStatement> votes = Statements.VOTES.openQuorum(proof.getVotesList(), rules);
    var decisions = Statements.DECISIONS.openQuorum(proof.getDecisionsList(), rules);
    DecisionStatement decided =
        same("decision", decisions, it -> it.toBuilder().clearNodeId().build());
    for (VoteStatement vote : votes) {
      require(vote.getTxId().equals(decided.getTxId()), "a vote is for another transaction");
      require(vote.getChoice().equals(decided.getValue()), "a vote is for another value");
    }
    checkReservation(decided, proof.getCalls(), rules);
    return new Fact.Decision(
        rules.epoch,
        decided.getTxId(),
        decided.getValue(),
        decided.getReservation(),
        Statements.signers(votes),
        proof.getCalls());
  }

  /** Returns the link's rules, if they are a genesis or the previous epoch has decided them. */
  static Rules verifyLink(RulesLink link, @Nullable Rules previous) {
    if (previous == null) {
      require(
          !link.hasJustification() && link.getObservationsCount() == 0,
          "a genesis must have no justification");
      return new Rules(link, null);
    }
    Fact.Decision decision = verifyDecision(link.getJustification(), previous);
    require(Ids.isRules(decision.getTxId()), decision.getTxId() + " is not a change of rules");
    require(
        decision.getValue().getData().equals(Rules.digestOf(link)),
        "the trustees decided on another document");
    var rules = new Rules(link, previous);
    Reservation reservation = decision.getReservation();
    ByteString handover = rules.settlement.handover();
    require(
        reservation.getPayload().equals(handover),
        "the handover does not follow from the document");
    if (handover.isEmpty()) {
      require(link.getObservationsCount() == 0, "only a handover has observations");
      return rules;
    }
    // A handover that failed on the chain also has a certificate, so t members must have seen it.
    var observations = Statements.OBSERVATIONS.openQuorum(link.getObservationsList(), previous);
    var seen = same("outcome", observations, it -> it.toBuilder().clearNodeId().build());
    require(
        seen.getTxId().equals(decision.getTxId())
            && seen.getNonce() == reservation.getNonce()
            && seen.getOutcome() == ChainOutcome.CHAIN_OUTCOME_CONFIRMED,
        "the handover was not confirmed");
    return rules;
  }

  private static void checkReservation(DecisionStatement decided, ByteString calls, Rules rules) {
    String txId = decided.getTxId();
    Reservation reservation = decided.getReservation();
    if (Ids.isRules(txId)) {
      require(calls.isEmpty(), "a change of rules cannot have the calls of a batch");
      String name = "rules:" + (rules.epoch + 1);
      require(
          txId.matches(name + ":(0|[1-9][0-9]*)")
              && new BigInteger(txId.substring(name.length() + 1)).bitLength() <= 64,
          "a change must be named " + name + ":TRY");
      ByteString digest = decided.getValue().getData();
      require(digest.size() == 32, "the value of a change of rules must be a digest");
      require(
          rules.settlement.allowsChange(digest, decided.hasReservation() ? reservation : null),
          "the reservation does not fit the change of rules");
      if (!decided.hasReservation()) {
        return;
      }
    } else {
      require(
          reservation
              .getPayload()
              .equals(rules.settlement.payloadWith(txId, decided.getValue(), calls)),
          "the payload does not follow from the value");
      require(
          Long.compareUnsigned(reservation.getNonce(), rules.chain.getFirstNonce()) >= 0,
          "the nonce is below the first nonce");
    }
    require(
        reservation.getAccount().equals(rules.chain.getAccount()),
        "the reservation is for another account");
  }
}
