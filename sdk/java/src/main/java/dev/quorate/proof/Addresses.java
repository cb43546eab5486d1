package dev.quorate.proof;

import com.google.protobuf.ByteString;
import java.math.BigInteger;
import java.util.ArrayList;
import java.util.List;

/** Writes and checks the encodings that addresses use. */
final class Addresses {
  // These are the checksum constants of BIP 173 and BIP 350.
  static final int BECH32 = 1;
  static final int BECH32M = 0x2bc830a3;

  private static final String BASE58_DIGITS =
      "123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz";
  private static final String BECH32_DIGITS = "qpzry9x8gf2tvdw0s3jn54khce6mua7l";
  private static final int[] GENERATOR = {
    0x3b6a57b2, 0x26508e6d, 0x1ea119fa, 0x3d4233dd, 0x2a1462b3
  };

  private Addresses() {}

  static String base58(ByteString data) {
    var text = new StringBuilder();
    BigInteger base = BigInteger.valueOf(58);
    for (var it = new BigInteger(1, data.toByteArray()); it.signum() > 0; it = it.divide(base)) {
      text.append(BASE58_DIGITS.charAt(it.mod(base).intValue()));
    }
    for (int i = 0; i < data.size() && data.byteAt(i) == 0; i++) {
      text.append('1');
    }
    return text.reverse().toString();
  }

  /** Returns whether the text is 32 bytes in Base58. */
  static boolean isBase58Key(String text) {
    if (!text.matches("[" + BASE58_DIGITS + "]{32,44}")) {
      return false;
    }
    BigInteger number = BigInteger.ZERO;
    for (char digit : text.toCharArray()) {
      number = number.multiply(BigInteger.valueOf(58));
      number = number.add(BigInteger.valueOf(BASE58_DIGITS.indexOf(digit)));
    }
    int zeros = text.length() - text.replaceFirst("^1+", "").length();
    return zeros + (number.bitLength() + 7) / 8 == 32;
  }

  /** Returns whether the text is 20 or 32 bytes in Bech32, in lower case and with this prefix. */
  static boolean isBech32Account(String prefix, String text) {
    String digit = "[" + BECH32_DIGITS + "]";
    // The last digit of 32 bytes has four bits of padding, which are zero only in q and s.
    return text.matches(prefix + "1(" + digit + "{32}|" + digit + "{51}[qs])" + digit + "{6}")
        && text.equals(
            bech32(prefix, text.substring(prefix.length() + 1, text.length() - 6), BECH32));
  }

  /** Writes one digit for every five bits, and fills the last one with zeros. */
  static String bech32Data(ByteString data) {
    var text = new StringBuilder();
    var bits = new BigInteger(1, data.toByteArray());
    for (int left = 8 * data.size(); left > 0; left -= 5) {
      text.append(BECH32_DIGITS.charAt(bits.shiftRight(left - 5).intValue() & 31));
    }
    return text.toString();
  }

  /** Adds the prefix and the checksum to digits such as those of {@link #bech32Data}. */
  static String bech32(String prefix, String data, int constant) {
    List<Integer> groups = new ArrayList<>();
    prefix.chars().forEach(it -> groups.add(it >> 5));
    groups.add(0);
    prefix.chars().forEach(it -> groups.add(it & 31));
    (data + "qqqqqq").chars().forEach(it -> groups.add(BECH32_DIGITS.indexOf(it)));
    int residue = 1;
    for (int group : groups) {
      int top = residue >> 25;
      residue = (residue & 0x1ffffff) << 5 ^ group;
      for (int bit = 0; bit < 5; bit++) {
        residue ^= GENERATOR[bit] * (top >> bit & 1);
      }
    }
    var text = new StringBuilder(prefix + "1" + data);
    for (int shift = 25; shift >= 0; shift -= 5) {
      text.append(BECH32_DIGITS.charAt((residue ^ constant) >> shift & 31));
    }
    return text.toString();
  }
}
