import { ed25519 } from "@noble/curves/ed25519.js";
import { secp256k1 } from "@noble/curves/secp256k1.js";
import { equalBytes } from "@noble/curves/utils.js";
import { keccak_256 } from "@noble/hashes/sha3.js";
import { concatBytes, utf8ToBytes } from "@noble/hashes/utils.js";
import { ml_dsa87 } from "@noble/post-quantum/ml-dsa.js";
import { SignatureScheme } from "../gen/quorate/v1/rules_pb.js";

const KEY_LENGTHS: Partial<Record<SignatureScheme, number>> = {
  [SignatureScheme.ED25519]: 32,
  [SignatureScheme.ED25519_ML_DSA_87]: 32 + 2592,
};

export function tagged(domain: string, message: Uint8Array): Uint8Array {
  return concatBytes(utf8ToBytes(`quorate.${domain}.v1\0`), message);
}

/** The Ed25519 part must be the canonical encoding of a point of prime order. */
export function isSoundKey(scheme: SignatureScheme, key: Uint8Array): boolean {
  try {
    const point = ed25519.Point.fromBytes(key.subarray(0, 32), false);
    return key.length === KEY_LENGTHS[scheme] && !point.is0() && point.isTorsionFree();
  } catch {
    return false;
  }
}

/** The key must be sound, so its length tells whether it is a hybrid. */
export function verifies(key: Uint8Array, message: Uint8Array, signature: Uint8Array): boolean {
  const isHybrid = key.length > 32;
  return (
    signature.length === (isHybrid ? 64 + 4627 : 64) &&
    ed25519.verify(signature.subarray(0, 64), message, key.subarray(0, 32), { zip215: true }) &&
    (!isHybrid || ml_dsa87.verify(signature.subarray(64), message, key.subarray(32)))
  );
}

/** Returns a plain Ed25519 key if it is sound and has signed. */
export function ed25519Key(
  key: Uint8Array,
  message: Uint8Array,
  signature: Uint8Array,
): Uint8Array | undefined {
  return isSoundKey(SignatureScheme.ED25519, key) && verifies(key, message, signature)
    ? key
    : undefined;
}

/**
 * Returns the compressed key of the address if it has signed.
 * Accepts only `r || s || v` with a low s, so that a signature has one form.
 */
export function approvingKey(
  address: Uint8Array,
  message: Uint8Array,
  signature: Uint8Array,
): Uint8Array | undefined {
  const v = signature[64];
  if (signature.length !== 65 || (v !== 27 && v !== 28)) return undefined;
  try {
    const parsed = secp256k1.Signature.fromBytes(signature.subarray(0, 64)).addRecoveryBit(v - 27);
    const key = parsed.recoverPublicKey(keccak_256(message));
    const signer = keccak_256(key.toBytes(false).subarray(1)).subarray(12);
    return !parsed.hasHighS() && equalBytes(signer, address) ? key.toBytes(true) : undefined;
  } catch {
    return undefined;
  }
}
