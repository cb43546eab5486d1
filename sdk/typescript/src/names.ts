import { hexToBytes } from "@noble/hashes/utils.js";
import { InputError } from "./errors.js";

export const isTxId = (text: string): boolean => /^[\w.:-]{1,128}$/.test(text);

export const isRules = (txId: string): boolean => txId.startsWith("rules:");

export function parseClusterId(text: string): Uint8Array {
  if (!/^\s*[0-9a-f]{64}\s*$/i.test(text)) {
    throw new InputError(`the cluster id "${text}" is not 64 hexadecimal digits`);
  }
  return hexToBytes(text.trim());
}
