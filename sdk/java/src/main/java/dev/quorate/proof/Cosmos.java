package dev.quorate.proof;

import static dev.quorate.proof.Checks.decode;
import static dev.quorate.proof.Checks.require;
import static dev.quorate.proof.Checks.within;

import com.google.protobuf.ByteString;
import dev.quorate.v1.Choice;
import dev.quorate.v1.CosmosNetwork;
import dev.quorate.v1.CosmosPayment;
import dev.quorate.v1.PayloadEncoding;
import java.util.List;
import org.jspecify.annotations.Nullable;

/** Derives the multisig account on a Cosmos SDK chain, and checks the payments from it. */
final class Cosmos extends Multisig {
  private static final String DENOM = "[A-Za-z][A-Za-z0-9/:._-]{2,127}";

  // In Amino's encoding of a multisig key, these bytes come before t and before each member's key.
  private static final ByteString BEFORE_THRESHOLD = ByteString.fromHex("22c1f7e208");
  private static final ByteString BEFORE_KEY = ByteString.fromHex("1226eb5ae98721");

  Cosmos(Rules rules, @Nullable Rules previous) {
    super(rules, previous, PayloadEncoding.PAYLOAD_ENCODING_COSMOS_PAYMENT, 7);
  }

  @Override
  String derive() {
    int threshold = rules.document.getThreshold();
    require(
        2 * threshold > rules.members.size(),
        "the threshold must be more than half of the members");
    require(chain.getChainId().matches("[A-Za-z0-9._-]{1,50}"), "chain_id is not valid");
    CosmosNetwork network = chain.getCosmos();
    require(network.getPrefix().matches("[a-z0-9:@_-]{1,20}"), "the prefix is not valid");
    require(network.getSymbol().matches("[A-Za-z]{1,12}"), "the symbol is not valid");
    within("decimals", network.getDecimals(), 0, 18);
    List<String> assets = chain.getHandoverAssetsList();
    within("the number of assets", assets.size(), 0, 32);
    require(
        network.getDenom().matches(DENOM) && assets.stream().allMatch(it -> it.matches(DENOM)),
        "a denomination is not valid");
    require(
        assets.isEmpty() || assets.contains(network.getDenom()),
        "a handover must move the native asset");
    ByteString amino = BEFORE_THRESHOLD.concat(octet(threshold));
    for (ByteString key : rules.chainKeys) {
      amino = amino.concat(BEFORE_KEY).concat(key);
    }
    String data = Addresses.bech32Data(sha256(amino).substring(0, 20));
    return Addresses.bech32(network.getPrefix(), data, Addresses.BECH32);
  }

  @Override
  void checkValue(Choice value) {
    CosmosPayment it = decode(CosmosPayment.parser(), value.getData());
    CosmosNetwork network = chain.getCosmos();
    require(it.getChainId().equals(chain.getChainId()), "the payment is for another network");
    require(
        Addresses.isBech32Account(network.getPrefix(), it.getPayee()), "the payee is not valid");
    String denom = it.getDenom();
    String form = denom.startsWith("ibc/") ? "ibc/[0-9A-F]{64}" : DENOM;
    require(
        denom.equals(network.getDenom()) || denom.matches(form), "the denomination is not valid");
    require(it.getAmount().matches("[1-9][0-9]{0,37}"), "the amount is not valid");
    require(it.getMemo().matches("([!-~]([ -~]{0,254}[!-~])?)?"), "the memo is not valid");
  }
}
