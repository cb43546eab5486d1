package dev.quorate.internal;

import com.google.protobuf.ByteString;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.bouncycastle.util.encoders.Hex;

/** The forms of identifiers and signed messages. */
public final class Ids {
  private static final Pattern LATER_TRY = Pattern.compile("request-try:([1-9][0-9]{0,9}):(.+)");

  private Ids() {}

  /** Returns whether the text is a valid transaction id. */
  public static boolean isTxId(String text) {
    return text.matches("[A-Za-z0-9._:-]{1,128}");
  }

  /** Returns whether a transaction changes the rules. */
  public static boolean isRules(String txId) {
    return txId.startsWith("rules:");
  }

  /** Returns whether an id is that of the second or a further try of a request. */
  public static boolean isLaterTry(String txId) {
    return txId.startsWith("request-try:");
  }

  /** Returns whether a ballot has this id, or is a later try of the request with this id. */
  public static boolean isBallotOf(String ballotId, String txId) {
    Matcher later = LATER_TRY.matcher(ballotId);
    if (later.matches() && later.group(2).equals(txId)) {
      long number = Long.parseLong(later.group(1));
      return number >= 2 && number < 1L << 32;
    }
    return ballotId.equals(txId);
  }

  /** Decodes 64 hexadecimal digits. */
  public static ByteString parseClusterId(String text) {
    if (!text.trim().matches("[0-9a-fA-F]{64}")) {
      throw new IllegalArgumentException(
          "the cluster id " + text + " is not 64 hexadecimal digits");
    }
    return ByteString.fromHex(text.trim());
  }

  /** Returns hexadecimal digits in lower case. */
  public static String hex(ByteString data) {
    return Hex.toHexString(data.toByteArray());
  }

  /** Returns the bytes that are signed or hashed for a message of this domain. */
  public static byte[] tagged(String domain, ByteString message) {
    return ByteString.copyFromUtf8("quorate." + domain + ".v1\0").concat(message).toByteArray();
  }
}
