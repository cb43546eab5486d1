// The methods with which tests control the chain. On LiteSVM, the methods for tokens add slots until
// their result is final. A restart resets the prices, the hold and the counts of requests.
import { invalidParams } from "./errors.mjs";
import { addressOf, integerOf } from "./params.mjs";

/**
 * @param {import("./chain.mjs").Chain | import("./validator.mjs").Validator} chain
 * @param {import("./faucet.mjs").Faucet} faucet
 * @param {Record<string, number>} requests
 * @returns {import("./methods.mjs").Methods}
 */
export function controlsOf(chain, faucet, requests) {
  return {
    /** Returns the address of a new mint. Any extension selects Token-2022. */
    test_createMint: (options) => faucet.createMint(options ?? {}),

    /** These three create the owner's associated token account if necessary, and return its address. */
    test_mintTo: (mint, owner, amount) => faucet.mintTo(addressOf(mint), addressOf(owner), integerOf(amount)),
    test_freeze: (mint, owner) => faucet.setFrozen(addressOf(mint), addressOf(owner), true),
    test_thaw: (mint, owner) => faucet.setFrozen(addressOf(mint), addressOf(owner), false),

    /** Fails until the results of those methods are final. A validator can need longer than a client waits for an answer. */
    test_checkFinal: () => ("checkFinal" in chain ? chain.checkFinal() : null),

    /** Drops transactions that offer less than this price, in lamports for a million compute units. */
    test_setLeastPrice(price) {
      chain.leastPrice = integerOf(price);
    },

    /** Makes estimates report this price. As on a real network, it says nothing about what lands. */
    test_setReportedPrice(price) {
      chain.reportedPrice = integerOf(price);
    },

    /** Drops all transactions while the parameter is true. */
    test_hold(isHeld) {
      chain.isHeld = Boolean(isHeld);
    },

    /** Adds slots at once, and returns the newest slot. */
    test_advance(slots) {
      if (!("advance" in chain)) throw invalidParams("a validator makes its own slots");
      const count = Number(integerOf(slots, 1n << 32n));
      if (count) chain.advance(count);
      return chain.slot;
    },

    /** Returns how often Solana's own methods were called. */
    test_requests: () => ({ total: Object.values(requests).reduce((sum, it) => sum + it, 0), methods: requests }),
  };
}
