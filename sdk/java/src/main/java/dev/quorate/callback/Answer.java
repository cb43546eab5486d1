package dev.quorate.callback;

import com.google.gson.JsonObject;
import java.time.Duration;

/** What the node does with a request. */
public final class Answer {
  private final JsonObject json = new JsonObject();

  private Answer(String decision, String reason, Duration wait) {
    json.addProperty("decision", decision);
    json.addProperty("reason", reason);
    json.addProperty("retry_after_seconds", wait.getSeconds());
  }

  /** Approves the request, as far as the trustee's policy allows. */
  public static Answer approve() {
    return new Answer("approve", "", Duration.ZERO);
  }

  /** Declines the request. The other trustees see the reason. */
  public static Answer decline(String reason) {
    return new Answer("decline", reason, Duration.ZERO);
  }

  /** Leaves the request to a person. */
  public static Answer hold(String reason) {
    return new Answer("hold", reason, Duration.ZERO);
  }

  /** Makes the node ask again. */
  public static Answer later(Duration wait) {
    return new Answer("later", "", wait);
  }

  String toJson(Question question) {
    JsonObject reply = json.deepCopy();
    reply.addProperty("digest", question.getDigest());
    return reply.toString();
  }
}
