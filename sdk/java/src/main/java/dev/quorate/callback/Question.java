package dev.quorate.callback;

import static java.util.stream.Collectors.toList;

import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import java.util.Collections;
import java.util.List;

/** The request that the node asks about. Never rely on its unverified memo. */
public final class Question {
  private final JsonObject data;

  Question(JsonObject data) {
    this.data = data;
  }

  public String getClusterId() {
    return data.get("cluster_id").getAsString();
  }

  public String getTxId() {
    return data.get("tx_id").getAsString();
  }

  public String getDigest() {
    return data.get("digest").getAsString();
  }

  public String getValue() {
    return data.get("value").getAsString();
  }

  public String getDescription() {
    return data.get("description").getAsString();
  }

  public String getPayee() {
    return data.get("payee").getAsString();
  }

  public String getPayeeName() {
    return data.get("payee_name").getAsString();
  }

  public String getAsset() {
    return data.get("asset").getAsString();
  }

  public String getToken() {
    return data.get("token").getAsString();
  }

  public String getAmount() {
    return data.get("amount").getAsString();
  }

  /**
   * Returns the memo sent with the payment, or an empty string. Compare it too: an exchange credits
   * the account it names.
   */
  public String getChainMemo() {
    return data.has("chain_memo") ? data.get("chain_memo").getAsString() : "";
  }

  public String getUnverifiedMemo() {
    return data.get("unverified_memo").getAsString();
  }

  public String getRequestedBy() {
    return data.get("requested_by").getAsString();
  }

  public List<String> getWarnings() {
    return list("warnings");
  }

  /** Returns the warnings that could change a decision. Older nodes send none. */
  public List<String> getDecisiveWarnings() {
    return data.has("decisive_warnings") ? list("decisive_warnings") : Collections.emptyList();
  }

  public List<String> getSignals() {
    return list("signals");
  }

  /**
   * Returns the calls of a batch, and no calls for any other request. The node asks about a batch
   * only if the callback's table in the policy has {@code batches = true}.
   */
  public List<BatchCall> getCalls() {
    if (!data.has("calls")) {
      return Collections.emptyList();
    }
    return data.getAsJsonArray("calls").asList().stream()
        .map(it -> new BatchCall(it.getAsJsonObject()))
        .collect(toList());
  }

  private List<String> list(String name) {
    return data.getAsJsonArray(name).asList().stream()
        .map(JsonElement::getAsString)
        .collect(toList());
  }
}
