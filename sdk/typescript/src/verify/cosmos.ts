import { sha256 } from "@noble/hashes/sha2.js";
import { bech32 } from "@scure/base";
import * as wire from "../gen/quorate/v1/rules_pb.js";
import type { Value } from "../messages.js";
import { check, decode, within } from "./checks.js";
import { Multisig } from "./multisig.js";
import type { Epoch } from "./settlement.js";

const DENOM = /^[A-Za-z][\w/:.-]{2,127}$/;
// In Amino's encoding of a multisig key, these bytes come before t and before each member's key.
const BEFORE_THRESHOLD = [0x22, 0xc1, 0xf7, 0xe2, 0x08];
const BEFORE_KEY = [0x12, 0x26, 0xeb, 0x5a, 0xe9, 0x87, 0x21];

/** Derives the multisig account on a Cosmos SDK chain, and checks the payments from it. */
export class Cosmos extends Multisig {
  static readonly curve = "secp256k1";
  static readonly ownFields = ["start", "handover_assets", "cosmos"];

  protected derive({ chain, chainKeys, document: { threshold } }: Epoch): string {
    const { cosmos: network, handoverAssets: assets } = chain;
    within("the number of members", chainKeys.length, 1, 7);
    check(2 * threshold > chainKeys.length, "the threshold must be more than half of the members");
    check(chain.encoding === wire.PayloadEncoding.COSMOS_PAYMENT, "the encoding is not valid");
    check(/^[\w.-]{1,50}$/.test(chain.chainId), "chain_id is not valid");
    check(network, "the network is missing");
    check(/^[a-z0-9:@_-]{1,20}$/.test(network.prefix), "the prefix is not valid");
    check(/^[A-Za-z]{1,12}$/.test(network.symbol), "the symbol is not valid");
    within("decimals", network.decimals, 0, 18);
    within("the number of assets", assets.length, 0, 32);
    check(
      [network.denom, ...assets].every((it) => DENOM.test(it)),
      "a denomination is not valid",
    );
    check(
      !assets.length || assets.includes(network.denom),
      "a handover must move the native asset",
    );
    const keys = chainKeys.flatMap((it) => [...BEFORE_KEY, ...it]);
    const hash = sha256(Uint8Array.of(...BEFORE_THRESHOLD, threshold, ...keys));
    return bech32.encode(network.prefix, bech32.toWords(hash.subarray(0, 20)));
  }

  checkValue(value: Value): void {
    check(typeof value === "object", "a number cannot be paid");
    const { payee, denom, amount, memo, chainId } = decode(wire.CosmosPaymentSchema, value);
    const network = this.chain.cosmos;
    check(chainId === this.chain.chainId, "the payment is for another network");
    check(network && isAccount(network.prefix, payee), "the payee is not valid");
    const form = denom.startsWith("ibc/") ? /^ibc\/[0-9A-F]{64}$/ : DENOM;
    check(denom === network.denom || form.test(denom), "the denomination is not valid");
    check(/^[1-9]\d{0,37}$/.test(amount), "the amount is not valid");
    check(/^([!-~]([ -~]{0,254}[!-~])?)?$/.test(memo), "the memo is not valid");
  }
}

/** Returns whether the text is 20 or 32 bytes in Bech32, in lower case and with this prefix. */
function isAccount(prefix: string, text: string): boolean {
  try {
    const { bytes } = bech32.decodeToBytes(text);
    return [20, 32].includes(bytes.length) && text === bech32.encode(prefix, bech32.toWords(bytes));
  } catch {
    return false;
  }
}
