import { createPrivateKey, sign } from "node:crypto";
import { readFileSync } from "node:fs";
import { ConfigError } from "../errors.js";
import type { Signer } from "../signer.js";

/** Reads an Ed25519 key file from `quorate keygen`. */
export function loadVoteKey(path: string): Signer {
  return parseFile(path, (pem) => {
    if (pem.split("-----BEGIN").length > 2) throw new Error("a hybrid key needs your own Signer");
    const key = createPrivateKey(pem);
    if (key.asymmetricKeyType !== "ed25519") throw new Error("it is not an Ed25519 key");
    return { sign: (message) => sign(null, message, key) };
  });
}

/** Reads UTF-8, or the UTF-16 that Windows PowerShell writes. Every error names the file. */
export function parseFile<T>(path: string, parse: (text: string) => T): T {
  try {
    const data = readFileSync(path);
    const encoding = { fffe: "utf-16le", feff: "utf-16be" }[data.toString("hex", 0, 2)];
    return parse(new TextDecoder(encoding, { fatal: true }).decode(data));
  } catch (cause) {
    throw new ConfigError(`cannot use ${path}: ${(cause as Error).message}`, { cause });
  }
}
