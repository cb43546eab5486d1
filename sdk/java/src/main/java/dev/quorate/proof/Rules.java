package dev.quorate.proof;

import static dev.quorate.proof.Checks.decode;
import static dev.quorate.proof.Checks.require;
import static dev.quorate.proof.Checks.within;

import com.google.protobuf.ByteString;
import dev.quorate.internal.Ids;
import dev.quorate.v1.ChainKind;
import dev.quorate.v1.ChainTarget;
import dev.quorate.v1.Choice;
import dev.quorate.v1.DissentPolicy;
import dev.quorate.v1.LedgerAsset;
import dev.quorate.v1.MemberRecord;
import dev.quorate.v1.Payload;
import dev.quorate.v1.PayloadEncoding;
import dev.quorate.v1.RulesDocument;
import dev.quorate.v1.RulesLink;
import dev.quorate.v1.SignedMemberRecord;
import dev.quorate.v1.SilencePolicy;
import java.util.HashSet;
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
  final @Nullable Safe safe;

  /** The payload that gave the Safe to these members. It is empty if there was no handover. */
  final ByteString handover;

  Rules(RulesLink link, @Nullable Rules previous) {
    require(link.getDocument().size() <= 256 * 1024, "the document is too large");
    this.link = link;
    document = decode(RulesDocument.parser(), link.getDocument());
    chain = document.getChain();
    epoch = document.getEpoch();
    digest = digestOf(link);
    clusterId = previous == null ? digest : previous.clusterId;
    checkSettings();
    readMembers();
    safe = readChain();
    if (previous == null) {
      checkGenesis();
    }
    handover = previous == null ? ByteString.EMPTY : follow(previous);
  }

  static ByteString digestOf(RulesLink link) {
    return ByteString.copyFrom(
        Signatures.hash(new Blake3Digest(), Ids.tagged("rules", link.getDocument())));
  }

  /** Returns the bytes that are sent to the chain for a decided value. */
  ByteString payload(String txId, Choice value) {
    if (safe != null) {
      return safe.payload(txId, value);
    }
    return Payload.newBuilder()
        .setClusterId(clusterId)
        .setTxId(txId)
        .setDestination(chain.getDestination())
        .setValue(value)
        .build()
        .toByteString();
  }

  private void checkGenesis() {
    require(epoch == 1 && document.getPredecessor().isEmpty(), "the document is not a genesis");
    if (safe != null) {
      safe.checkAccount(document);
    }
  }

  private ByteString follow(Rules previous) {
    require(epoch == previous.epoch + 1, "the document has another epoch");
    require(document.getPredecessor().equals(previous.digest), "the predecessor is another one");
    require(
        document.getClusterName().equals(previous.document.getClusterName()),
        "the cluster's name has changed");
    require(chain.getKind() == previous.chain.getKind(), "the kind of chain has changed");
    if (safe == null || previous.safe == null) {
      return ByteString.EMPTY;
    }
    return Safe.marker("rules:" + epoch, digest)
        .concat(safe.takeOver(previous.safe, document.getThreshold()));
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

  private void checkAssets() {
    int most = chain.getKind() == ChainKind.CHAIN_KIND_LEDGER ? 16 : 0;
    within("the number of assets", chain.getLedgerAssetsCount(), 0, most);
    Set<String> symbols = new HashSet<>();
    for (LedgerAsset asset : chain.getLedgerAssetsList()) {
      require(symbols.add(asset.getSymbol()), "an asset is named twice");
      require(asset.getSymbol().matches("[A-Z]{1,8}"), "an asset's symbol is not valid");
      require(asset.getBalance().matches("0|[1-9][0-9]{0,35}"), "a balance is not valid");
      within("decimals", asset.getDecimals(), 0, 18);
    }
  }

  private @Nullable Safe readChain() {
    checkAssets();
    if (chain.getKind() == ChainKind.CHAIN_KIND_ETHEREUM) {
      return new Safe(chain, members.values());
    }
    if (chain.getKind() == ChainKind.CHAIN_KIND_LEDGER) {
      within("confirmations", chain.getConfirmations(), 1, 1000);
    } else {
      require(chain.getKind() == ChainKind.CHAIN_KIND_NONE, "the kind of chain is unknown");
      within("confirmations", chain.getConfirmations(), 0, 0);
    }
    require(
        chain.getEncoding() == PayloadEncoding.PAYLOAD_ENCODING_QUORATE_V1,
        "the encoding is not valid");
    require(
        chain.getCallGas() == 0 && chain.getFunction().isEmpty(),
        "the chain has settings of Ethereum");
    within("the length of chain_id", chain.getChainIdBytes().size(), 1, 64);
    within("the length of account", chain.getAccountBytes().size(), 1, 128);
    within("the length of destination", chain.getDestinationBytes().size(), 0, 128);
    return null;
  }

  private void readMembers() {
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
      if (chain.getKind() == ChainKind.CHAIN_KIND_ETHEREUM) {
        require(keys.add(address), "a chain key occurs twice");
        require(
            Signatures.approves(address, message, signed.getChainSignature()),
            "the chain key of " + name + " has not signed its record");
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
