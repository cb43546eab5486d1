/** Validates a batch of calls on Ethereum, and reads and writes the end of its payload. */

import { bytesToNumberBE, concatBytes, equalBytes, numberToBytesBE } from "@noble/curves/utils.js";
import { keccak_256 } from "@noble/hashes/sha3.js";
import type { EvmCall } from "../gen/quorate/v1/rules_pb.js";
import { check, within } from "./checks.js";

/** Every other payload has 0 after its marker, which begins a packed call. */
const TAG = 2;
/** A packed call begins with a zero byte, the address, the wei and the data's length. */
const HEAD = 85;

const isGas = (gas: bigint) => gas >= 100_000n && gas <= 10_000_000n;

/** What the payload of a batch says about its Safe transaction. */
export interface Reserved {
  gas: bigint;
  dataHash: Uint8Array;
}

export function checkBatch({ to, amount, data, callsHash, gas }: EvmCall): void {
  check(callsHash.length === 32, "the hash of a batch must have 32 bytes");
  check(!to.length && !amount.length && !data.length, "a batch has the fields of a single call");
  check(isGas(gas), "the gas of the batch is out of range");
}

/** Requires the calls that the batch names, and that the account may call each payee. */
export function checkCalls(
  batch: EvmCall,
  calls: Uint8Array,
  mayCall: (to: Uint8Array) => boolean,
): void {
  within("the size of the calls", calls.length, 1, 48 * 1024);
  check(
    equalBytes(keccak_256(calls), batch.callsHash),
    "the calls do not have the hash in the value",
  );
  let count = 0;
  for (let start = 0; start < calls.length;) {
    const head = calls.subarray(start, start + HEAD);
    count += 1;
    start += HEAD + Number(bytesToNumberBE(head.subarray(53)));
    check(start <= calls.length, `call ${count} is cut off`);
    check(head[0] === 0, `call ${count} is not a plain call`);
    check(mayCall(head.subarray(1, 21)), `the payee of call ${count} is forbidden`);
    check(!head.subarray(21, 37).some(Boolean), `call ${count} sends 2^128 wei or more`);
  }
  within("the number of calls", count, 1, 256);
}

/** Returns what follows the marker in the payload of a batch. */
export function reserve({ gas, dataHash }: Reserved): Uint8Array {
  return concatBytes(Uint8Array.of(TAG), numberToBytesBE(gas, 8), dataHash);
}

/** Reads what follows a marker, if it has the form that {@link reserve} gives. */
export function reserved(rest: Uint8Array): Reserved | undefined {
  if (rest.length !== 41 || rest[0] !== TAG) return undefined;
  const gas = bytesToNumberBE(rest.subarray(1, 9));
  return isGas(gas) ? { gas, dataHash: rest.subarray(9) } : undefined;
}
