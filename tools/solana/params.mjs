// Checks the parameters of calls.
import { invalidParams } from "./errors.mjs";
import { fromBase58, isBase58 } from "./transaction.mjs";

/** Decoding Base58 is slow, and nodes send the same addresses in every poll. @type {Set<string>} */
const known = new Set();

/** @param {unknown} text @param {number} bytes */
function base58Of(text, bytes) {
  if (typeof text !== "string") throw invalidParams("Invalid params: expected a string.");
  if (!isBase58(text)) throw invalidParams("Invalid param: Invalid");
  if (text.length > 2 * bytes || fromBase58(text).length !== bytes) throw invalidParams("Invalid param: WrongSize");
  return text;
}

/** @param {any} text */
export function addressOf(text) {
  if (known.size >= 50_000) known.clear();
  if (!known.has(text)) known.add(base58Of(text, 32));
  return /** @type {import("@solana/kit").Address} */ (text);
}

/** @param {unknown} text */
export const signatureOf = (text) => base58Of(text, 64);

/** Accepts a number or a string, because JavaScript rounds JSON numbers above 2^53. @param {unknown} value */
export function integerOf(value, most = 2n ** 64n - 1n) {
  const isExact = Number.isSafeInteger(value) || typeof value === "string";
  if (isExact && /^\d+$/.test(`${value}`) && BigInt(`${value}`) <= most) return BigInt(`${value}`);
  throw invalidParams(`Invalid params: ${value} is not an integer from 0 to ${most}. Send a large number as a string.`);
}

/** @param {unknown} list @param {number} most @returns {unknown[]} */
export function listOf(list, most) {
  if (!Array.isArray(list)) throw invalidParams("Invalid params: expected a sequence.");
  if (list.length > most) throw invalidParams(`Too many inputs provided; max ${most}`);
  return list;
}
