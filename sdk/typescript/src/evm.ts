/**
 * Builds the values for payments and calls on Ethereum, byte for byte as the command line does.
 * Every address needs its EIP-55 checksum. A mistake throws an {@link InputError}.
 */

import { create, toBinary } from "@bufbuild/protobuf";
import { numberToVarBytesBE } from "@noble/curves/utils.js";
import { keccak_256 } from "@noble/hashes/sha3.js";
import { bytesToHex, concatBytes, hexToBytes, isBytes, utf8ToBytes } from "@noble/hashes/utils.js";
import * as AbiParameters from "ox/AbiParameters";
import { checksum } from "ox/Address";
import { InputError } from "./errors.js";
import { EvmCallSchema } from "./gen/quorate/v1/rules_pb.js";
import { isRules, isTxId } from "./names.js";

export interface Call {
  /** The address of the payee or the contract. */
  to: string;
  wei?: bigint;
  /** The call data from {@link encodeFunction}. */
  data?: Uint8Array;
  /**
   * Repeats a failed payment safely. It is the transaction id of the first attempt, and the chain
   * executes at most one of the two.
   */
  again?: string;
}

/** Give a number as a bigint, an address as a string, and an array or a tuple as an array. */
export type Argument = bigint | boolean | string | Uint8Array | readonly Argument[];

/** Returns the value that pays ether. */
export function payment(to: string, wei: bigint, options?: Pick<Call, "again">): Uint8Array {
  return call({ ...options, to, wei });
}

/** Returns the value that transfers an ERC-20 token, counted in its smallest unit. */
export function tokenPayment(
  token: string,
  to: string,
  units: bigint,
  options?: Pick<Call, "again">,
): Uint8Array {
  const data = encodeFunction("transfer(address,uint256)", to, units);
  return call({ ...options, to: token, data });
}

/** Returns the value that calls a contract. */
export function call({ to, wei = 0n, data, again }: Call): Uint8Array {
  const payee = hexToBytes(address(to).slice(2));
  if (!payee.some(Boolean)) throw new InputError("the zero address cannot be paid or called");
  if (typeof wei !== "bigint" || BigInt.asUintN(128, wei) !== wei) {
    throw new InputError(`the amount must be a bigint from 0n to 2^128 - 1 wei, not ${wei}`);
  }
  if (data !== undefined && !isBytes(data)) throw new InputError("data must be a Uint8Array");
  if (again && (!isTxId(again) || isRules(again))) {
    throw new InputError(`"${again}" is not the id of a payment`);
  }
  const amount = wei ? numberToVarBytesBE(wei) : undefined;
  const value = toBinary(EvmCallSchema, create(EvmCallSchema, { to: payee, amount, data, again }));
  if (value.length > 1024) {
    throw new InputError(`the call has ${value.length} bytes, but a value can have only 1,024`);
  }
  return value;
}

/** Converts an amount such as `0.1ether` or `25 gwei` to wei. It never rounds. */
export function parseAmount(text: string): bigint {
  const [, whole, part = "", unit = ""] =
    /^(\d+)(?:\.(\d+))?\s*(ether|eth|gwei|wei)$/.exec(text.trim().toLowerCase()) ?? [];
  const decimals = { ether: 18, eth: 18, gwei: 9, wei: 0 }[unit];
  if (decimals === undefined) {
    throw new InputError(`the amount "${text}" is not a number with a unit, such as 0.1ether`);
  }
  if (/[1-9]/.test(part.slice(decimals))) {
    throw new InputError(`the amount "${text}" contains a fraction of a wei`);
  }
  return BigInt(whole + part.slice(0, decimals).padEnd(decimals, "0"));
}

/** ABI-encodes call data. The signature must be canonical, as `transfer(address,uint256)` is. */
export function encodeFunction(signature: string, ...args: Argument[]): Uint8Array {
  const list = /^[A-Za-z_$][\w$]*\((\S*)\)$/.exec(signature)?.[1];
  try {
    const types = list ? (AbiParameters.from(list) as Types) : undefined;
    if (list !== (types ? String(AbiParameters.format(types)).replaceAll(" ", "") : "")) {
      throw new Error("write it with full types only, as in transfer(address,uint256)");
    }
    const encoded = AbiParameters.encode(types ?? [], convertAll(types ?? [], args) as never);
    return concatBytes(
      keccak_256(utf8ToBytes(signature)).slice(0, 4),
      hexToBytes(encoded.slice(2)),
    );
  } catch (cause) {
    throw new InputError(`cannot encode ${signature}: ${(cause as Error).message}`, { cause });
  }
}

type Type = { type: string; components?: readonly Type[] };
type Types = readonly [Type, ...Type[]];

function convertAll(types: readonly Type[], args: readonly unknown[]): unknown[] {
  if (types.length !== args.length)
    throw new Error(`expected ${types.length} values, not ${args.length}`);
  return types.map((type, i) => convert(type, args[i]));
}

/** Allows no implicit conversion, because a rounded number would silently change the bytes. */
function convert({ type, components }: Type, arg: unknown): unknown {
  const item = /^(.*)\[\d*\]$/.exec(type)?.[1];
  if (Array.isArray(arg)) {
    if (item) return arg.map((it) => convert({ type: item, components }, it));
    if (components) return convertAll(components, arg);
  }
  if (isBytes(arg) && /^bytes\d*$/.test(type)) return `0x${bytesToHex(arg)}`;
  if (typeof arg === "bigint" && /^u?int\d+$/.test(type)) return arg;
  if (typeof arg === "boolean" && type === "bool") return arg;
  if (typeof arg === "string" && type === "string") return arg;
  if (typeof arg === "string" && type === "address") return address(arg);
  throw new Error(`the ${typeof arg} ${String(arg)} is not a valid ${type}`);
}

function address(text: string): string {
  if (/^0x[0-9a-fA-F]{40}$/.test(text) && checksum(text) === text) return text;
  throw new InputError(`"${text}" is not an address with a valid checksum: copy it again`);
}
