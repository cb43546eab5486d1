package dev.quorate.proof;

import static dev.quorate.proof.Checks.require;

import com.google.protobuf.ByteString;
import dev.quorate.v1.ChainKind;
import dev.quorate.v1.ChainTarget;
import java.util.Arrays;
import java.util.List;
import java.util.function.BiFunction;
import org.jspecify.annotations.Nullable;

/** The kinds of chain that this verifier knows. */
enum Chain {
  NONE(ChainKind.CHAIN_KIND_NONE, null, Ledger::new),
  LEDGER(ChainKind.CHAIN_KIND_LEDGER, null, Ledger::new),
  ETHEREUM(ChainKind.CHAIN_KIND_ETHEREUM, Signatures::approvingKey, Safe::new, "adopted"),
  BITCOIN(
      ChainKind.CHAIN_KIND_BITCOIN, Signatures::approvingKey, Bitcoin::new, "start", "first_block"),
  COSMOS(
      ChainKind.CHAIN_KIND_COSMOS,
      Signatures::approvingKey,
      Cosmos::new,
      "start",
      "handover_assets",
      "cosmos"),
  SOLANA(
      ChainKind.CHAIN_KIND_SOLANA, Signatures::ed25519Key, Solana::new, "start", "handover_assets");

  /** The curve of the members' chain keys. */
  interface Curve {
    /** Returns the key of the address if it has signed. */
    @Nullable ByteString signer(ByteString address, byte[] message, ByteString signature);
  }

  private final ChainKind kind;
  private final List<String> ownFields;

  /** This is null on a chain without chain keys. */
  final @Nullable Curve curve;

  /**
   * Validates the chain target of rules whose members are verified, and how it differs from the
   * previous one. The previous rules are of the same kind, or null for a genesis.
   */
  final BiFunction<Rules, @Nullable Rules, Settlement> reader;

  Chain(
      ChainKind kind,
      @Nullable Curve curve,
      BiFunction<Rules, @Nullable Rules, Settlement> reader,
      String... ownFields) {
    this.kind = kind;
    this.curve = curve;
    this.reader = reader;
    this.ownFields = Arrays.asList(ownFields);
  }

  private void checkField(String name, boolean isSet) {
    require(!isSet || ownFields.contains(name), "this chain does not use " + name);
  }

  static Chain of(ChainTarget target) {
    for (Chain it : values()) {
      if (it.kind == target.getKind()) {
        require(it == LEDGER || target.getLedgerAssetsCount() == 0, "only the ledger has assets");
        it.checkField("start", !target.getStart().isEmpty());
        it.checkField("first_block", target.getFirstBlock() != 0);
        it.checkField("handover_assets", target.getHandoverAssetsCount() > 0);
        it.checkField("cosmos", target.hasCosmos());
        it.checkField("adopted", target.getAdopted());
        return it;
      }
    }
    throw new Checks.Invalid("the kind of chain is unknown");
  }
}
