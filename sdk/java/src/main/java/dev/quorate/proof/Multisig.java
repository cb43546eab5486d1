package dev.quorate.proof;

import static dev.quorate.proof.Checks.require;
import static dev.quorate.proof.Checks.within;

import com.google.protobuf.ByteString;
import dev.quorate.v1.ChainTarget;
import dev.quorate.v1.Choice;
import dev.quorate.v1.PayloadEncoding;
import dev.quorate.v1.Reservation;
import java.math.BigInteger;
import java.util.ArrayList;
import java.util.List;
import java.util.TreeSet;
import org.bouncycastle.crypto.digests.SHA256Digest;
import org.jspecify.annotations.Nullable;

/** Checks what Bitcoin, Cosmos and Solana share. The account follows from each epoch's members. */
abstract class Multisig extends Settlement {
  final Rules rules;
  final ChainTarget chain;
  private final boolean isHandedOver;

  Multisig(Rules rules, @Nullable Rules previous, PayloadEncoding encoding, int mostMembers) {
    this.rules = rules;
    chain = rules.chain;
    within("the number of members", rules.members.size(), 1, mostMembers);
    require(chain.getEncoding() == encoding, "the encoding is not valid");
    require(
        chain.getFirstNonce() == 0
            && chain.getCallGas() == 0
            && chain.getDestination().isEmpty()
            && chain.getFunction().isEmpty(),
        "the chain has settings that it does not use");
    require(chain.getAccount().equals(derive()), "the account is not derived from the members");
    ChainTarget old = previous == null ? chain : previous.chain;
    require(
        chain.getChainId().equals(old.getChainId()) && chain.getCosmos().equals(old.getCosmos()),
        "the network has changed");
    isHandedOver = follow(old);
  }

  /** Validates the settings that only this chain has, and returns the account's address. */
  abstract String derive();

  /**
   * Validates the starting point, and returns whether the epoch begins with a handover. A genesis
   * follows itself. Only Bitcoin, which has a root coin, overrides this method.
   */
  boolean follow(ChainTarget old) {
    within("confirmations", chain.getConfirmations(), 1, 1);
    String[] start = chain.getStart().split("/", -1);
    require(
        start.length == 2 && isNumber(start[0], 64) && isNumber(start[1], 64),
        "start must be EPOCH/NUMBER");
    List<String> assets = chain.getHandoverAssetsList();
    require(
        new ArrayList<>(new TreeSet<>(assets)).equals(assets),
        "the assets of a handover must ascend");
    if (chain.getAccount().equals(old.getAccount())) {
      require(assets.isEmpty(), "a handover needs another account");
    } else {
      require(!chain.getStart().equals(old.getStart()), "start must change with the account");
    }
    return !assets.isEmpty();
  }

  @Override
  ByteString payload(String txId, Choice value) {
    return rules.encodePayload(txId, "", value);
  }

  @Override
  boolean allowsChange(ByteString digest, @Nullable Reservation reservation) {
    return reservation == null || reservation.getPayload().endsWith(digest);
  }

  @Override
  ByteString handover() {
    List<String> words = new ArrayList<>(chain.getHandoverAssetsList());
    words.add(0, chain.getAccount());
    Choice digest = Choice.newBuilder().setData(rules.digest).build();
    return isHandedOver
        ? rules.encodePayload("", String.join(" ", words), digest)
        : ByteString.EMPTY;
  }

  /** Returns whether the text is a decimal number of so many bits, without leading zeros. */
  static boolean isNumber(String text, int bits) {
    return text.matches("0|[1-9][0-9]{0,19}") && new BigInteger(text).bitLength() <= bits;
  }

  static ByteString sha256(ByteString data) {
    return ByteString.copyFrom(Signatures.hash(new SHA256Digest(), data.toByteArray()));
  }

  static ByteString octet(int value) {
    return ByteString.copyFrom(new byte[] {(byte) value});
  }
}
