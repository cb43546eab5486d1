package dev.quorate.proof;

import static dev.quorate.proof.Checks.decode;
import static dev.quorate.proof.Checks.require;
import static java.util.stream.Collectors.toList;

import com.google.protobuf.ByteString;
import com.google.protobuf.Message;
import com.google.protobuf.Parser;
import dev.quorate.internal.Ids;
import dev.quorate.v1.AbortReason;
import dev.quorate.v1.AbortStatement;
import dev.quorate.v1.AccusationKind;
import dev.quorate.v1.AccusationStatement;
import dev.quorate.v1.Choice;
import dev.quorate.v1.DecisionStatement;
import dev.quorate.v1.MemberRecord;
import dev.quorate.v1.ObservationStatement;
import dev.quorate.v1.PbftVoteStatement;
import dev.quorate.v1.SignedStatement;
import dev.quorate.v1.VoteStatement;
import java.util.List;
import java.util.function.Predicate;

/** Opens one kind of statement, which must be canonical, well-formed and signed by a member. */
final class Statements<M extends Message> {
  static final Statements<VoteStatement> VOTES =
      new Statements<>(
          "vote",
          VoteStatement.parser(),
          it ->
              Ids.isTxId(it.getTxId())
                  && (isValue(it.getChoice()) || it.getChoice().hasAbstention()));
  static final Statements<DecisionStatement> DECISIONS =
      new Statements<>(
          "decision",
          DecisionStatement.parser(),
          it -> Ids.isTxId(it.getTxId()) && isValue(it.getValue()));
  static final Statements<AbortStatement> ABORTS =
      new Statements<>(
          "abort",
          AbortStatement.parser(),
          it ->
              Ids.isTxId(it.getTxId())
                  && it.getReasonValue() > 0
                  && it.getReason() != AbortReason.UNRECOGNIZED);
  static final Statements<ObservationStatement> OBSERVATIONS =
      new Statements<>(
          "observation",
          ObservationStatement.parser(),
          it -> it.getTxHash().size() <= 64 && it.getBlockHash().size() <= 64);
  static final Statements<AccusationStatement> ACCUSATIONS =
      new Statements<>(
          "accusation",
          AccusationStatement.parser(),
          it ->
              (it.getTxId().isEmpty() || Ids.isTxId(it.getTxId()))
                  && it.getKindValue() > 0
                  && it.getKind() != AccusationKind.UNRECOGNIZED
                  && it.getSubjectDigest().size() == 32);
  static final Statements<PbftVoteStatement> PBFT_VOTES =
      new Statements<>(
          "pbft.vote",
          PbftVoteStatement.parser(),
          it -> it.getBase().size() == 32 && it.getDigest().size() == 32);

  private final String domain;
  private final Parser<M> parser;
  private final Predicate<M> isWellFormed;

  private Statements(String domain, Parser<M> parser, Predicate<M> isWellFormed) {
    this.domain = domain;
    this.parser = parser;
    this.isWellFormed = isWellFormed;
  }

  static boolean isValue(Choice choice) {
    return choice.hasNumber() || (!choice.getData().isEmpty() && choice.getData().size() <= 1024);
  }

  static List<String> signers(List<? extends Message> statements) {
    return statements.stream().map(it -> (String) field(it, "node_id")).collect(toList());
  }

  /** Opens the statements of exactly t different members. */
  List<M> openQuorum(List<SignedStatement> signed, Rules rules) {
    int needed = rules.document.getThreshold();
    require(
        signed.size() == needed,
        "found " + signed.size() + " " + domain + "s instead of " + needed);
    List<M> opened = signed.stream().map(it -> open(it, rules)).collect(toList());
    String last = "";
    for (String signer : signers(opened)) {
      require(
          last.compareTo(signer) < 0,
          "members must be in ascending order, but " + signer + " follows " + last);
      last = signer;
    }
    return opened;
  }

  M open(SignedStatement signed, Rules rules) {
    require(signed.getStatement().size() <= 16 * 1024, "a statement is too large");
    M body = decode(parser, signed.getStatement());
    MemberRecord member = rules.members.get(field(body, "node_id"));
    require(member != null, "a statement is not from a member");
    String what = "the " + domain + " of " + member.getNodeId();
    require(field(body, "cluster_id").equals(rules.clusterId), what + " is for another cluster");
    require(
        field(body, "rules_digest").equals(rules.digest), what + " was signed under other rules");
    require(isWellFormed.test(body), what + " has an invalid field");
    ByteString key = member.getNodeKey();
    if (body instanceof VoteStatement vote) {
      key = member.getVoteKey();
      if (isValue(vote.getChoice()) && !Ids.isRules(vote.getTxId())) {
        rules.settlement.checkValue(vote.getChoice());
      }
    }
    require(
        Signatures.verifies(key, Ids.tagged(domain, signed.getStatement()), signed.getSignature()),
        what + " has an invalid signature");
    byte[] message =
        body instanceof DecisionStatement decision
            ? rules.settlement.approval(decision.getReservation())
            : null;
    if (message != null) {
      require(
          Signatures.approvingKey(member.getChainAddress(), message, signed.getApproval()) != null,
          what + " has no valid chain approval");
    } else {
      require(signed.getApproval().isEmpty(), what + " must not have a chain approval");
    }
    return body;
  }

  /** Reads a field that all statements have. The generated classes share no interface for them. */
  private static Object field(Message statement, String name) {
    return statement.getField(statement.getDescriptorForType().findFieldByName(name));
  }
}
