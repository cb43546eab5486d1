package dev.quorate;

import com.google.protobuf.ByteString;
import dev.quorate.internal.Ids;
import dev.quorate.v1.Abstention;
import dev.quorate.v1.Ballot;
import dev.quorate.v1.Choice;
import dev.quorate.v1.GetRulesResponse;
import dev.quorate.v1.RequestItem;
import dev.quorate.v1.SignedStatement;
import dev.quorate.v1.SubmitRequest;
import dev.quorate.v1.TrusteeStanding;
import dev.quorate.v1.VoteStatement;
import java.math.BigInteger;

/** A choice for one transaction. It is immutable, so every retry sends the same choice. */
public final class Vote {
  private final SubmitRequest request;
  private final Choice choice;

  private Vote(String txId, SubmitRequest.Builder request, Choice.Builder choice) {
    this.request = request.setTxId(txId).build();
    this.choice = choice.build();
  }

  /** Returns a vote for a number that is not negative. */
  public static Vote number(String txId, long number) {
    return number(txId, BigInteger.valueOf(number));
  }

  /** Returns a vote for a number from 0 to 2^64 - 1. */
  public static Vote number(String txId, BigInteger number) {
    if (number.signum() < 0 || number.bitLength() > 64) {
      throw new IllegalArgumentException("a number must be 0 to 2^64 - 1, not " + number);
    }
    long bits = number.longValue();
    return new Vote(
        txId, SubmitRequest.newBuilder().setNumber(bits), Choice.newBuilder().setNumber(bits));
  }

  /** Returns a vote for 1 to 1,024 bytes, such as the value of a {@link dev.quorate.evm.Call}. */
  public static Vote data(String txId, byte[] data) {
    if (data.length < 1 || data.length > 1024) {
      throw new IllegalArgumentException("a value must have 1 to 1,024 bytes, not " + data.length);
    }
    ByteString copy = ByteString.copyFrom(data);
    return new Vote(
        txId, SubmitRequest.newBuilder().setData(copy), Choice.newBuilder().setData(copy));
  }

  /** Returns an abstention. */
  public static Vote abstain(String txId) {
    Abstention none = Abstention.getDefaultInstance();
    return new Vote(
        txId,
        SubmitRequest.newBuilder().setAbstention(none),
        Choice.newBuilder().setAbstention(none));
  }

  public String getTxId() {
    return request.getTxId();
  }

  /** Returns the same value as an item to request or to review. */
  public RequestItem toItem(String memo) {
    return RequestItem.newBuilder().setTxId(getTxId()).setValue(choice).setMemo(memo).build();
  }

  SubmitRequest toRequest(Wait wait) {
    return request.toBuilder().setWait(wait.wire).build();
  }

  Vote signed(Signer signer, GetRulesResponse rules, Ballot ballot) {
    for (TrusteeStanding own : ballot.getTrusteesList()) {
      if (own.getNodeId().equals(rules.getNodeId())
          && own.hasChoice()
          && !own.getChoice().equals(choice)) {
        throw NodeException.refused(
            Reason.SECOND_CHOICE.name(), own.getNodeId() + " voted differently on " + getTxId());
      }
    }
    // A ballot keeps the rules under which it was opened.
    ByteString digest = ballot.hasRules() ? ballot.getRules().getDigest() : rules.getRulesDigest();
    ByteString statement =
        VoteStatement.newBuilder()
            .setClusterId(rules.getClusterId())
            .setRulesDigest(digest)
            .setTxId(getTxId())
            .setNodeId(rules.getNodeId())
            .setChoice(choice)
            .setTimeMs(System.currentTimeMillis())
            .build()
            .toByteString();
    ByteString signature = ByteString.copyFrom(signer.sign(Ids.tagged("vote", statement)));
    var signed = SignedStatement.newBuilder().setStatement(statement).setSignature(signature);
    return new Vote(getTxId(), SubmitRequest.newBuilder().setStatement(signed), choice.toBuilder());
  }
}
