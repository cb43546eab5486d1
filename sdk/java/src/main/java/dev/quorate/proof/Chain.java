package dev.quorate.proof;

import static dev.quorate.proof.Checks.require;

import dev.quorate.v1.ChainKind;
import dev.quorate.v1.ChainTarget;
import java.util.function.BiFunction;
import org.jspecify.annotations.Nullable;

/** The kinds of chain that this verifier knows. */
enum Chain {
  NONE(ChainKind.CHAIN_KIND_NONE, false, false, Ledger::new),
  LEDGER(ChainKind.CHAIN_KIND_LEDGER, false, false, Ledger::new),
  ETHEREUM(ChainKind.CHAIN_KIND_ETHEREUM, true, false, Safe::new),
  BITCOIN(ChainKind.CHAIN_KIND_BITCOIN, true, true, Bitcoin::new);

  private final ChainKind kind;
  final boolean hasChainKeys;
  private final boolean hasAttempts;

  /**
   * Validates the chain target of rules whose members are verified, and how it differs from the
   * previous one. The previous rules are of the same kind, or null for a genesis.
   */
  final BiFunction<Rules, @Nullable Rules, Settlement> reader;

  Chain(
      ChainKind kind,
      boolean hasChainKeys,
      boolean hasAttempts,
      BiFunction<Rules, @Nullable Rules, Settlement> reader) {
    this.kind = kind;
    this.hasChainKeys = hasChainKeys;
    this.hasAttempts = hasAttempts;
    this.reader = reader;
  }

  static Chain of(ChainTarget target) {
    for (Chain it : values()) {
      if (it.kind == target.getKind()) {
        require(it == LEDGER || target.getLedgerAssetsCount() == 0, "only the ledger has assets");
        require(
            it.hasAttempts || (target.getStart().isEmpty() && target.getFirstBlock() == 0),
            "this chain has no start or first_block");
        return it;
      }
    }
    throw new Checks.Invalid("the kind of chain is unknown");
  }
}
