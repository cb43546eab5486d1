package dev.quorate.callback;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import com.google.gson.JsonPrimitive;
import java.security.GeneralSecurityException;
import java.security.MessageDigest;
import java.util.Base64;
import java.util.Collections;
import java.util.function.Function;
import javax.crypto.Mac;
import javax.crypto.spec.SecretKeySpec;
import org.jspecify.annotations.Nullable;

/** Passes only fresh, correctly signed questions to your function, and signs its answers. */
public final class Callback {
  private static final long MAX_AGE_SECONDS = 300;

  private final SecretKeySpec key;
  private final Function<Question, Answer> decide;

  /** Takes the text in the policy's {@code secret_path}, and the function that decides. */
  public Callback(String secret, Function<Question, Answer> decide) {
    this.decide = decide;
    try {
      String encoded = secret.trim().replaceFirst("^\\x{feff}?whsec_", "");
      this.key = new SecretKeySpec(Base64.getDecoder().decode(encoded), "HmacSHA256");
    } catch (IllegalArgumentException e) {
      throw new IllegalArgumentException("the secret must be whsec_ followed by base64", e);
    }
  }

  /** Answers one HTTP request, given a function that looks up its headers, and its raw body. */
  public Reply handle(Function<String, @Nullable String> header, byte[] body) {
    String time = String.valueOf(header.apply("webhook-timestamp"));
    // The question's id and timestamp make an answer valid for that question only.
    String prefix = header.apply("webhook-id") + "." + time + ".";
    byte[] signature = String.valueOf(header.apply("webhook-signature")).getBytes(UTF_8);
    if (!isFresh(time) || !MessageDigest.isEqual(sign(prefix, body).getBytes(UTF_8), signature)) {
      return refusal(401, "the question has no valid signature, or is too old");
    }
    JsonObject message = JsonParser.parseString(new String(body, UTF_8)).getAsJsonObject();
    if (!new JsonPrimitive("request.review").equals(message.get("type"))) {
      return refusal(400, "the body is not a request.review");
    }
    var question = new Question(message.getAsJsonObject("data"));
    byte[] answer = decide.apply(question).toJson(question).getBytes(UTF_8);
    return new Reply(
        200, Collections.singletonMap("webhook-signature", sign(prefix, answer)), answer);
  }

  String sign(String prefix, byte[] body) {
    try {
      Mac mac = Mac.getInstance(key.getAlgorithm());
      mac.init(key);
      mac.update(prefix.getBytes(UTF_8));
      return "v1," + Base64.getEncoder().encodeToString(mac.doFinal(body));
    } catch (GeneralSecurityException e) {
      throw new IllegalStateException("this platform lacks HMAC-SHA256", e);
    }
  }

  private static boolean isFresh(String time) {
    return time.matches("[0-9]{1,18}")
        && Math.abs(System.currentTimeMillis() / 1000 - Long.parseLong(time)) <= MAX_AGE_SECONDS;
  }

  private static Reply refusal(int status, String text) {
    return new Reply(status, Collections.emptyMap(), text.getBytes(UTF_8));
  }
}
