// Decodes a transaction of any version, and refuses what Agave refuses before it runs one.
import { createHash } from "node:crypto";
import * as kit from "@solana/kit";
import { invalidParams } from "./errors.mjs";

export const SYSTEM = "11111111111111111111111111111111";
const COMPUTE_BUDGET = "ComputeBudget111111111111111111111111111111";
const ADVANCE_NONCE = Buffer.from([4, 0, 0, 0]);
const SIGNATURE_FEE = 5000n;
const MILLION = 1_000_000n;

const base58Decoder = kit.getBase58Decoder();
const base58Encoder = kit.getBase58Encoder();
const transactionDecoder = kit.getTransactionDecoder();
const messageDecoder = kit.getCompiledTransactionMessageDecoder();

/** @param {kit.ReadonlyUint8Array} bytes */
export const toBase58 = (bytes) => base58Decoder.decode(bytes);
/** @param {string} text */
export const fromBase58 = (text) => new Uint8Array(base58Encoder.encode(text));

/** @typedef {{programIdIndex: number, accounts: number[], data: Buffer}} Instruction */
/** @typedef {ReturnType<typeof parse>} Transaction */
/** @typedef {ReturnType<typeof messageDecoder.decode>} Message */

/** @param {Message} message @returns {Instruction[]} */
function instructionsOf(message) {
  if (message.version !== 1) {
    return message.instructions.map((it) => ({
      programIdIndex: it.programAddressIndex,
      accounts: it.accountIndices ?? [],
      data: Buffer.from(it.data ?? []),
    }));
  }
  return message.instructionPayloads.map((it, at) => ({
    programIdIndex: message.instructionHeaders[at].programAccountIndex,
    accounts: it.instructionAccountIndices,
    data: Buffer.from(it.instructionData),
  }));
}

/**
 * Returns the total priority fee in lamports, and its price in lamports for a million compute units.
 * @param {Message} message @param {Instruction[]} instructions
 */
function priorityOf(message, instructions) {
  if (message.version === 1) {
    const values = message.configValues.map((it) => BigInt(it.value));
    const fee = (message.configMask & 3 ? values.shift() : 0n) ?? 0n;
    const units = message.configMask & 4 ? values[0] : 0n;
    return { fee, price: units ? (fee * MILLION) / units : 0n };
  }
  const budget = instructions.filter((it) => message.staticAccounts[it.programIdIndex] === COMPUTE_BUDGET);
  /** @param {number} tag @param {number} bytes */
  const setting = (tag, bytes) => budget.find(({ data }) => data[0] === tag && data.length > bytes)?.data;
  // Agave's default is lower for built-in programs. Only the reported fee depends on this estimate.
  const units = setting(2, 4)?.readUInt32LE(1) ?? 200_000 * (instructions.length - budget.length);
  const price = setting(3, 8)?.readBigUInt64LE(1) ?? 0n;
  return { fee: (price * BigInt(Math.min(units, 1_400_000)) + MILLION - 1n) / MILLION, price };
}

/** @param {Message} message @param {Instruction[]} instructions */
function isSane(message, instructions) {
  const { numSignerAccounts: signers, numReadonlySignerAccounts, numReadonlyNonSignerAccounts } = message.header;
  const keys = message.staticAccounts.length;
  if (numReadonlySignerAccounts >= signers || signers + numReadonlyNonSignerAccounts > keys) return false;
  if (instructions.length > 64) return false;
  if (instructions.some((it) => !it.programIdIndex || Math.max(it.programIdIndex, ...it.accounts) >= keys)) return false;
  if (message.version !== 1) return true;
  const isConfigured = message.configMask >>> 5 === 0 && [0, 3].includes(message.configMask & 3);
  return isConfigured && signers <= 12 && keys <= 64 && new Set(message.staticAccounts).size === keys;
}

/** @param {Buffer} bytes */
function split(bytes) {
  try {
    const { messageBytes, signatures } = transactionDecoder.decode(bytes);
    const [message, end] = messageDecoder.read(messageBytes, 0);
    if (end !== messageBytes.length) throw new Error("trailing bytes");
    return { message, messageBytes, signatures };
  } catch (error) {
    throw invalidParams(`failed to deserialize solana_transaction::versioned::VersionedTransaction: ${error}`);
  }
}

/** @param {Buffer} bytes */
export function parse(bytes) {
  const { message, messageBytes, signatures } = split(bytes);
  if (message.version === 0 && message.addressTableLookups?.length) {
    throw invalidParams("invalid transaction: this test chain does not support address lookup tables");
  }
  const { header, staticAccounts: keys } = message;
  const instructions = instructionsOf(message);
  if (!isSane(message, instructions)) {
    throw invalidParams("invalid transaction: Transaction failed to sanitize accounts offsets correctly");
  }
  const signers = header.numSignerAccounts;
  const priority = priorityOf(message, instructions);
  const first = instructions.at(0);
  const isDurable = first && keys[first.programIdIndex] === SYSTEM && ADVANCE_NONCE.equals(first.data.subarray(0, 4));
  return {
    bytes,
    version: message.version,
    header,
    instructions,
    /** @type {string[]} */
    keys,
    /** @type {string[]} */
    written: [
      ...keys.slice(0, signers - header.numReadonlySignerAccounts),
      ...keys.slice(signers, keys.length - header.numReadonlyNonSignerAccounts),
    ],
    signatures: Object.values(signatures).map((it) => toBase58(it ?? new Uint8Array(64))),
    /** Agave recognises a duplicate by its message, and not by its signature. */
    hash: createHash("sha256").update(Buffer.from(messageBytes)).digest("base64"),
    blockhash: message.lifetimeToken,
    nonceAccount: isDurable ? keys[first.accounts[0]] : undefined,
    fee: SIGNATURE_FEE * BigInt(signers) + priority.fee,
    price: priority.price,
  };
}

/**
 * Decodes the parameter of `sendTransaction` and `simulateTransaction`.
 * @param {unknown} text @param {string} [encoding]
 */
export function decode(text, encoding = "base58") {
  if (typeof text !== "string") throw invalidParams("Invalid params: expected a string.");
  if (encoding !== "base58" && encoding !== "base64") {
    throw invalidParams(`unsupported encoding: ${encoding}. Supported encodings: base58, base64`);
  }
  const isLarge = encoding === "base64" && Buffer.from(text.slice(0, 4), "base64")[0] >= 0x81;
  const [encoded, raw] = isLarge ? [5464, 4096] : [encoding === "base64" ? 1644 : 1683, 1232];
  const type = "solana_transaction::versioned::VersionedTransaction";
  if (text.length > encoded) {
    throw invalidParams(`${encoding} encoded ${type} too large: ${text.length} bytes (max: encoded/raw ${encoded}/${raw})`);
  }
  const isValid = encoding === "base64" ? Buffer.from(text, "base64").toString("base64") === text : isBase58(text);
  if (!isValid) throw invalidParams(`invalid ${encoding} encoding`);
  const bytes = encoding === "base64" ? Buffer.from(text, "base64") : Buffer.from(fromBase58(text));
  if (bytes.length > raw) throw invalidParams(`decoded ${type} too large: ${bytes.length} bytes (max: ${raw} bytes)`);
  return parse(bytes);
}

/** @param {string} text */
export const isBase58 = (text) => /^[1-9A-HJ-NP-Za-km-z]*$/.test(text);
