import { blake3 } from "@noble/hashes/blake3.js";
import { sha256 } from "@noble/hashes/sha2.js";
import { bytesToHex, concatBytes, utf8ToBytes } from "@noble/hashes/utils.js";
import { base58 } from "@scure/base";
import { InputError } from "../errors.js";
import * as wire from "../gen/quorate/v1/rules_pb.js";
import type { Value } from "../messages.js";
import { check, decode, Invalid, within } from "./checks.js";
import { Multisig } from "./multisig.js";
import type { Epoch } from "./settlement.js";
import { tagged } from "./signatures.js";

const CREATOR = "J7ZE5xFoE8UoP63fQdNeQcr5YoC3xzhvYBS12Q4csHUF";
const TOKEN_PROGRAM = "TokenkegQfeZyiNwAJbNbGKPFXCWuBvf9Ss623VQ5DA";
const WRAPPED_SOL = "So11111111111111111111111111111111111111112";

/** What a value pays. The texts are in Base58. */
export interface SolanaTransfer {
  /** The network's genesis hash. */
  network: string;
  payee: string;
  /** The amount in lamports or in the token's smallest unit. */
  amount: bigint;
  /** The token's mint, which is empty for SOL. */
  mint: string;
}

/** Reads a value such as that of a decision. Throws an {@link InputError} unless it can be paid. */
export function readSolanaTransfer(value: Value): SolanaTransfer {
  try {
    return read(value);
  } catch (error) {
    if (!(error instanceof Invalid)) throw error;
    throw new InputError(`the value is not a payment on Solana: ${error.message}`);
  }
}

/** Derives the multisig account on Solana, and checks the payments from it. */
export class Solana extends Multisig {
  static readonly curve = "ed25519";
  static readonly ownFields = ["start", "handover_assets"];

  protected derive({ chain, chainKeys, document }: Epoch): string {
    const assets = chain.handoverAssets;
    within("the number of members", chainKeys.length, 1, 11);
    check(chain.encoding === wire.PayloadEncoding.SOLANA_PAYMENT, "the encoding is not valid");
    check(isKey(chain.chainId), "chain_id is not a genesis hash");
    within("the number of assets", assets.length, 0, 13);
    check(!assets.length || assets.includes("SOL"), "a handover must move SOL");
    check(
      assets.every((it) => it === "SOL" || (isKey(it) && it !== WRAPPED_SOL)),
      "a mint is not valid",
    );
    const names = utf8ToBytes(`${chain.chainId}\0${document.clusterName}\0${chain.start}\0`);
    const all = concatBytes(names, Uint8Array.of(document.threshold), ...chainKeys);
    const seed = utf8ToBytes(bytesToHex(blake3(tagged("solana.account", all))).slice(0, 32));
    return base58.encode(
      sha256(concatBytes(base58.decode(CREATOR), seed, base58.decode(TOKEN_PROGRAM))),
    );
  }

  checkValue(value: Value): void {
    check(read(value).network === this.chain.chainId, "the payment is for another network");
  }
}

function read(value: Value): SolanaTransfer {
  check(typeof value === "object", "a number cannot be paid");
  const it = decode(wire.SolanaPaymentSchema, value);
  check(isKey(it.chainId), "the network is not a genesis hash");
  check(
    it.payee.length === 32 && [0, 32].includes(it.mint.length),
    "an address must have 32 bytes",
  );
  check(it.amount > 0n, "the amount is zero");
  const mint = base58.encode(it.mint);
  check(mint !== WRAPPED_SOL, "wrapped SOL cannot be paid");
  return { network: it.chainId, payee: base58.encode(it.payee), amount: it.amount, mint };
}

/** Returns whether the text is 32 bytes in Base58. */
function isKey(text: string): boolean {
  return /^[1-9A-HJ-NP-Za-km-z]{32,44}$/.test(text) && base58.decode(text).length === 32;
}
