// Holds the newest state of all accounts in LiteSVM, and runs transactions on it.
// LiteSVM's public class encodes every transaction again, so this file uses the class beneath it.
import { Account as SvmAccount, FailedTransactionMetadata, LiteSvm } from "litesvm/dist/internal.js";
import { fromDebug } from "./errors.mjs";
import { fromBase58, toBase58 } from "./transaction.mjs";

/**
 * The lamports are in decimal and the data is in Base64, so that the journal can store an account.
 * @typedef {{lamports: string, owner: string, executable: boolean, data: string}} Account
 * @typedef {{err: import("./errors.mjs").TransactionError | null, logs: string[], units: number}} Outcome
 */

/** Nodes poll the same accounts again and again, so this many reads are cached. */
const CACHED = 50_000;

export class Runtime {
  #svm = new LiteSvm();
  /** @type {Map<string, Account | null>} */
  #cache = new Map();

  constructor() {
    this.#svm.withNativeMints();
    // LiteSVM knows only one blockhash, so chain.mjs checks blockhashes, nonces and duplicates.
    this.#svm.setBlockhashCheck(false);
    this.#svm.setTransactionHistory(0n);
  }

  /** @param {string} address @returns {Account | null} */
  get(address) {
    let account = this.#cache.get(address);
    if (account === undefined) {
      const it = this.#svm.getAccount(fromBase58(address));
      account = it?.lamports()
        ? {
            lamports: `${it.lamports()}`,
            owner: toBase58(it.owner()),
            executable: it.executable(),
            data: Buffer.from(it.data()).toString("base64"),
          }
        : null;
      if (this.#cache.size >= CACHED) this.#cache.clear();
      this.#cache.set(address, account);
    }
    return account;
  }

  /** @param {string} address @param {Account | null} account */
  set(address, account) {
    const owner = account ? fromBase58(account.owner) : new Uint8Array(32);
    const data = Buffer.from(account?.data ?? "", "base64");
    const stored = new SvmAccount(BigInt(account?.lamports ?? 0), data, owner, account?.executable ?? false, 0n);
    this.#svm.setAccount(fromBase58(address), stored);
    this.#cache.delete(address);
  }

  /** @param {number} bytes */
  rent(bytes) {
    return this.#svm.minimumBalanceForRentExemption(BigInt(bytes));
  }

  /** @param {number} slot @param {number} seconds */
  setClock(slot, seconds) {
    const clock = this.#svm.getClock();
    clock.slot = BigInt(slot);
    clock.unixTimestamp = BigInt(seconds);
    this.#svm.setClock(clock);
  }

  /** Changes the blockhash that LiteSVM derives durable nonces from. */
  renewNonces() {
    this.#svm.expireBlockhash();
  }

  /** @param {import("./transaction.mjs").Transaction} transaction @param {boolean} verifies */
  simulate(transaction, verifies) {
    this.#svm.setSigverify(verifies);
    return outcomeOf(this.#svm.simulateVersionedTransaction(transaction.bytes));
  }

  /** @param {import("./transaction.mjs").Transaction} transaction */
  execute(transaction) {
    this.#svm.setSigverify(true);
    for (const address of transaction.written) this.#cache.delete(address);
    return outcomeOf(this.#svm.sendVersionedTransaction(transaction.bytes));
  }
}

/**
 * @param {ReturnType<LiteSvm["sendVersionedTransaction"] | LiteSvm["simulateVersionedTransaction"]>} result
 * @returns {Outcome}
 */
function outcomeOf(result) {
  const meta = "meta" in result ? result.meta() : result;
  const hasFailed = result instanceof FailedTransactionMetadata;
  const err = hasFailed ? fromDebug(/err: (.*?), meta: /.exec(`${result}`)?.[1] ?? `${result}`) : null;
  return { err, logs: meta.logs(), units: Number(meta.computeUnitsConsumed()) };
}
