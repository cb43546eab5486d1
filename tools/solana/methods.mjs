// Imitates the JSON-RPC methods of Agave 4.2.2. The shapes, limits and errors follow its crate
// `solana-rpc`. Inner instructions and the encoding `jsonParsed` are left out, and of a transaction's
// token balances it has only the earlier amounts.
import { BLOCKHASH_BLOCKS, unitsOf } from "./chain.mjs";
import { RpcError, describe, invalidParams } from "./errors.mjs";
import { TOKEN_PROGRAMS } from "./faucet.mjs";
import { addressOf, integerOf, listOf, signatureOf } from "./params.mjs";
import { decode, parse, toBase58 } from "./transaction.mjs";

/**
 * @typedef {Record<string, any>} Config
 * @typedef {Record<string, (...params: any[]) => unknown>} Methods
 */

const VERSION = "4.2.2";

/** @param {number} slot @param {unknown} value */
const withContext = (slot, value) => ({ context: { apiVersion: VERSION, slot }, value });

/** @param {import("./chain.mjs").Landed} landed */
const resultOf = ({ err }) => ({ err, status: err ? { Err: err } : { Ok: null } });

/** @param {import("./runtime.mjs").Outcome} outcome @param {unknown} replacementBlockhash */
function simulated({ err, logs, units }, replacementBlockhash = null) {
  return { err, logs, accounts: null, unitsConsumed: units, returnData: null, innerInstructions: null, replacementBlockhash };
}

/** @param {import("./runtime.mjs").Account | null} account @param {string} encoding @param {Config} [slice] */
function encodeAccount(account, encoding, slice) {
  if (!["base64", "base58", "binary"].includes(encoding)) throw invalidParams(`this test chain has no encoding ${encoding}`);
  if (!account) return null;
  const all = Buffer.from(account.data, "base64");
  const bytes = slice ? all.subarray(slice.offset, slice.offset + slice.length) : all;
  if (encoding !== "base64" && bytes.length > 128) {
    throw new RpcError(-32600, "Encoded binary (base 58) data should be less than 128 bytes, please use Base64 encoding.");
  }
  const text = encoding === "base64" ? bytes.toString("base64") : toBase58(bytes);
  const data = encoding === "binary" ? text : [text, encoding];
  return { ...account, lamports: BigInt(account.lamports), data, rentEpoch: 2n ** 64n - 1n, space: all.length };
}

/** @param {import("./transaction.mjs").Transaction} transaction @param {string} encoding */
function encodeTransaction({ bytes, signatures, header, keys, blockhash, instructions }, encoding) {
  if (encoding === "base64") return [bytes.toString("base64"), encoding];
  if (encoding !== "json") throw invalidParams(`this test chain has no encoding ${encoding}`);
  const message = {
    header: {
      numRequiredSignatures: header.numSignerAccounts,
      numReadonlySignedAccounts: header.numReadonlySignerAccounts,
      numReadonlyUnsignedAccounts: header.numReadonlyNonSignerAccounts,
    },
    accountKeys: keys,
    recentBlockhash: blockhash,
    instructions: instructions.map((it) => ({ ...it, data: toBase58(it.data), stackHeight: 1 })),
  };
  return { signatures, message };
}

/** @param {import("./chain.mjs").Chain} chain @param {import("./faucet.mjs").Faucet} faucet @returns {Methods} */
export function methodsOf(chain, faucet) {
  /** Returns the slot that a call reads. @param {Config} [config] */
  function slotOf(config) {
    const commitment = config?.commitment ?? "finalized";
    if (!["processed", "confirmed", "finalized"].includes(commitment)) {
      throw invalidParams(`Invalid params: unknown variant \`${commitment}\`.`);
    }
    const slot = commitment === "finalized" ? chain.finalSlot : chain.slot;
    if (slot < (config?.minContextSlot ?? 0)) {
      throw new RpcError(-32016, "Minimum context slot has not been reached", { contextSlot: slot });
    }
    return slot;
  }

  /** @param {Config} [config] */
  function historySlotOf(config) {
    if (config?.commitment === "processed") throw invalidParams("Method does not support commitment below `confirmed`");
    return slotOf(config);
  }

  /** @param {Config | undefined} config @param {(slot: number) => unknown} read */
  function at(config, read) {
    const slot = slotOf(config);
    return withContext(slot, read(slot));
  }

  /** @param {number} slot */
  const lifetime = (slot) => ({ blockhash: chain.blockhash(slot), lastValidBlockHeight: slot + BLOCKHASH_BLOCKS });
  /** @param {number} slot */
  const statusOf = (slot) => (slot <= chain.finalSlot ? "finalized" : "confirmed");

  return {
    getGenesisHash: () => chain.genesis,
    getHealth: () => "ok",
    getVersion: () => ({ "solana-core": VERSION, "feature-set": 0 }),
    getSlot: slotOf,
    getBlockHeight: slotOf,
    getLatestBlockhash: (config) => at(config, lifetime),
    isBlockhashValid: (blockhash, config) => at(config, (slot) => chain.isRecent(addressOf(blockhash), slot)),
    getMinimumBalanceForRentExemption: (bytes) => chain.runtime.rent(Number(integerOf(bytes, 10n << 20n))),
    getBalance: (address, config) => at(config, (slot) => BigInt(chain.account(addressOf(address), slot)?.lamports ?? 0)),
    requestAirdrop: (address, lamports) => faucet.airdrop(addressOf(address), integerOf(lamports)),

    getAccountInfo(address, config) {
      const encoding = config?.encoding ?? "binary";
      return at(config, (slot) => encodeAccount(chain.account(addressOf(address), slot), encoding, config?.dataSlice));
    },

    getMultipleAccounts(list, config) {
      const [addresses, encoding] = [listOf(list, 100).map(addressOf), config?.encoding ?? "base64"];
      return at(config, (slot) => addresses.map((it) => encodeAccount(chain.account(it, slot), encoding, config?.dataSlice)));
    },

    getTokenAccountBalance: (address, config) =>
      at(config, (slot) => {
        const account = chain.account(addressOf(address), slot);
        if (!account) throw invalidParams("Invalid param: could not find account");
        const data = Buffer.from(account.data, "base64");
        const mint = unitsOf(account) && chain.account(toBase58(data.subarray(0, 32)), slot);
        if (!mint) throw invalidParams("Invalid param: not a Token account");
        const [amount, decimals] = [`${data.readBigUInt64LE(64)}`, Buffer.from(mint.data, "base64")[44]];
        const digits = amount.padStart(decimals + 1, "0");
        const point = digits.length - decimals;
        const uiAmountString = `${digits.slice(0, point)}.${digits.slice(point)}`.replace(/\.?0*$/, "");
        return { amount, decimals, uiAmount: Number(uiAmountString), uiAmountString };
      }),

    getTokenAccountsByOwner(address, filter, config) {
      if (filter?.mint) throw invalidParams("this test chain filters only by programId");
      const [owner, program] = [addressOf(address), addressOf(filter?.programId)];
      if (!TOKEN_PROGRAMS.includes(program)) throw invalidParams("Invalid param: unrecognized Token program id");
      return at(config, (slot) =>
        [...chain.byAddress.keys()].flatMap((pubkey) => {
          const it = chain.account(pubkey, slot);
          if (it?.owner !== program || !unitsOf(it) || toBase58(Buffer.from(it.data, "base64").subarray(32, 64)) !== owner) return [];
          return [{ pubkey, account: encodeAccount(it, config?.encoding ?? "binary", config?.dataSlice) }];
        }),
      );
    },

    getRecentPrioritizationFees(list) {
      listOf(list ?? [], 128).forEach(addressOf);
      const length = Math.min(150, chain.slot);
      return Array.from({ length }, (_, age) => ({ slot: chain.slot - age, prioritizationFee: Number(chain.reportedPrice) }));
    },

    getBlock(number, config) {
      const slot = Number(integerOf(number));
      if (config?.transactionDetails !== "none") throw invalidParams("this test chain shows blocks only without their transactions");
      if (slot > historySlotOf(config)) throw new RpcError(-32004, `Block not available for slot ${slot}`);
      const parentSlot = Math.max(0, slot - 1);
      const [blockhash, previousBlockhash] = [slot, parentSlot].map((it) => chain.blockhash(it));
      const rewards = config.rewards === false ? undefined : [];
      return { blockhash, previousBlockhash, parentSlot, rewards, blockTime: chain.time(slot), blockHeight: slot };
    },

    getBlockTime(number) {
      const slot = Number(integerOf(number));
      if (slot > chain.slot) throw new RpcError(-32004, `Block not available for slot ${slot}`);
      return chain.time(slot);
    },

    simulateTransaction(text, config) {
      const transaction = decode(text, config?.encoding);
      const [verifies, replacesBlockhash] = [Boolean(config?.sigVerify), Boolean(config?.replaceRecentBlockhash)];
      if (verifies && replacesBlockhash) throw invalidParams("sigVerify may not be used with replaceRecentBlockhash");
      return at(config, (slot) => {
        const outcome = chain.simulate(transaction, slot, { verifies, replacesBlockhash });
        return simulated(outcome, replacesBlockhash ? lifetime(slot) : null);
      });
    },

    // A dropped transaction is never sent again, as with `maxRetries: 0`.
    sendTransaction(text, config) {
      const transaction = decode(text, config?.encoding);
      const commitment = config?.skipPreflight ? "processed" : config?.preflightCommitment;
      const slot = slotOf({ commitment, minContextSlot: config?.minContextSlot });
      const outcome = config?.skipPreflight ? null : chain.simulate(transaction, slot, { verifies: true });
      if (outcome?.err) throw new RpcError(-32002, `Transaction simulation failed: ${describe(outcome.err)}`, simulated(outcome));
      chain.send(transaction);
      return transaction.signatures[0];
    },

    getSignatureStatuses(list, config) {
      const statuses = listOf(list, 256).map((signature) => {
        const it = chain.bySignature.get(signatureOf(signature));
        // Agave's status cache holds 300 final slots.
        if (!it || (!config?.searchTransactionHistory && it.slot + 300 < chain.finalSlot)) return null;
        const confirmations = it.slot <= chain.finalSlot ? null : chain.slot - it.slot;
        return { slot: it.slot, confirmations, ...resultOf(it), confirmationStatus: statusOf(it.slot) };
      });
      return withContext(chain.slot, statuses);
    },

    getSignaturesForAddress(address, config) {
      const [newest, limit] = [historySlotOf(config), config?.limit ?? 1000];
      if (!(limit >= 1 && limit <= 1000)) throw invalidParams("Invalid limit; max 1000");
      const all = (chain.byAddress.get(addressOf(address)) ?? []).filter((it) => it.slot <= newest).toReversed();
      /** @param {string} signature */
      function place(signature) {
        const index = all.findIndex((it) => it.signature === signature);
        if (index < 0) throw new RpcError(-32020, `Transaction ${signature} not found`);
        return index;
      }
      const some = all.slice(config?.before ? place(config.before) + 1 : 0, config?.until ? place(config.until) : undefined);
      return some.slice(0, limit).map(({ signature, slot, err }) => {
        return { signature, slot, err, memo: null, blockTime: chain.time(slot), confirmationStatus: statusOf(slot) };
      });
    },

    getTransaction(signature, options) {
      const config = typeof options === "string" ? { encoding: options } : options;
      const [newest, landed] = [historySlotOf(config), chain.bySignature.get(signatureOf(signature))];
      if (!landed || landed.slot > newest) return null;
      const transaction = parse(Buffer.from(landed.bytes, "base64"));
      const [{ version, fee }, supported] = [transaction, config?.maxSupportedTransactionVersion ?? -1];
      if (version !== "legacy" && version > supported) {
        const advice = `Please try the request again with the following configuration parameter: "maxSupportedTransactionVersion": ${version}`;
        throw new RpcError(-32015, `Transaction version (${version}) is not supported by the requesting client. ${advice}`);
      }
      const [preBalances, postBalances] = landed.balances.map((it) => it.map(BigInt));
      const [preTokenBalances, postTokenBalances] = [landed.tokens, landed.tokensAfter].map((all) =>
        all?.flatMap((amount, accountIndex) => (amount ? [{ accountIndex, uiTokenAmount: { amount } }] : [])),
      );
      const logMessages = landed.err ? landed.logs : null;
      return {
        slot: landed.slot,
        blockTime: chain.time(landed.slot),
        transaction: encodeTransaction(transaction, config?.encoding ?? "json"),
        meta: { ...resultOf(landed), fee, preBalances, postBalances, preTokenBalances, postTokenBalances, logMessages, computeUnitsConsumed: landed.units },
        version: supported < 0 ? undefined : version,
      };
    },
  };
}
