import { hexToBytes } from "@noble/hashes/utils.js";
import { InputError } from "./errors.js";

export const isTxId = (text: string): boolean => /^[\w.:-]{1,128}$/.test(text);

export const isRules = (txId: string): boolean => txId.startsWith("rules:");

export const isLaterTry = (txId: string): boolean => txId.startsWith("request-try:");

/** Whether a ballot has this id, or is a later try of the request with this id. */
export function isBallotOf(ballotId: string, txId: string): boolean {
  const [, number, own] = /^request-try:([1-9]\d*):(.+)$/.exec(ballotId) ?? [];
  return ballotId === txId || (own === txId && Number(number) >= 2 && Number(number) < 2 ** 32);
}

/** Yields the ids that the second and further tries of a request would have. */
export function* laterTries(txId: string): Generator<string> {
  for (let number = 2; ; number++) {
    const ballotId = `request-try:${number}:${txId}`;
    if (isLaterTry(txId) || ballotId.length > 128) return;
    yield ballotId;
  }
}

export function parseClusterId(text: string): Uint8Array {
  if (!/^\s*[0-9a-f]{64}\s*$/i.test(text)) {
    throw new InputError(`the cluster id "${text}" is not 64 hexadecimal digits`);
  }
  return hexToBytes(text.trim());
}
