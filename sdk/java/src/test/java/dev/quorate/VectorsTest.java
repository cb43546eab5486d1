package dev.quorate;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import com.google.gson.JsonPrimitive;
import com.google.protobuf.ByteString;
import dev.quorate.evm.Abi;
import dev.quorate.evm.Call;
import dev.quorate.internal.Ids;
import dev.quorate.proof.Bitcoin;
import dev.quorate.proof.Fact;
import dev.quorate.proof.ProofException;
import dev.quorate.proof.Solana;
import dev.quorate.proof.Verifier;
import dev.quorate.v1.Choice;
import java.io.IOException;
import java.math.BigInteger;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Base64;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.function.Function;
import org.junit.jupiter.api.Test;

/** The conformance vectors, and the random ones that tools/sdk names in QUORATE_VECTORS. */
class VectorsTest {
  private static final HexFormat HEX = HexFormat.of();

  @Test
  void proofs() throws Exception {
    // Sharing the verifiers also tests that remembered rules never change a verdict.
    Map<String, Verifier> verifiers = new HashMap<>();
    for (JsonObject it : read("proofs.json")) {
      String id = text(it, "cluster_id");
      long epoch = it.get("min_epoch").getAsLong();
      Verifier verifier = verifiers.computeIfAbsent(id + epoch, key -> new Verifier(id, epoch));
      byte[] proof = Base64.getDecoder().decode(text(it, "proof"));
      String verdict;
      try {
        verdict = describe(verifier.verify(proof));
        if (text(it, "case").equals("a batch of two calls")) {
          assertEquals(2 * 85 + 68, verifier.verifyCertificate(proof, "inv-1").getCalls().size());
        }
        String other = verdict.startsWith("decided") ? "other" : "inv-1";
        assertThrows(ProofException.class, () -> verifier.verifyCertificate(proof, other));
      } catch (ProofException e) {
        verdict = e.getReason().name();
      }
      assertEquals(text(it, "expected"), verdict, text(it, "case"));
    }
  }

  @Test
  void onlyCanonicalIdOfLaterTryCounts() {
    for (String number : List.of("2", "10", "4294967295")) {
      assertTrue(Ids.isBallotOf("request-try:" + number + ":inv", "inv"), number);
    }
    for (String number : List.of("", "0", "1", "02", "+2", "2:2", "4294967296")) {
      assertFalse(Ids.isBallotOf("request-try:" + number + ":inv", "inv"), number);
    }
    String second = "request-try:2:inv";
    for (String other : List.of(second + "2", "x" + second, "request-try:2:x:inv", "replace:inv")) {
      assertFalse(Ids.isBallotOf(other, "inv"), other);
    }
    assertFalse(Ids.isBallotOf("inv", second) || Ids.isBallotOf("request-try:3:inv", second));
  }

  @Test
  void calls() throws Exception {
    for (JsonObject it : read("calls.json")) {
      if (text(it, "expected").equals("REFUSED")) {
        assertThrows(IllegalArgumentException.class, () -> build(it), text(it, "case"));
      } else {
        assertEquals(text(it, "expected"), HEX.formatHex(build(it).toValue()), text(it, "case"));
      }
    }
  }

  @Test
  void bitcoinValues() throws Exception {
    checkValues(
        "bitcoin_values.json",
        value -> {
          Bitcoin.Transfer it = Bitcoin.readTransfer(value);
          return it.getNetwork() + " " + it.getPayee() + " " + it.getSatoshis();
        });
  }

  @Test
  void solanaValues() throws Exception {
    checkValues(
        "solana_values.json",
        value -> {
          Solana.Transfer it = Solana.readTransfer(value);
          String asset = it.getMint().isEmpty() ? "SOL" : it.getMint();
          return it.getNetwork() + " " + it.getPayee() + " " + it.getAmount() + " " + asset;
        });
  }

  private static void checkValues(String file, Function<Choice, String> describe) throws Exception {
    for (JsonObject it : read(file)) {
      Choice value = Choice.newBuilder().setData(ByteString.fromHex(text(it, "value"))).build();
      String found;
      try {
        found = describe.apply(value);
      } catch (IllegalArgumentException e) {
        found = "REFUSED";
      }
      assertEquals(text(it, "expected"), found, text(it, "case"));
    }
  }

  @Test
  void payments() {
    String payee = "11".repeat(20);
    String token = "22".repeat(20);
    assertEquals(
        "0a14" + payee + "12010a",
        HEX.formatHex(Call.payment("0x" + payee, BigInteger.TEN).toValue()));
    assertEquals(
        "0a14%s1a44a9059cbb%024x%s%064x".formatted(token, 0, payee, 10),
        HEX.formatHex(Call.tokenPayment("0x" + token, "0x" + payee, BigInteger.TEN).toValue()));
  }

  private static Call build(JsonObject it) {
    String function = text(it, "function");
    Object[] args = ((List<?>) untag(it.get("args"))).toArray();
    byte[] data = function.isEmpty() ? new byte[0] : Abi.encodeFunction(function, args);
    Call call = Call.of(text(it, "to"), data).withWei(Call.parseAmount(text(it, "amount")));
    return text(it, "again").isEmpty() ? call : call.again(text(it, "again"));
  }

  private static Object untag(JsonElement json) {
    if (json instanceof JsonObject it) {
      return it.has("int") ? new BigInteger(text(it, "int")) : HEX.parseHex(text(it, "bytes"));
    }
    if (json instanceof JsonPrimitive it) {
      return it.isBoolean() ? it.getAsBoolean() : it.getAsString();
    }
    return json.getAsJsonArray().asList().stream().map(VectorsTest::untag).toList();
  }

  private static String describe(Fact fact) {
    long epoch = fact.getEpoch();
    return switch (fact) {
      case Fact.Decision it -> {
        Choice value = it.getValue();
        String shown =
            value.hasData()
                ? "0x" + Ids.hex(value.getData())
                : Long.toUnsignedString(value.getNumber());
        String nonce = Long.toUnsignedString(it.getReservation().getNonce());
        yield "decided %d %s %s %s %s"
            .formatted(epoch, it.getTxId(), shown, nonce, String.join(",", it.getVoters()));
      }
      case Fact.Abort it ->
          "aborted %d %s %s"
              .formatted(epoch, it.getTxId(), String.join(",", it.getReasons().keySet()));
      case Fact.Misbehaviour it ->
          "lied %d %s %s %d"
              .formatted(epoch, it.getTxId(), it.getNodeId(), it.getViolation().getNumber());
      case Fact.Accusation it ->
          "accused %d %s %s".formatted(epoch, it.getNodeId(), String.join(",", it.getAccusers()));
    };
  }

  private static List<JsonObject> read(String name) throws IOException {
    List<JsonObject> cases = new ArrayList<>();
    for (String directory :
        Arrays.asList("../../proto/vectors", System.getenv("QUORATE_VECTORS"))) {
      if (directory != null) {
        JsonParser.parseString(Files.readString(Path.of(directory, name)))
            .getAsJsonArray()
            .forEach(it -> cases.add(it.getAsJsonObject()));
      }
    }
    assertFalse(cases.isEmpty());
    return cases;
  }

  private static String text(JsonObject json, String name) {
    return json.get(name).getAsString();
  }
}
