// Adds what LiteSVM lacks: slots, blockhashes, finality and history. Every slot has a block, and the
// chain never forks. A transaction waits for the next slot, so two rivals can both pass the preflight.
import { createHash, randomBytes } from "node:crypto";
import { FAUCET, TOKEN_PROGRAMS } from "./faucet.mjs";
import { Journal } from "./journal.mjs";
import { Runtime } from "./runtime.mjs";
import { SYSTEM, parse, toBase58 } from "./transaction.mjs";

/**
 * @typedef {import("./runtime.mjs").Account} Account
 * @typedef {import("./runtime.mjs").Outcome} Outcome
 * @typedef {import("./transaction.mjs").Transaction} Transaction
 * @typedef {Outcome & {signature: string, hash: string, keys: string[], bytes: string,
 *   balances: string[][], tokens?: (string | null)[], tokensAfter?: (string | null)[], slot: number}} Landed
 */

/** A blockhash is valid for this many blocks after its own. */
export const BLOCKHASH_BLOCKS = 150;
const CLOCK = "SysvarC1ock11111111111111111111111111111111";
/** An idle chain records one slot in this many. A restart skips as many, so no slot is used twice. */
const RECORDED = 32;
/** The layout of a nonce account. */
const NONCE = { bytes: 80, state: 4, value: 40, end: 72 };

const now = () => Math.floor(Date.now() / 1000);

/** What a token account holds, or null for any other account. @param {Account | null} account */
export function unitsOf(account) {
  if (!account || !TOKEN_PROGRAMS.includes(account.owner)) return null;
  const data = Buffer.from(account.data, "base64");
  return data.length === 165 || data[165] === 2 ? `${data.readBigUInt64LE(64)}` : null;
}

export class Chain {
  runtime = new Runtime();
  genesis = "";
  /** The newest slot, which is both `processed` and `confirmed`. */
  slot = 0;
  /** Transactions that offer less than this, in lamports for a million compute units, are dropped. */
  leastPrice = 0n;
  /** Whether all transactions are dropped. */
  isHeld = false;
  /** The price that estimates report. */
  reportedPrice = 0n;
  /** @type {Map<string, Landed>} */
  bySignature = new Map();
  /** The transactions that name an address, oldest first. @type {Map<string, Landed[]>} */
  byAddress = new Map();

  #journal;
  #finality;
  #recorded = 0;
  /** @type {Transaction[]} */
  #waiting = [];
  /** The hashes of all messages that have landed. @type {Set<string>} */
  #hashes = new Set();
  /** The slots of recent blockhashes, oldest first. @type {Map<string, number>} */
  #blockhashes = new Map();
  /** What the blocks that are not final have overwritten. @type {{slot: number, before: Map<string, Account | null>}[]} */
  #undo = [];
  /** The first slot of each second. @type {{slot: number, time: number}[]} */
  #times = [];

  /** @param {string} home @param {number} finality How many slots `finalized` lags. */
  constructor(home, finality) {
    this.#finality = finality;
    this.#journal = new Journal(home);
    for (const { genesis, slot, time, accounts = {}, landed = [] } of this.#journal.read()) {
      this.genesis ||= genesis;
      this.slot = this.#recorded = slot;
      this.#times.push({ slot, time });
      for (const [address, account] of Object.entries(accounts)) this.runtime.set(address, account);
      for (const it of landed) this.#index(it);
      // LiteSVM's blockhashes are a fixed sequence. This skips the ones that nonces have used.
      if (landed.length) this.runtime.renewNonces();
    }
    if (!this.genesis) {
      this.genesis = toBase58(randomBytes(32));
      this.#times.push({ slot: 0, time: now() });
      this.#journal.append({ genesis: this.genesis, ...this.#times[0] });
    }
    if (!this.account(FAUCET)) this.runtime.set(FAUCET, { lamports: `${2n ** 62n}`, owner: SYSTEM, executable: false, data: "" });
    this.advance(RECORDED + finality);
  }

  get finalSlot() {
    return Math.max(0, this.slot - this.#finality);
  }

  /** @param {number} bytes */
  rent(bytes) {
    return this.runtime.rent(bytes);
  }

  blockhash(slot = this.slot) {
    return toBase58(createHash("sha256").update(`${this.genesis} ${slot}`).digest());
  }

  /** @param {string} blockhash @param {number} slot */
  isRecent(blockhash, slot) {
    const age = slot - (this.#blockhashes.get(blockhash) ?? Infinity);
    return age >= 0 && age <= BLOCKHASH_BLOCKS;
  }

  /** Returns seconds since the Unix epoch. @param {number} slot */
  time(slot) {
    return this.#times.findLast((it) => it.slot <= slot)?.time ?? 0;
  }

  /** Returns an account as it was in a slot that is not older than the final slot. @param {string} address */
  account(address, slot = this.slot) {
    const changed = this.#undo.find((it) => it.slot > slot && it.before.has(address));
    const account = changed ? (changed.before.get(address) ?? null) : this.runtime.get(address);
    if (address !== CLOCK || !account) return account;
    const data = Buffer.from(account.data, "base64");
    data.writeBigUInt64LE(BigInt(slot), 0);
    data.writeBigInt64LE(BigInt(this.time(slot)), 32);
    return { ...account, data: data.toString("base64") };
  }

  /**
   * The slot decides only which blockhashes are valid. The accounts are always the newest.
   * @param {Transaction} transaction @param {number} slot
   * @param {{verifies: boolean, replacesBlockhash?: boolean}} options
   * @returns {Outcome}
   */
  simulate(transaction, slot, { verifies, replacesBlockhash }) {
    const outcome = this.runtime.simulate(transaction, verifies);
    const err = replacesBlockhash || outcome.err === "SignatureFailure" ? null : this.#refusal(transaction, slot);
    return err ? { err, logs: [], units: 0 } : outcome;
  }

  /** Queues a transaction for the next slot, or drops it silently. @param {Transaction} transaction */
  send(transaction, isExempt = false) {
    if (isExempt || (!this.isHeld && transaction.price >= this.leastPrice)) this.#waiting.push(transaction);
  }

  /** Executes a transaction in a new slot, and makes that slot final. @param {Buffer} bytes */
  finish(bytes) {
    const transaction = parse(bytes);
    this.send(transaction, true);
    this.advance(1 + this.#finality);
    return this.bySignature.get(transaction.signatures[0]);
  }

  /** Adds slots. The first of them has the waiting transactions. @param {number} count */
  advance(count) {
    const time = Math.max(now(), this.time(this.slot));
    if (time > this.time(this.slot)) this.#times.push({ slot: this.slot + 1, time });
    this.runtime.setClock(this.slot + 1, time);
    if (this.#waiting.length) this.#produce(this.slot + 1, time);

    const kept = BLOCKHASH_BLOCKS + this.#finality;
    const last = this.slot + count;
    const first = this.#blockhashes.size ? this.slot + 1 : 0;
    for (let slot = Math.max(first, last - kept); slot <= last; slot++) this.#blockhashes.set(this.blockhash(slot), slot);
    for (const [blockhash, slot] of this.#blockhashes) {
      if (slot >= last - kept) break;
      this.#blockhashes.delete(blockhash);
    }
    this.slot = last;
    this.#undo = this.#undo.filter((it) => it.slot > this.finalSlot);
    if (last >= this.#recorded + RECORDED) this.#record({ slot: last, time });
  }

  /** @param {{slot: number, time: number, accounts?: object, landed?: Landed[]}} block */
  #record(block) {
    this.#journal.append(block);
    this.#recorded = block.slot;
  }

  /** @param {number} slot @param {number} time */
  #produce(slot, time) {
    /** @type {Map<string, Account | null>} */
    const before = new Map();
    const landed = [];
    this.runtime.renewNonces();
    for (const transaction of this.#waiting.splice(0)) {
      if (this.#refusal(transaction, slot)) continue;
      const { keys, written, hash, nonceAccount } = transaction;
      for (const it of written) if (!before.has(it)) before.set(it, this.runtime.get(it));
      const balances = () => keys.map((it) => this.runtime.get(it)?.lamports ?? "0");
      const units = () => keys.map((it) => unitsOf(this.runtime.get(it)));
      const tokens = units();
      const [pre, outcome, post] = [balances(), this.runtime.execute(transaction), balances()];
      // A transaction that could not pay its fee is in no block.
      if (outcome.err && pre[0] === post[0]) continue;
      if (outcome.err && nonceAccount && this.#nonce(nonceAccount) === transaction.blockhash) this.#burnNonce(nonceAccount);
      const [signature, bytes] = [transaction.signatures[0], transaction.bytes.toString("base64")];
      // Only the logs of failures are kept, because the others would be most of the journal.
      const logs = outcome.err ? outcome.logs : [];
      const it = { ...outcome, logs, signature, hash, keys, bytes, balances: [pre, post], tokens, tokensAfter: units(), slot };
      landed.push(it);
      this.#index(it);
    }
    if (!landed.length) return;
    this.#undo.push({ slot, before });
    const accounts = Object.fromEntries([...before.keys()].map((it) => [it, this.runtime.get(it)]));
    this.#record({ slot, time, accounts, landed });
  }

  /** @param {Landed} landed */
  #index(landed) {
    this.#hashes.add(landed.hash);
    this.bySignature.set(landed.signature, landed);
    for (const address of landed.keys) {
      if (!this.byAddress.get(address)?.push(landed)) this.byAddress.set(address, [landed]);
    }
  }

  /** @param {Transaction} transaction @param {number} slot */
  #refusal({ blockhash, nonceAccount, hash }, slot) {
    const isValid = this.isRecent(blockhash, slot) || (nonceAccount && this.#nonce(nonceAccount) === blockhash);
    if (!isValid) return "BlockhashNotFound";
    return this.#hashes.has(hash) ? "AlreadyProcessed" : null;
  }

  /** @param {string} address */
  #nonce(address) {
    const account = this.runtime.get(address);
    const data = Buffer.from(account?.data ?? "", "base64");
    const isNonce = account?.owner === SYSTEM && data.length === NONCE.bytes && data[NONCE.state] === 1;
    return isNonce ? toBase58(data.subarray(NONCE.value, NONCE.end)) : null;
  }

  /** Agave advances the nonce of a failed transaction too, but LiteSVM does not. @param {string} address */
  #burnNonce(address) {
    const account = /** @type {Account} */ (this.runtime.get(address));
    const data = Buffer.from(account.data, "base64");
    data.set(randomBytes(32), NONCE.value);
    this.runtime.set(address, { ...account, data: data.toString("base64") });
  }
}
