package dev.quorate.callback;

import com.google.gson.JsonObject;

/** One call of a batch. Its payee, asset and amount are empty unless it is a plain payment. */
public final class BatchCall {
  private final JsonObject call;

  BatchCall(JsonObject call) {
    this.call = call;
  }

  public String getDescription() {
    return call.get("description").getAsString();
  }

  public String getTo() {
    return call.get("to").getAsString();
  }

  public String getWei() {
    return call.get("wei").getAsString();
  }

  public String getData() {
    return call.get("data").getAsString();
  }

  public String getPayee() {
    return call.get("payee").getAsString();
  }

  public String getPayeeName() {
    return call.get("payee_name").getAsString();
  }

  public String getAsset() {
    return call.get("asset").getAsString();
  }

  public String getToken() {
    return call.get("token").getAsString();
  }

  public String getAmount() {
    return call.get("amount").getAsString();
  }
}
