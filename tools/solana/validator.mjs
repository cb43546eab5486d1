// Runs `solana-test-validator` in the place of LiteSVM. The validator answers Solana's own methods.
// Only the faucet, and the dropping of transactions that tests ask for, remain ours.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { RpcError } from "./errors.mjs";
import { FAUCET, TOKEN_2022 } from "./faucet.mjs";
import { addressOf, integerOf } from "./params.mjs";
import { Runtime } from "./runtime.mjs";
import { decode, parse, toBase58 } from "./transaction.mjs";

/** @typedef {import("./transaction.mjs").Transaction} Transaction */

/** A slot of 400 ms has 64 ticks. */
const TICK_MS = 400 / 64;
/** How long the start, or one of the faucet's transactions, may take. */
const PATIENCE_MS = 180_000;
/** Tests wait 15 s for an answer, so after this time the faucet is content with a confirmed transaction. */
const FINALITY_MS = 12_000;
/** The bytes before the code in a program's data account. */
const PROGRAM_HEADER = 45;

async function freePort() {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = /** @type {import("node:net").AddressInfo} */ (server.address());
  await once(server.close(), "close");
  return port;
}

/** Repeats a question until it has an answer. @template T @param {string} what @param {() => Promise<T>} ask */
async function until(what, ask) {
  for (const end = Date.now() + PATIENCE_MS; Date.now() < end; await setTimeout(200)) {
    const answer = await ask().catch(() => null);
    if (answer) return answer;
  }
  throw new RpcError(-32603, `The validator has not shown ${what} in time.`);
}

/** Agave 4.2 brings version 10 of Token-2022, which refuses the multisig. LiteSVM has mainnet's. */
function token2022() {
  const runtime = new Runtime();
  const data = (/** @type {string} */ address) => Buffer.from(runtime.get(address)?.data ?? "", "base64");
  return data(toBase58(data(TOKEN_2022).subarray(4))).subarray(PROGRAM_HEADER);
}

/** @param {string} program @param {string} home @param {number} slotMs @param {(why: string) => never} die */
async function start(program, home, slotMs, die) {
  const [rpc, faucet, gossip] = await Promise.all([freePort(), freePort(), freePort()]);
  const token = join(home, "token-2022.so");
  mkdirSync(home, { recursive: true });
  writeFileSync(token, token2022());
  const flags = [
    ["--quiet", "--ledger", join(home, "ledger"), "--mint", FAUCET, "--bpf-program", TOKEN_2022, token],
    ["--rpc-port", rpc, "--faucet-port", faucet, "--gossip-port", gossip, "--faucet-sol", 0],
    // Tests read the whole history.
    ["--ticks-per-slot", Math.ceil(slotMs / TICK_MS), "--limit-ledger-size", 100_000_000],
  ];
  // Tests end this server with SIGKILL, and the validator must end with it.
  spawn("setpriv", ["--pdeathsig", "KILL", program, ...flags.flat().map(String)], { stdio: "inherit" })
    .on("error", (error) => die(`cannot start ${program}: ${error.message}`))
    .on("exit", (code, signal) => die(`${program} has ended with ${signal ?? code}`));
  const url = `http://127.0.0.1:${rpc}`;
  await until("a final slot", async () => (await post(url, { jsonrpc: "2.0", id: 1, method: "getSlot" })).result);
  return url;
}

/** Integers that do not fit a number keep their digits, in the form that `toJson` writes back. @param {string} url @param {object} call */
async function post(url, call) {
  const response = await fetch(url, { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(call) });
  return JSON.parse((await response.text()).replace(/"(?:[^"\\]|\\.)*"|(?<![.\d])(\d{16,})/g, (all, digits) => (digits ? `{"$integer":"${digits}"}` : all)));
}

export class Validator {
  /** These two drop transactions, as they do in `Chain`. */
  leastPrice = 0n;
  isHeld = false;
  #url;

  /** @param {Parameters<typeof start>} options */
  constructor(...options) {
    this.#url = start(...options);
  }

  /** Returns the validator's answer to a call. @param {object} call */
  async forward(call) {
    return post(await this.#url, call);
  }

  /** @param {string} method @param {unknown[]} params */
  async #call(method, ...params) {
    const { result, error } = await this.forward({ jsonrpc: "2.0", id: 1, method, params });
    if (error) throw new RpcError(error.code, error.message, error.data);
    return result;
  }

  /** The methods that are not simply forwarded. @param {import("./faucet.mjs").Faucet} faucet @returns {import("./methods.mjs").Methods} */
  methods(faucet) {
    return {
      requestAirdrop: (address, lamports) => faucet.airdrop(addressOf(address), integerOf(lamports)),
      sendTransaction: (text, config) => {
        const { price, signatures } = decode(text, config?.encoding);
        return this.isHeld || price < this.leastPrice ? signatures[0] : this.#call("sendTransaction", text, config);
      },
    };
  }

  /** @param {string} address @returns {Promise<{owner: string, data: string} | null>} */
  async account(address) {
    const { value } = await this.#call("getAccountInfo", address, { encoding: "base64", commitment: "confirmed" });
    return value && { owner: value.owner, data: value.data[0] };
  }

  /** @param {number} bytes */
  async rent(bytes) {
    return BigInt(await this.#call("getMinimumBalanceForRentExemption", bytes));
  }

  /** @returns {Promise<string>} */
  async blockhash() {
    return (await this.#call("getLatestBlockhash")).value.blockhash;
  }

  /** @param {Transaction} transaction */
  async send(transaction) {
    await this.#call("sendTransaction", transaction.bytes.toString("base64"), { encoding: "base64", preflightCommitment: "confirmed" });
  }

  /** Sends a transaction, and waits until it is final. @param {Buffer} bytes */
  async finish(bytes) {
    const [transaction, end] = [parse(bytes), Date.now() + FINALITY_MS];
    await this.send(transaction);
    return until("a final transaction", async () => {
      const [status] = (await this.#call("getSignatureStatuses", [transaction.signatures[0]])).value;
      const enough = Date.now() < end ? ["finalized"] : ["finalized", "confirmed"];
      return enough.includes(status?.confirmationStatus) ? { err: status.err, logs: [] } : null;
    });
  }
}
