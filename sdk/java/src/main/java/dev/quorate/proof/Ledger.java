package dev.quorate.proof;

import static dev.quorate.proof.Checks.require;
import static dev.quorate.proof.Checks.within;

import com.google.protobuf.ByteString;
import dev.quorate.v1.ChainKind;
import dev.quorate.v1.ChainTarget;
import dev.quorate.v1.Choice;
import dev.quorate.v1.LedgerAsset;
import dev.quorate.v1.PayloadEncoding;
import dev.quorate.v1.Reservation;
import java.util.HashSet;
import java.util.Set;
import org.jspecify.annotations.Nullable;

/** The development ledger, and clusters without a chain. */
final class Ledger extends Settlement {
  private final Rules rules;

  Ledger(Rules rules, @Nullable Rules previous) {
    this.rules = rules;
    ChainTarget chain = rules.chain;
    boolean isSent = chain.getKind() == ChainKind.CHAIN_KIND_LEDGER;
    within("confirmations", chain.getConfirmations(), isSent ? 1 : 0, isSent ? 1000 : 0);
    require(
        chain.getEncoding() == PayloadEncoding.PAYLOAD_ENCODING_QUORATE_V1,
        "the encoding is not valid");
    require(
        chain.getCallGas() == 0 && chain.getFunction().isEmpty(),
        "the chain has settings of Ethereum");
    within("the length of chain_id", chain.getChainIdBytes().size(), 1, 64);
    within("the length of account", chain.getAccountBytes().size(), 1, 128);
    within("the length of destination", chain.getDestinationBytes().size(), 0, 128);
    checkAssets(chain);
  }

  /** The ledger records any value. */
  @Override
  void checkValue(Choice value) {}

  @Override
  ByteString payload(String txId, Choice value) {
    return rules.encodePayload(txId, rules.chain.getDestination(), value);
  }

  @Override
  boolean allowsChange(ByteString digest, @Nullable Reservation reservation) {
    return reservation == null;
  }

  @Override
  ByteString handover() {
    return ByteString.EMPTY;
  }

  private static void checkAssets(ChainTarget chain) {
    within("the number of assets", chain.getLedgerAssetsCount(), 0, 16);
    Set<String> symbols = new HashSet<>();
    for (LedgerAsset asset : chain.getLedgerAssetsList()) {
      require(symbols.add(asset.getSymbol()), "an asset is named twice");
      require(asset.getSymbol().matches("[A-Z]{1,8}"), "an asset's symbol is not valid");
      require(asset.getBalance().matches("0|[1-9][0-9]{0,35}"), "a balance is not valid");
      within("decimals", asset.getDecimals(), 0, 18);
    }
  }
}
