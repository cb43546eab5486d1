// Runs `solana-test-validator` in the place of LiteSVM. The validator answers Solana's own methods.
// Only the faucet, and the fee spikes and lost transactions that tests ask for, remain ours.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { networkInterfaces } from "node:os";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { RpcError } from "./errors.mjs";
import { FAUCET, TOKEN_2022 } from "./faucet.mjs";
import { addressOf, integerOf } from "./params.mjs";
import { Runtime } from "./runtime.mjs";
import { decode, parse, toBase58 } from "./transaction.mjs";

/** @typedef {import("./transaction.mjs").Transaction} Transaction */

/**
 * This gives slots of 100 ms, because tests often wait for finality, which takes 32 slots. Agave
 * requires a power of two, and its debug build panics at any other number.
 */
const TICKS = 16;
/** How long the start, or one of the faucet's transactions, may take. */
const PATIENCE_MS = 180_000;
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

/** @param {string} program @param {string} home @param {(why: string) => never} die */
async function start(program, home, die) {
  if (Object.values(networkInterfaces()).some((all) => all?.some((it) => !it.internal))) {
    die("the validator would listen on this machine's network, so run the command with tools/solana/on-validator");
  }
  const [rpc, faucet, gossip] = await Promise.all([freePort(), freePort(), freePort()]);
  const token = join(home, "token-2022.so");
  mkdirSync(home, { recursive: true });
  writeFileSync(token, token2022());
  const flags = [
    ["--log", "--ledger", join(home, "ledger"), "--mint", FAUCET, "--bpf-program", TOKEN_2022, token],
    ["--rpc-port", rpc, "--faucet-port", faucet, "--gossip-port", gossip, "--faucet-sol", 0],
    // Tests read the whole history.
    ["--ticks-per-slot", TICKS, "--limit-ledger-size", 100_000_000],
  ];
  // The validator shares this server's log output, and a failed test prints only the end of it.
  const env = { ...process.env, RUST_LOG: "warn", RUST_BACKTRACE: "0" };
  // Tests end this server with SIGKILL, and the validator must end with it.
  spawn("setpriv", ["--pdeathsig", "KILL", program, ...flags.flat().map(String)], { stdio: "inherit", env })
    .on("error", (error) => die(`cannot start ${program}: ${error.message}`))
    .on("exit", (code, signal) => die(`${program} has ended with ${signal ?? code}`));
  const url = `http://127.0.0.1:${rpc}`;
  const slot = async (/** @type {string} */ commitment) => (await post(url, { jsonrpc: "2.0", id: 1, method: "getSlot", params: [{ commitment }] })).result;
  // After a restart, the validator answers from its snapshot until it has voted again.
  const fresh = await until("a confirmed slot", async () => {
    const confirmed = await slot("confirmed");
    return confirmed > (await slot("finalized")) && confirmed;
  });
  await until("a final slot", async () => (await slot("finalized")) >= fresh);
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
  /** The price that estimates report. */
  reportedPrice = 0n;
  #url;
  /** The slot of the latest transaction that `finish` has sent. */
  #finished = 0;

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
      getRecentPrioritizationFees: async (...params) => {
        /** @type {{slot: number, prioritizationFee: number}[]} */
        const all = await this.#call("getRecentPrioritizationFees", ...params);
        return all.map((it) => ({ ...it, prioritizationFee: Math.max(it.prioritizationFee, Number(this.reportedPrice)) }));
      },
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

  async checkFinal() {
    await this.#call("getSlot", { commitment: "finalized", minContextSlot: this.#finished });
  }

  /** Sends a transaction, and waits until it is confirmed. @param {Buffer} bytes */
  async finish(bytes) {
    const transaction = parse(bytes);
    await this.send(transaction);
    const { slot, err } = await until("a confirmed transaction", async () => {
      const [status] = (await this.#call("getSignatureStatuses", [transaction.signatures[0]])).value;
      return status?.confirmationStatus === "processed" ? null : status;
    });
    this.#finished = Math.max(this.#finished, slot);
    return { err, logs: [] };
  }
}
