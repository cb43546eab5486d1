// Drives the test chain with Solana's own client library: `node --test tools/solana/check.test.mjs`.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import os from "node:os";
import { createInterface } from "node:readline";
import { after, before, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import * as system from "@solana-program/system";
import * as token from "@solana-program/token";
import * as kit from "@solana/kit";

const SOL = 1_000_000_000n;
const CLOCK = "SysvarC1ock11111111111111111111111111111111";
const confirmed = { commitment: "confirmed" };
const home = fs.mkdtempSync(`${os.tmpdir()}/solana-check-`);
const payer = await kit.generateKeyPairSigner();
let child, url, rpc;

// Slots are so long by default that only `test_advance` adds one.
async function start(slotMs = 3_600_000) {
  const flags = ["--port", "0", "--home", home, "--slot-ms", `${slotMs}`];
  child = spawn(process.execPath, [`${import.meta.dirname}/server.mjs`, ...flags], { stdio: ["ignore", "pipe", "inherit"] });
  const [line] = await once(createInterface({ input: child.stdout }), "line", { signal: AbortSignal.timeout(60_000) });
  url = /^listening on (.*)$/.exec(line)[1];
  rpc = kit.createSolanaRpc(url);
}

async function stop() {
  if (child.kill("SIGKILL")) await once(child, "exit");
}

const post = async (body) => (await fetch(url, { method: "POST", body })).json();
const call = (method, ...params) => post(JSON.stringify({ jsonrpc: "2.0", id: 1, method, params }));

async function control(name, ...params) {
  const { result, error } = await call(`test_${name}`, ...params);
  assert.equal(error, undefined);
  return result;
}

const fresh = async () => (await kit.generateKeyPairSigner()).address;
const balance = async (address, config = confirmed) => (await rpc.getBalance(address, config).send()).value;
const status = async (signature) => (await rpc.getSignatureStatuses([signature]).send()).value[0];
const transfer = (destination, amount = SOL) => system.getTransferSolInstruction({ source: payer, destination, amount });
const send = (wire, options) => rpc.sendTransaction(wire, { encoding: "base64", preflightCommitment: "confirmed", ...options }).send();

/** Signs a transaction whose price is 1,000 lamports for a million compute units, if it has version 1. */
async function signed(instructions, { version = 1, nonce } = {}) {
  let message = kit.setTransactionMessageFeePayerSigner(payer, kit.createTransactionMessage({ version }));
  const config = { priorityFeeLamports: 200n, computeUnitLimit: 200_000, loadedAccountsDataSizeLimit: 8 << 20 };
  if (version === 1) message = kit.setTransactionMessageConfig(config, message);
  message = nonce
    ? kit.setTransactionMessageLifetimeUsingDurableNonce(nonce, message)
    : kit.setTransactionMessageLifetimeUsingBlockhash((await rpc.getLatestBlockhash(confirmed).send()).value, message);
  message = kit.appendTransactionMessageInstructions(instructions, message);
  return kit.getBase64EncodedWireTransaction(await kit.signTransactionMessageWithSigners(message));
}

async function land(wire, options) {
  const signature = await send(wire, options);
  await control("advance", 1);
  return signature;
}

const fails = (promise, code) => assert.rejects(promise, (error) => kit.isSolanaError(error, code));
const failsPreflight = (promise, cause) =>
  assert.rejects(promise, (error) => {
    assert.ok(kit.isSolanaError(error, kit.SOLANA_ERROR__JSON_RPC__SERVER_ERROR_SEND_TRANSACTION_PREFLIGHT_FAILURE), error);
    return kit.isSolanaError(error.cause, cause);
  });

before(async () => {
  await start();
  await rpc.requestAirdrop(payer.address, 1000n * SOL).send();
  await control("advance", 3);
});

after(async () => {
  await stop();
  fs.rmSync(home, { recursive: true });
});

test("the chain describes itself, and its clock has the wall time", async () => {
  assert.equal(await rpc.getHealth().send(), "ok");
  assert.equal((await rpc.getVersion().send())["solana-core"], "4.2.2");
  const slot = await rpc.getSlot({ commitment: "finalized" }).send();
  assert.equal(await rpc.getBlockHeight(confirmed).send(), slot + 2n);
  const { value } = await rpc.getAccountInfo(CLOCK, { encoding: "base64", dataSlice: { offset: 32, length: 8 } }).send();
  for (const seconds of [Buffer.from(value.data[0], "base64").readBigInt64LE(), await rpc.getBlockTime(slot).send()]) {
    assert.ok(Math.abs(Number(seconds) - Date.now() / 1000) < 120);
  }
  const block = (number) => rpc.getBlock(number, { commitment: "finalized", transactionDetails: "none" }).send();
  const { parentSlot, previousBlockhash } = await block(slot);
  assert.deepEqual([parentSlot, previousBlockhash], [slot - 1n, (await block(slot - 1n)).blockhash]);
  await fails(block(slot + 1n), kit.SOLANA_ERROR__JSON_RPC__SERVER_ERROR_BLOCK_NOT_AVAILABLE);
  await fails(rpc.getBlockTime(slot + 3n).send(), kit.SOLANA_ERROR__JSON_RPC__SERVER_ERROR_BLOCK_NOT_AVAILABLE);
});

for (const version of ["legacy", 0, 1]) {
  test(`a transaction of version ${version} is executed once, and becomes final two slots later`, async () => {
    const [payee, finalized] = [await fresh(), { commitment: "finalized" }];
    const wire = await signed([transfer(payee)], { version });
    await send(wire);
    const signature = await land(wire);
    const read = (config) => rpc.getTransaction(signature, { encoding: "json", ...finalized, ...config }).send();
    await failsPreflight(send(wire), kit.SOLANA_ERROR__TRANSACTION_ERROR__ALREADY_PROCESSED);
    await land(wire, { skipPreflight: true });
    assert.deepEqual([await balance(payee), await balance(payee, finalized), await read()], [SOL, 0n, null]);
    assert.deepEqual(await rpc.getSignaturesForAddress(payee, finalized).send(), []);
    const { slot, confirmationStatus } = await status(signature);
    assert.equal(confirmationStatus, "confirmed");
    const accounts = () => rpc.getMultipleAccounts([payee], { ...finalized, minContextSlot: slot }).send();
    await fails(accounts(), kit.SOLANA_ERROR__JSON_RPC__SERVER_ERROR_MIN_CONTEXT_SLOT_NOT_REACHED);

    await control("advance", 1);
    assert.equal((await accounts()).value[0].lamports, SOL);
    assert.equal((await status(signature)).confirmationStatus, "finalized");
    assert.equal((await rpc.getSignaturesForAddress(payee, finalized).send())[0].signature, signature);
    const { meta, transaction } = await read({ maxSupportedTransactionVersion: 1 });
    assert.equal(meta.preBalances[0] - meta.postBalances[0], SOL + meta.fee);
    assert.equal(transaction.message.accountKeys[transaction.message.instructions[0].accounts[1]], payee);
    if (version !== "legacy") await fails(read(), kit.SOLANA_ERROR__JSON_RPC__SERVER_ERROR_UNSUPPORTED_TRANSACTION_VERSION);
  });
}

test("a failure costs nothing in the preflight, and its fee in a block", async () => {
  const [wire, had] = [await signed([transfer(await fresh(), 5000n * SOL)]), await balance(payer.address)];
  await failsPreflight(send(wire), kit.SOLANA_ERROR__INSTRUCTION_ERROR__CUSTOM);
  const { err } = await status(await land(wire, { skipPreflight: true }));
  assert.deepEqual(JSON.stringify(err, (_, it) => (typeof it === "bigint" ? Number(it) : it)), '{"InstructionError":[0,{"Custom":1}]}');
  assert.equal(await balance(payer.address), had - 5200n);
  await failsPreflight(send(await signed([transfer(await fresh(), 1n)])), kit.SOLANA_ERROR__TRANSACTION_ERROR__INSUFFICIENT_FUNDS_FOR_RENT);
});

test("only a simulation accepts a blank signature", async () => {
  const bytes = Buffer.from(await signed([transfer(await fresh())]), "base64");
  const wire = bytes.fill(0, bytes.length - 64).toString("base64");
  const { value } = await rpc.simulateTransaction(wire, { encoding: "base64", replaceRecentBlockhash: true }).send();
  assert.equal(value.err, null);
  await failsPreflight(send(wire), kit.SOLANA_ERROR__TRANSACTION_ERROR__SIGNATURE_FAILURE);
  assert.equal(await status(await land(wire, { skipPreflight: true })), null);
});

test("a blockhash is valid for 150 blocks", async () => {
  const { blockhash } = (await rpc.getLatestBlockhash(confirmed).send()).value;
  const isValid = async () => (await rpc.isBlockhashValid(blockhash, confirmed).send()).value;
  const wire = await signed([transfer(await fresh())]);
  await control("advance", 150);
  assert.equal(await isValid(), true);
  await control("advance", 1);
  assert.equal(await isValid(), false);
  await failsPreflight(send(wire), kit.SOLANA_ERROR__TRANSACTION_ERROR__BLOCKHASH_NOT_FOUND);
  assert.equal(await status(await land(wire, { skipPreflight: true })), null);
});

test("a durable nonce does not expire, and a success or a failure uses it up", async () => {
  const account = await kit.generateKeyPairSigner();
  const lamports = await rpc.getMinimumBalanceForRentExemption(80n).send();
  await land(await signed([
    system.getCreateAccountInstruction({ payer, newAccount: account, lamports, space: 80, programAddress: system.SYSTEM_PROGRAM_ADDRESS }),
    system.getInitializeNonceAccountInstruction({ nonceAccount: account.address, nonceAuthority: payer.address }),
  ]));
  for (const [amount, skipPreflight] of [[SOL, false], [5000n * SOL, true], [SOL, false]]) {
    const { data } = await system.fetchNonce(rpc, account.address, confirmed);
    const nonce = { nonce: data.blockhash, nonceAccountAddress: account.address, nonceAuthorityAddress: payer.address };
    const [wire, rival] = [await signed([transfer(await fresh(), amount)], { nonce }), await signed([transfer(await fresh())], { nonce })];
    await control("advance", 200);
    assert.equal((await status(await land(wire, { skipPreflight }))).err !== null, skipPreflight);
    await failsPreflight(send(rival), kit.SOLANA_ERROR__TRANSACTION_ERROR__BLOCKHASH_NOT_FOUND);
  }
});

test("a hold and a least price drop transactions silently", async () => {
  const wire = await signed([transfer(await fresh())]);
  await control("hold", true);
  assert.equal(await status(await land(wire)), null);
  await control("hold", false);
  await control("setLeastPrice", 1001);
  await control("setReportedPrice", 7);
  assert.equal((await rpc.getRecentPrioritizationFees([payer.address]).send())[0].prioritizationFee, 7n);
  assert.equal(await status(await land(wire)), null);
  await control("setLeastPrice", 1000);
  assert.equal((await status(await land(wire))).err, null);
  await control("setLeastPrice", 0);
});

test("the controls create, mint, freeze and thaw tokens of both programs", async () => {
  const extended = { transferFee: { basisPoints: 50 }, transferHook: await fresh(), scaledUiAmount: 1.5, defaultFrozen: true };
  for (const options of [{}, { token2022: true }, extended]) {
    const mint = await control("createMint", { decimals: 2, ...options });
    const account = await control("thaw", mint, payer.address);
    assert.equal(await control("mintTo", mint, payer.address, "1050"), account);
    const { value } = await rpc.getTokenAccountBalance(account, { commitment: "finalized" }).send();
    assert.deepEqual([value.amount, value.uiAmountString], ["1050", "10.5"]);
    await control("freeze", mint, payer.address);
    const { data, programAddress } = await token.fetchToken(rpc, account);
    assert.equal(data.state, token.AccountState.Frozen);
    const owner = await fresh();
    const own = await control("thaw", mint, owner);
    const listed = await rpc.getTokenAccountsByOwner(owner, { programId: token.TOKEN_PROGRAM_ADDRESS }, { encoding: "base64" }).send();
    assert.deepEqual(listed.value.map((it) => it.pubkey), programAddress === token.TOKEN_PROGRAM_ADDRESS ? [own] : []);
    assert.equal(programAddress === token.TOKEN_PROGRAM_ADDRESS, Object.keys(options).length === 0);
    assert.equal((await call("test_mintTo", mint, payer.address, 1)).error.code, -32002);
  }
});

test("bad requests get Agave's errors, also in a batch", async () => {
  const bytes = Buffer.from(await signed([transfer(await fresh())]), "base64");
  const bad = [bytes.subarray(0, 99), Buffer.concat([bytes, bytes]), Buffer.from(bytes).fill(9, 2, 3), Buffer.alloc(4097, 0x81)];
  for (const it of bad) await fails(send(it.toString("base64")), kit.SOLANA_ERROR__JSON_RPC__INVALID_PARAMS);
  assert.match((await call("sendTransaction", "2".repeat(1684))).error.message, /^base58 encoded .* too large/);
  assert.equal((await call("getMultipleAccounts", Array(101).fill(CLOCK))).error.message, "Too many inputs provided; max 100");
  assert.equal((await call("getBalance", "abc")).error.message, "Invalid param: WrongSize");
  assert.equal((await post("{")).error.code, -32700);
  const { total } = await control("requests");
  const answers = await post(JSON.stringify(["getHealth", "other"].map((method, id) => ({ jsonrpc: "2.0", id, method }))));
  assert.deepEqual([answers[0].result, answers[1].error.code, (await control("requests")).total], ["ok", -32601, total + 1]);
});

test("decode.mjs decodes a transaction, and notices a wrong signature", async () => {
  const bytes = Buffer.from(await signed([transfer(await fresh())]), "base64");
  const input = [bytes, Buffer.from(bytes).fill(1, bytes.length - 64), bytes.subarray(0, 9)].map((it) => it.toString("hex")).join("\n");
  const output = execFileSync(process.execPath, [`${import.meta.dirname}/decode.mjs`], { input, encoding: "utf8", timeout: 60_000 });
  const [good, forged, short] = output.trim().split("\n").map((it) => JSON.parse(it));
  assert.deepEqual([good.version, good.fee_payer, good.priority_fee, good.same_bytes], [1, payer.address, "200", true]);
  assert.deepEqual(good.instructions[0].accounts[0], { address: payer.address, signs: true, writes: true });
  assert.deepEqual([good.signatures[0].verifies, forged.signatures[0].verifies, "error" in short], [true, false, true]);
});

test("the chain survives `kill -9` in the middle of a write, and slots pass by themselves", async () => {
  const payee = await fresh();
  const wire = await signed([transfer(payee)]);
  const signature = await land(wire);
  const state = async () => [await rpc.getGenesisHash().send(), await balance(payee), await balance(payer.address), (await status(signature)).slot];
  const [expected, slot] = [await state(), await control("advance", 20)];
  for (const slotMs of [3_600_000, 20]) {
    await stop();
    fs.appendFileSync(`${home}/journal.jsonl`, '{"slot":');
    await start(slotMs);
    assert.deepEqual(await state(), expected);
    assert.ok((await rpc.getSlot({ commitment: "finalized" }).send()) >= slot);
    await failsPreflight(send(wire), kit.SOLANA_ERROR__TRANSACTION_ERROR__ALREADY_PROCESSED);
  }
  const next = await send(await signed([transfer(payee, 2n * SOL)]));
  for (let tries = 0; tries < 1000 && !(await status(next)); tries++) await sleep(20);
  assert.equal(await balance(payee), 3n * SOL);
});
