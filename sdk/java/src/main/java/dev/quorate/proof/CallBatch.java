package dev.quorate.proof;

import static dev.quorate.proof.Checks.require;
import static dev.quorate.proof.Checks.within;
import static dev.quorate.proof.Signatures.keccak;

import com.google.protobuf.ByteString;
import dev.quorate.v1.EvmCall;
import java.math.BigInteger;
import java.nio.ByteBuffer;
import java.util.List;
import org.jspecify.annotations.Nullable;

/** Validates a batch of calls on Ethereum. An instance is the end of the batch's payload. */
final class CallBatch {
  /** Every other payload has 0 after its marker, which begins a packed call. */
  private static final byte TAG = 2;

  /** A packed call begins with a zero byte, the address, the wei and the data's length. */
  private static final int HEAD = 85;

  final long gas;
  final ByteString dataHash;

  CallBatch(long gas, ByteString dataHash) {
    this.gas = gas;
    this.dataHash = dataHash;
  }

  /** Returns what follows the marker in the payload. */
  ByteString encode() {
    return ByteString.copyFrom(ByteBuffer.allocate(9).put(TAG).putLong(gas).array())
        .concat(dataHash);
  }

  /** Reads what follows a marker, if it has the form that {@link #encode} gives. */
  static @Nullable CallBatch read(ByteString rest) {
    if (rest.size() != 41 || rest.byteAt(0) != TAG) {
      return null;
    }
    long gas = ByteBuffer.wrap(rest.toByteArray()).getLong(1);
    return isGas(gas) ? new CallBatch(gas, rest.substring(9)) : null;
  }

  static void checkValue(EvmCall batch) {
    require(batch.getCallsHash().size() == 32, "the hash of a batch must have 32 bytes");
    require(
        batch.getTo().isEmpty() && batch.getAmount().isEmpty() && batch.getData().isEmpty(),
        "a batch has the fields of a single call");
    require(isGas(batch.getGas()), "the gas of the batch is out of range");
  }

  /** Requires the calls that the batch names, and that none of them calls a forbidden address. */
  static void checkCalls(EvmCall batch, ByteString calls, List<ByteString> forbidden) {
    within("the size of the calls", calls.size(), 1, 48 * 1024);
    require(
        keccak(calls).equals(batch.getCallsHash()), "the calls do not have the hash in the value");
    ByteString rest = calls;
    for (int count = 1; !rest.isEmpty(); count++) {
      within("the number of calls", count, 1, 256);
      String call = "call " + count;
      require(rest.size() >= HEAD, call + " is cut off");
      BigInteger end = number(rest.substring(53, HEAD)).add(BigInteger.valueOf(HEAD));
      require(end.compareTo(BigInteger.valueOf(rest.size())) <= 0, call + " is cut off");
      require(rest.byteAt(0) == 0, call + " is not a plain call");
      require(!forbidden.contains(rest.substring(1, 21)), "the payee of " + call + " is forbidden");
      require(number(rest.substring(21, 53)).bitLength() <= 128, call + " sends 2^128 wei or more");
      rest = rest.substring(end.intValue());
    }
  }

  private static boolean isGas(long gas) {
    return gas >= 100_000 && gas <= 10_000_000;
  }

  private static BigInteger number(ByteString word) {
    return new BigInteger(1, word.toByteArray());
  }
}
