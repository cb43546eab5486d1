package dev.quorate.callback;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;

import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;

/** In the cluster test, a real node asks and accepts the answer. */
class CallbackTest {
  @Test
  void onlyAuthenticQuestionsAreAnswered() {
    assertEquals(200, ask("whsec_AAAA", "request.review", 0));
    assertEquals(401, ask("whsec_BBBB", "request.review", 0));
    assertEquals(401, ask("whsec_AAAA", "request.review", 600));
    assertEquals(400, ask("whsec_AAAA", "ballot.failed", 0));
  }

  @Test
  void onlyBatchesHaveCalls() {
    var batch = JsonParser.parseString("{\"calls\": [{\"wei\": \"17\"}]}").getAsJsonObject();
    assertEquals("17", new Question(batch).getCalls().get(0).getWei());
    assertEquals(List.of(), new Question(new JsonObject()).getCalls());
  }

  @Test
  void chainMemoAndDecisiveWarningsAreOptional() {
    String data = "{\"chain_memo\": \"104729\", \"decisive_warnings\": [\"SIMILAR_ID\"]}";
    var question = new Question(JsonParser.parseString(data).getAsJsonObject());
    assertEquals("104729", question.getChainMemo());
    assertEquals(List.of("SIMILAR_ID"), question.getDecisiveWarnings());
    assertEquals("", new Question(new JsonObject()).getChainMemo());
    assertEquals(List.of(), new Question(new JsonObject()).getDecisiveWarnings());
  }

  private static int ask(String secret, String type, int age) {
    byte[] body =
        "{\"type\": \"%s\", \"data\": {\"digest\": \"00\"}}".formatted(type).getBytes(UTF_8);
    String time = Long.toString(System.currentTimeMillis() / 1000 - age);
    String signature = new Callback(secret, it -> Answer.approve()).sign("1." + time + ".", body);
    var headers =
        Map.of("webhook-id", "1", "webhook-timestamp", time, "webhook-signature", signature);
    return new Callback("whsec_AAAA\n", it -> Answer.approve())
        .handle(headers::get, body)
        .getStatus();
  }
}
