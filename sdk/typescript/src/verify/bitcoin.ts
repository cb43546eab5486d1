import { sha256 } from "@noble/hashes/sha2.js";
import { bytesToHex, hexToBytes } from "@noble/hashes/utils.js";
import { bech32, bech32m, createBase58check } from "@scure/base";
import { InputError } from "../errors.js";
import * as wire from "../gen/quorate/v1/rules_pb.js";
import type { Value } from "../messages.js";
import { check, decode, Invalid, within } from "./checks.js";
import { Multisig } from "./multisig.js";
import type { Epoch } from "./settlement.js";

const PREFIXES = new Map(
  Object.entries({ bitcoin: "bc", testnet4: "tb", signet: "tb", regtest: "bcrt" }),
);
const DUST = 546;
const MAX_MONEY = 21_000_000 * 100_000_000;
const OP_CHECKMULTISIG = 0xae;

/** What a value pays. `payee` is an address, which is in lower case if it is a SegWit one. */
export interface BitcoinTransfer {
  network: string;
  payee: string;
  satoshis: bigint;
}

/** Reads a value such as that of a decision. Throws an {@link InputError} unless it can be paid. */
export function readBitcoinTransfer(value: Value): BitcoinTransfer {
  try {
    return read(value);
  } catch (error) {
    if (!(error instanceof Invalid)) throw error;
    throw new InputError(`the value is not a payment of bitcoin: ${error.message}`);
  }
}

/** Derives the multisig account on Bitcoin, and checks the payments from it. */
export class Bitcoin extends Multisig {
  static readonly curve = "secp256k1";
  static readonly ownFields = ["start", "first_block"];

  /** Returns the address of wsh(sortedmulti(t, keys)). */
  protected derive({ chain, chainKeys, document }: Epoch): string {
    within("the number of members", chainKeys.length, 1, 20);
    check(chain.encoding === wire.PayloadEncoding.BITCOIN_PAYMENT, "the encoding is not valid");
    const sorted = chainKeys.map(bytesToHex).sort().map(hexToBytes);
    const keys = sorted.flatMap((it) => [it.length, ...it]);
    const script = [...push(document.threshold), ...keys, ...push(sorted.length), OP_CHECKMULTISIG];
    return address(Uint8Array.of(0, 32, ...sha256(Uint8Array.from(script))), chain.chainId);
  }

  protected override follow(old: wire.ChainTarget): boolean {
    const { account, confirmations, start } = this.chain;
    within("confirmations", confirmations, 1, 100);
    const vout = /^[0-9a-f]{64}:(0|[1-9]\d{0,9})$/.exec(start)?.[1];
    check(!start || (vout && Number(vout) < 2 ** 32), "the root is not a valid coin");
    // Without a root there is nothing to hand over, and a new root replaces the handover.
    return account !== old.account && start !== "" && start === old.start;
  }

  checkValue(value: Value): void {
    check(read(value).network === this.chain.chainId, "the payment is for another network");
    check(this.chain.start, "the account has no root coin");
  }
}

function read(value: Value): BitcoinTransfer {
  check(typeof value === "object", "a number cannot be paid");
  const { script, satoshis, network } = decode(wire.BitcoinPaymentSchema, value);
  within("the amount in satoshis", satoshis, DUST, MAX_MONEY);
  return { network, payee: address(script, network), satoshis };
}

/** Only the numbers up to 16 have opcodes of their own. */
function push(number: number): number[] {
  return number <= 16 ? [0x50 + number] : [1, number];
}

function address(script: Uint8Array, network: string): string {
  const prefix = PREFIXES.get(network);
  check(prefix, "the network is unknown");
  const digits = bytesToHex(script);
  const [p2pkh, p2sh] = network === "bitcoin" ? [0x00, 0x05] : [0x6f, 0xc4];
  if (/^76a914.{40}88ac$/.test(digits)) return base58check(p2pkh, script.subarray(3, 23));
  if (/^a914.{40}87$/.test(digits)) return base58check(p2sh, script.subarray(2, 22));
  const isSegwit = /^(0014.{40}|0020.{64}|5120.{64})$/.test(digits);
  check(isSegwit, "the script is not P2PKH, P2SH, P2WPKH, P2WSH or P2TR");
  const [version, coder] = script[0] ? [1, bech32m] : [0, bech32];
  return coder.encode(prefix, [version, ...coder.toWords(script.subarray(2))]);
}

function base58check(version: number, hash: Uint8Array): string {
  return createBase58check(sha256).encode(Uint8Array.of(version, ...hash));
}
