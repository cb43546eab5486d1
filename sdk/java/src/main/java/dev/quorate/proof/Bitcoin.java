package dev.quorate.proof;

import static dev.quorate.proof.Checks.decode;
import static dev.quorate.proof.Checks.require;
import static dev.quorate.proof.Checks.within;

import com.google.protobuf.ByteString;
import dev.quorate.internal.Ids;
import dev.quorate.v1.BitcoinPayment;
import dev.quorate.v1.ChainTarget;
import dev.quorate.v1.Choice;
import dev.quorate.v1.PayloadEncoding;
import java.util.ArrayList;
import java.util.List;
import org.jspecify.annotations.Nullable;

/** Derives the multisig account on Bitcoin, and reads the payments from it. */
public final class Bitcoin extends Multisig {
  private static final long DUST = 546;
  private static final long MAX_MONEY = 21_000_000L * 100_000_000L;
  private static final int OP_CHECKMULTISIG = 0xae;

  /** What a value pays. */
  public static final class Transfer {
    private final BitcoinPayment payment;
    private final String payee;

    private Transfer(Choice value) {
      payment = decode(BitcoinPayment.parser(), value.getData());
      within("the amount in satoshis", payment.getSatoshis(), DUST, MAX_MONEY);
      payee = address(payment.getScript(), payment.getNetwork());
    }

    public String getNetwork() {
      return payment.getNetwork();
    }

    /** Returns an address, which is in lower case if it is a SegWit one. */
    public String getPayee() {
      return payee;
    }

    public long getSatoshis() {
      return payment.getSatoshis();
    }
  }

  /**
   * Reads a value such as that of a {@link Fact.Decision}. Throws an {@link
   * IllegalArgumentException} unless the value can be paid.
   */
  public static Transfer readTransfer(Choice value) {
    try {
      return new Transfer(value);
    } catch (Checks.Invalid e) {
      throw new IllegalArgumentException(
          "the value is not a payment of bitcoin: " + e.getMessage(), e);
    }
  }

  Bitcoin(Rules rules, @Nullable Rules previous) {
    super(rules, previous, PayloadEncoding.PAYLOAD_ENCODING_BITCOIN_PAYMENT, 20);
  }

  @Override
  boolean follow(ChainTarget old) {
    within("confirmations", chain.getConfirmations(), 1, 100);
    String root = chain.getStart();
    require(root.isEmpty() || isCoin(root), "the root is not a valid coin");
    // Without a root there is nothing to hand over, and a new root replaces the handover.
    return !chain.getAccount().equals(old.getAccount())
        && !root.isEmpty()
        && root.equals(old.getStart());
  }

  @Override
  void checkValue(Choice value) {
    String network = new Transfer(value).getNetwork();
    require(network.equals(chain.getChainId()), "the payment is for another network");
    require(!chain.getStart().isEmpty(), "the account has no root coin");
  }

  /** Returns the address of wsh(sortedmulti(t, keys)). */
  @Override
  String derive() {
    List<ByteString> keys = new ArrayList<>(rules.chainKeys);
    keys.sort(ByteString.unsignedLexicographicalComparator());
    keys.replaceAll(it -> octet(it.size()).concat(it));
    ByteString script =
        push(rules.document.getThreshold())
            .concat(ByteString.copyFrom(keys))
            .concat(push(keys.size()))
            .concat(octet(OP_CHECKMULTISIG));
    return address(ByteString.fromHex("0020").concat(sha256(script)), chain.getChainId());
  }

  /** Only the numbers up to 16 have opcodes of their own. */
  private static ByteString push(int number) {
    return number <= 16 ? octet(0x50 + number) : octet(1).concat(octet(number));
  }

  private static boolean isCoin(String text) {
    return text.matches("[0-9a-f]{64}:[0-9]+") && isNumber(text.substring(65), 32);
  }

  private static String address(ByteString script, String network) {
    require(network.matches("bitcoin|testnet4|signet|regtest"), "the network is unknown");
    boolean isMain = network.equals("bitcoin");
    String digits = Ids.hex(script);
    if (digits.matches("76a914.{40}88ac")) { // P2PKH
      return base58Check(isMain ? 0x00 : 0x6f, script.substring(3, 23));
    }
    if (digits.matches("a914.{40}87")) { // P2SH
      return base58Check(isMain ? 0x05 : 0xc4, script.substring(2, 22));
    }
    require(
        digits.matches("0014.{40}|0020.{64}|5120.{64}"),
        "the script is not P2PKH, P2SH, P2WPKH, P2WSH or P2TR");
    String prefix = isMain ? "bc" : network.equals("regtest") ? "bcrt" : "tb";
    String program = Addresses.bech32Data(script.substring(2));
    // The digits q and p are the witness versions 0 and 1.
    return script.byteAt(0) == 0
        ? Addresses.bech32(prefix, "q" + program, Addresses.BECH32)
        : Addresses.bech32(prefix, "p" + program, Addresses.BECH32M);
  }

  private static String base58Check(int version, ByteString hash) {
    ByteString data = octet(version).concat(hash);
    return Addresses.base58(data.concat(sha256(sha256(data)).substring(0, 4)));
  }
}
