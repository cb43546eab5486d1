package dev.quorate.internal;

import com.google.protobuf.ByteString;
import org.bouncycastle.util.encoders.Hex;

/** The forms of identifiers and signed messages. */
public final class Ids {
  private Ids() {}

  /** Returns whether the text is a valid transaction id. */
  public static boolean isTxId(String text) {
    return text.matches("[A-Za-z0-9._:-]{1,128}");
  }

  /** Returns whether a transaction changes the rules. */
  public static boolean isRules(String txId) {
    return txId.startsWith("rules:");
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
