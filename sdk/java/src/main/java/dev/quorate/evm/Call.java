package dev.quorate.evm;

import com.google.protobuf.ByteString;
import dev.quorate.internal.Ids;
import dev.quorate.v1.EvmCall;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.util.Locale;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.bouncycastle.util.BigIntegers;

/**
 * An immutable payment or contract call. Every address needs its EIP-55 checksum. A mistake throws
 * an {@link IllegalArgumentException}.
 */
public final class Call {
  private static final Pattern AMOUNT =
      Pattern.compile("([0-9]+(?:\\.[0-9]+)?)\\s*(ether|eth|gwei|wei)");

  private final EvmCall call;

  private Call(EvmCall.Builder builder) {
    call = builder.build();
    if (call.getSerializedSize() > 1024) {
      throw new IllegalArgumentException(
          "the call has " + call.getSerializedSize() + " bytes, but a value can have only 1,024");
    }
  }

  /** Pays ether. */
  public static Call payment(String to, BigInteger wei) {
    return of(to, new byte[0]).withWei(wei);
  }

  /** Transfers an ERC-20 token, counted in its smallest unit. */
  public static Call tokenPayment(String token, String to, BigInteger units) {
    return of(token, Abi.encodeFunction("transfer(address,uint256)", to, units));
  }

  /** Calls a contract with data from {@link Abi#encodeFunction}. */
  public static Call of(String to, byte[] data) {
    if (Abi.address(to).value().signum() == 0) {
      throw new IllegalArgumentException("the zero address cannot be paid or called");
    }
    return new Call(
        EvmCall.newBuilder()
            .setTo(ByteString.fromHex(to.substring(2)))
            .setData(ByteString.copyFrom(data)));
  }

  /** Converts an amount such as {@code 0.1ether} or {@code 25 gwei} to wei. It never rounds. */
  public static BigInteger parseAmount(String text) {
    Matcher parts = AMOUNT.matcher(text.trim().toLowerCase(Locale.ROOT));
    if (!parts.matches()) {
      throw new IllegalArgumentException(
          "the amount " + text + " is not a number with a unit, such as 0.1ether");
    }
    int decimals = parts.group(2).equals("wei") ? 0 : parts.group(2).equals("gwei") ? 9 : 18;
    try {
      return new BigDecimal(parts.group(1)).movePointRight(decimals).toBigIntegerExact();
    } catch (ArithmeticException e) {
      throw new IllegalArgumentException("the amount " + text + " contains a fraction of a wei", e);
    }
  }

  /** Returns this call with an amount of ether. */
  public Call withWei(BigInteger wei) {
    if (wei.signum() < 0 || wei.bitLength() > 128) {
      throw new IllegalArgumentException("the amount must be 0 to 2^128 - 1 wei, not " + wei);
    }
    byte[] amount = wei.signum() == 0 ? new byte[0] : BigIntegers.asUnsignedByteArray(wei);
    return new Call(call.toBuilder().setAmount(ByteString.copyFrom(amount)));
  }

  /** Returns a safe repetition of a failed payment. The chain executes at most one of the two. */
  public Call again(String firstTxId) {
    if (!Ids.isTxId(firstTxId) || Ids.isRules(firstTxId)) {
      throw new IllegalArgumentException(firstTxId + " is not the id of a payment");
    }
    return new Call(call.toBuilder().setAgain(firstTxId));
  }

  /** Returns the bytes to vote for or to request. */
  public byte[] toValue() {
    return call.toByteArray();
  }
}
