/** The conformance vectors, and the random ones that `tools/sdk` names in QUORATE_VECTORS. */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { bytesToHex, hexToBytes } from "@noble/hashes/utils.js";
import * as evm from "../src/evm.js";
import {
  type Fact,
  InputError,
  ProofError,
  readBitcoinTransfer,
  readSolanaTransfer,
  Verifier,
} from "../src/index.js";

type ProofCase = { cluster_id: string; min_epoch: number; proof: string };
type CallCase = Record<"to" | "amount" | "again" | "function", string> & { args: evm.Argument[] };

function read<Case>(name: string): (Case & { case: string; expected: string })[] {
  const untag = (_: string, value: { int?: string; bytes?: string }) => {
    if (value.int !== undefined) return BigInt(value.int);
    return value.bytes === undefined ? value : hexToBytes(value.bytes);
  };
  const directories = ["../../proto/vectors", process.env.QUORATE_VECTORS].filter(Boolean);
  const cases = directories.flatMap((it) =>
    JSON.parse(readFileSync(`${it}/${name}`, "utf8"), untag),
  );
  assert.ok(cases.length);
  return cases;
}

function describe(fact: Fact): string {
  switch (fact.kind) {
    case "decision": {
      const value = typeof fact.value === "bigint" ? fact.value : `0x${bytesToHex(fact.value)}`;
      const nonce = fact.reservation?.nonce ?? 0;
      return `decided ${fact.epoch} ${fact.txId} ${value} ${nonce} ${fact.voters.join()}`;
    }
    case "abort":
      return `aborted ${fact.epoch} ${fact.txId} ${[...fact.reasons.keys()].join()}`;
    case "misbehaviour":
      return `lied ${fact.epoch} ${fact.txId} ${fact.nodeId} ${fact.violation}`;
    case "accusation":
      return `accused ${fact.epoch} ${fact.nodeId} ${fact.accusers.join()}`;
  }
}

function verdict(run: () => string): string {
  try {
    return run();
  } catch (error) {
    if (error instanceof ProofError) return error.reason;
    if (error instanceof InputError) return "REFUSED";
    throw error;
  }
}

const proofs = read<ProofCase>("proofs.json");
const calls = read<CallCase>("calls.json");

test(`${proofs.length} proofs`, () => {
  // Sharing the verifiers also tests that remembered rules never change a verdict.
  const verifiers: Record<string, Verifier> = {};
  for (const it of proofs) {
    const minEpoch = BigInt(it.min_epoch);
    const verifier = (verifiers[it.cluster_id + minEpoch] ??= new Verifier(it.cluster_id, {
      minEpoch,
    }));
    const proof = Buffer.from(it.proof, "base64");
    const got = verdict(() => describe(verifier.verify(proof)));
    assert.equal(got, it.expected, `${it.case}: ${got}`);
    proof.fill(0);
  }
});

test(`${calls.length} calls`, () => {
  for (const it of calls) {
    const got = verdict(() => {
      const data = it.function ? evm.encodeFunction(it.function, ...it.args) : undefined;
      return bytesToHex(evm.call({ ...it, data, wei: evm.parseAmount(it.amount) }));
    });
    assert.equal(got, it.expected, `${it.case}: ${got}`);
  }
});

test("Bitcoin values", () => {
  for (const it of read<{ value: string }>("bitcoin_values.json")) {
    const got = verdict(() => {
      const { network, payee, satoshis } = readBitcoinTransfer(hexToBytes(it.value));
      return `${network} ${payee} ${satoshis}`;
    });
    assert.equal(got, it.expected, `${it.case}: ${got}`);
  }
});

test("Solana values", () => {
  for (const it of read<{ value: string }>("solana_values.json")) {
    const got = verdict(() => {
      const { network, payee, amount, mint } = readSolanaTransfer(hexToBytes(it.value));
      return `${network} ${payee} ${amount} ${mint || "SOL"}`;
    });
    assert.equal(got, it.expected, `${it.case}: ${got}`);
  }
});

test("another valid proof is not the certificate", () => {
  for (const [name, txId] of Object.entries({
    "a certificate": "inv-2",
    "an abort proof": "inv-1",
  })) {
    const { cluster_id, proof } = proofs.find((it) => it.case === name)!;
    assert.throws(
      () => new Verifier(cluster_id).verifyCertificate(Buffer.from(proof, "base64"), txId),
      /not a certificate/,
    );
  }
});

test("a decision has the calls of its batch", () => {
  const { cluster_id, proof } = proofs.find((it) => it.case === "a batch of two calls")!;
  const { calls } = new Verifier(cluster_id).verifyCertificate(
    Buffer.from(proof, "base64"),
    "inv-1",
  );
  assert.equal(calls.length, 2 * 85 + 68);
});

test("payments", () => {
  const [payee, token] = ["11".repeat(20), "22".repeat(20)];
  assert.equal(bytesToHex(evm.payment(`0x${payee}`, 256n)), `0a14${payee}12020100`);
  const transfer = `0a14${token}1a44a9059cbb${payee.padStart(64, "0")}${"7".padStart(64, "0")}`;
  assert.equal(bytesToHex(evm.tokenPayment(`0x${token}`, `0x${payee}`, 7n)), transfer);
});
