package dev.quorate.proof;

import static dev.quorate.proof.Checks.require;
import static dev.quorate.proof.Checks.same;
import static dev.quorate.proof.Checks.within;

import dev.quorate.v1.AccusationProof;
import dev.quorate.v1.AccusationStatement;
import dev.quorate.v1.Choice;
import dev.quorate.v1.DoubleVote;
import dev.quorate.v1.Evidence;
import dev.quorate.v1.MinorityVote;
import dev.quorate.v1.PbftPhase;
import dev.quorate.v1.PbftVoteStatement;
import dev.quorate.v1.ViolationType;
import dev.quorate.v1.VoteStatement;
import java.util.Arrays;
import java.util.List;

/** Verifies the proofs against a trustee. */
final class Convictions {
  private Convictions() {}

  static Fact verifyAccusation(AccusationProof proof, Rules rules) {
    var accusations = Statements.ACCUSATIONS.openQuorum(proof.getAccusationsList(), rules);
    String accused = same("accused", accusations, AccusationStatement::getAccused);
    List<String> accusers = Statements.signers(accusations);
    require(rules.members.containsKey(accused), "the accused is not a member");
    require(!accusers.contains(accused), accused + " cannot accuse itself");
    return new Fact.Accusation(rules.epoch, accused, accusers);
  }

  static Fact verifyEvidence(Evidence evidence, Rules rules) {
    if (evidence.getMisbehaviour().hasMinorityVote()) {
      return minorityVote(evidence.getMisbehaviour().getMinorityVote(), rules);
    }
    DoubleVote pair = evidence.getMisbehaviour().getDoubleVote();
    return Checks.tryDecode(PbftVoteStatement.parser(), pair.getFirst().getStatement()).isPresent()
        ? doublePbftVote(pair, rules)
        : doubleVote(pair, rules);
  }

  private static Fact doubleVote(DoubleVote pair, Rules rules) {
    VoteStatement a = Statements.VOTES.open(pair.getFirst(), rules);
    VoteStatement b = Statements.VOTES.open(pair.getSecond(), rules);
    require(a.getNodeId().equals(b.getNodeId()), "the votes are from two trustees");
    require(a.getTxId().equals(b.getTxId()), "the votes are for two transactions");
    require(!a.getChoice().equals(b.getChoice()), "the votes are for the same choice");
    // Further apart, the trustee may simply have lost its disk.
    long lifetime = rules.document.getVoteTimeoutMs() + 2 * rules.document.getClockSkewMs();
    long apart =
        Long.compareUnsigned(a.getTimeMs(), b.getTimeMs()) < 0
            ? b.getTimeMs() - a.getTimeMs()
            : a.getTimeMs() - b.getTimeMs();
    within("the milliseconds between the votes", apart, 0, lifetime);
    return new Fact.Misbehaviour(
        rules.epoch, a.getTxId(), a.getNodeId(), ViolationType.VIOLATION_TYPE_DOUBLE_VOTING);
  }

  private static Fact doublePbftVote(DoubleVote pair, Rules rules) {
    PbftVoteStatement a = Statements.PBFT_VOTES.open(pair.getFirst(), rules);
    PbftVoteStatement b = Statements.PBFT_VOTES.open(pair.getSecond(), rules);
    same(
        "trustee or place",
        Arrays.asList(a, b),
        it -> it.toBuilder().clearDigest().clearLockView().build());
    boolean isBinding =
        a.getPhase() == PbftPhase.PBFT_PHASE_PREPARE || a.getPhase() == PbftPhase.PBFT_PHASE_COMMIT;
    require(isBinding && !a.getDigest().equals(b.getDigest()), "the votes do not conflict");
    String place =
        "pbft:" + Long.toUnsignedString(a.getView()) + ":" + Long.toUnsignedString(a.getNumber());
    return new Fact.Misbehaviour(
        rules.epoch, place, a.getNodeId(), ViolationType.VIOLATION_TYPE_DOUBLE_VOTING);
  }

  private static Fact minorityVote(MinorityVote proof, Rules rules) {
    VoteStatement dissent = Statements.VOTES.open(proof.getDissent(), rules);
    List<VoteStatement> majority = Statements.VOTES.openQuorum(proof.getMajorityList(), rules);
    String txId = same("transaction", majority, VoteStatement::getTxId);
    Choice value = same("value", majority, VoteStatement::getChoice);
    require(txId.equals(dissent.getTxId()), "the dissent is in another ballot");
    require(
        Statements.isValue(value) && Statements.isValue(dissent.getChoice()),
        "an abstention is not a value");
    require(!value.equals(dissent.getChoice()), "the dissent is a vote for the same value");
    require(
        !Statements.signers(majority).contains(dissent.getNodeId()),
        "the dissenter is among the t");
    return new Fact.Misbehaviour(
        rules.epoch, txId, dissent.getNodeId(), ViolationType.VIOLATION_TYPE_MINORITY_VOTE);
  }
}
