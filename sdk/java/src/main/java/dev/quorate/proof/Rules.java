package dev.quorate.proof;

import static dev.quorate.proof.Checks.decode;
import static dev.quorate.proof.Checks.require;
import static dev.quorate.proof.Checks.within;

import com.google.protobuf.ByteString;
import dev.quorate.internal.Ids;
import dev.quorate.v1.ChainTarget;
import dev.quorate.v1.Choice;
import dev.quorate.v1.DissentPolicy;
import dev.quorate.v1.MemberRecord;
import dev.quorate.v1.Payload;
import dev.quorate.v1.RulesDocument;
import dev.quorate.v1.RulesLink;
import dev.quorate.v1.SignedMemberRecord;
import dev.quorate.v1.SilencePolicy;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.TreeMap;
import org.bouncycastle.crypto.digests.Blake3Digest;
import org.jspecify.annotations.Nullable;

/**
 * The validated rules of one epoch. {@link Decisions} checks that the previous one decided them.
 */
final class Rules {
  final RulesLink link;
  final RulesDocument document;
  final ChainTarget chain;
  final long epoch;
  final ByteString digest;
  final ByteString clusterId;
  final TreeMap<String, MemberRecord> members = new TreeMap<>();
  final Settlement settlement;

  /** The members' chain keys, which are compressed on secp256k1. */
  final List<ByteString> chainKeys = new ArrayList<>();

  Rules(RulesLink link, @Nullable Rules previous) {
    require(link.getDocument().size() <= 256 * 1024, "the document is too large");
    this.link = link;
    document = decode(RulesDocument.parser(), link.getDocument());
    chain = document.getChain();
    epoch = document.getEpoch();
    digest = digestOf(link);
    clusterId = previous == null ? digest : previous.clusterId;
    checkSettings();
    Chain kind = Chain.of(chain);
    readMembers(kind);
    if (previous == null) {
      require(epoch == 1 && document.getPredecessor().isEmpty(), "the document is not a genesis");
    } else {
      follow(previous);
    }
    settlement = kind.reader.apply(this, previous);
  }

  static ByteString digestOf(RulesLink link) {
    return ByteString.copyFrom(
        Signatures.hash(new Blake3Digest(), Ids.tagged("rules", link.getDocument())));
  }

  ByteString encodePayload(String txId, String destination, Choice value) {
    return Payload.newBuilder()
        .setClusterId(clusterId)
        .setTxId(txId)
        .setDestination(destination)
        .setValue(value)
        .build()
        .toByteString();
  }

  private void follow(Rules previous) {
    require(epoch == previous.epoch + 1, "the document has another epoch");
    require(document.getPredecessor().equals(previous.digest), "the predecessor is another one");
    require(
        document.getClusterName().equals(previous.document.getClusterName()),
        "the cluster's name has changed");
    require(chain.getKind() == previous.chain.getKind(), "the kind of chain has changed");
  }

  private void checkSettings() {
    require(document.getClusterName().matches("[a-z0-9-]{1,63}"), "the name is not valid");
    within("the number of members", document.getMembersCount(), 1, 200);
    within("threshold", document.getThreshold(), 1, document.getMembersCount());
    within("dissent", document.getDissentValue(), 1, DissentPolicy.DISSENT_POLICY_OUTVOTE_VALUE);
    within("silence", document.getSilenceValue(), 1, SilencePolicy.SILENCE_POLICY_BAN_VALUE);
    within("vote_timeout_ms", document.getVoteTimeoutMs(), 100, 86_400_000);
    within("settle_window_ms", document.getSettleWindowMs(), 0, 60_000);
    within("clock_skew_ms", document.getClockSkewMs(), 100, 300_000);
    long first = Integer.toUnsignedLong(document.getFirstProtocol());
    require(first == 0 || first >= 9, "first_protocol must be absent or at least 9");
  }

  private void readMembers(Chain kind) {
    Set<ByteString> keys = new HashSet<>();
    for (SignedMemberRecord signed : document.getMembersList()) {
      MemberRecord member = decode(MemberRecord.parser(), signed.getRecord());
      String name = member.getNodeId();
      require(name.matches("[a-z0-9_-]{1,63}"), "a member's name is not valid");
      require(members.ceilingKey(name) == null, "members must be in ascending order");
      require(
          member.getClusterName().equals(document.getClusterName()),
          name + " belongs to another cluster");
      require(keys.add(member.getVoteKey()) && keys.add(member.getNodeKey()), "a key occurs twice");
      byte[] message = Ids.tagged("member", signed.getRecord());
      checkKey(member, member.getVoteKey(), message, signed.getVoteSignature());
      checkKey(member, member.getNodeKey(), message, signed.getNodeSignature());
      ByteString address = member.getChainAddress();
      if (kind.curve != null) {
        ByteString key = kind.curve.signer(address, message, signed.getChainSignature());
        require(key != null, "the chain key of " + name + " has not signed its record");
        require(!chainKeys.contains(key), "a chain key occurs twice");
        chainKeys.add(key);
      } else {
        require(
            address.isEmpty() && signed.getChainSignature().isEmpty(), name + " has a chain key");
      }
      members.put(name, member);
    }
  }

  private static void checkKey(
      MemberRecord member, ByteString key, byte[] message, ByteString signature) {
    String what = "a key of " + member.getNodeId();
    require(Signatures.isSoundKey(member.getScheme(), key), what + " is weak or malformed");
    require(Signatures.verifies(key, message, signature), what + " has not signed its record");
  }
}
