// Three trustees who pay USDC on anvil, on any day of the calendar.
//
// No setting moves a node's clock, so libfaketime does it for the nodes, the chain and the gateways.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";

import { Home } from "./kit.mjs";

const USDC = "0xA0b86991c6218b36c1d19D4a2e9Eb0cE3606eB48";
const UNITS_PER_CENT = 10_000n;
// A token with `balanceOf` and `transfer`, which answers any other call with its 6 decimals. It stores each
// balance at its owner's address.
const USDC_CODE = [
  "0x5f3560e01c806370a082311460215763a9059cbb1460295760065b5f5260205ff35b60043554601a56",
  "5b6024358033541060745780335403335580600435540160043555",
  "5f52600435337fddf252ad1be2c89b69c2b068fc378daa952ba7f163c4a11628f55a4df523b3ef60205fa36001601a565b5f5ffd",
].join("");

const word = (number) => `0x${BigInt(number).toString(16).padStart(64, "0")}`;

export class Treasury {
  home = new Home();
  #cluster;

  /** Stops everything, and starts the cluster again at 9:00 UTC on a day such as 2026-01-23. */
  async startOn(day) {
    const seconds = Math.round((Date.parse(`${day}T09:00:00Z`) - Date.now()) / 1000);
    // The program `faketime` passes no signal on, so it only says where its library is.
    const library = execFileSync("faketime", ["-m", "-f", "+0", "printenv", "LD_PRELOAD"], { encoding: "utf8" });
    await this.home.stop({ LD_PRELOAD: library.trim(), FAKETIME: seconds < 0 ? `${seconds}` : `+${seconds}`, FAKETIME_DONT_FAKE_MONOTONIC: "1" });
    this.#cluster = (await this.home.start("dev --base-port 0 --nodes 3 --threshold 2 --chain anvil")).cluster;
    await this.#ask("anvil_setCode", USDC, USDC_CODE);
  }

  async #ask(method, ...params) {
    const body = JSON.stringify({ jsonrpc: "2.0", id: 1, method, params });
    const answer = await fetch(this.#cluster.chain.rpc_url, { method: "POST", headers: { "content-type": "application/json" }, body });
    const { result, error } = await answer.json();
    assert.equal(error, undefined, method);
    return result;
  }

  /** Gives every trustee an address book with USDC and these payees. */
  writeBooks(payees) {
    const lines = Object.entries(payees).map(([name, address]) => `${JSON.stringify(name)} = "${address}"\n`);
    for (const { config } of this.#cluster.nodes) {
      const dir = join(dirname(config), "data");
      writeFileSync(join(dir, "address-book.toml"), `[tokens.USDC]\naddress = "${USDC}"\ndecimals = 6\n\n[payees]\n${lines.join("")}`);
    }
  }

  async #units(address) {
    return BigInt(await this.#ask("eth_getStorageAt", USDC, word(address), "latest"));
  }

  /** Adds whole USDC to the paying account. */
  async deposit(amount) {
    const { account } = this.#cluster.chain;
    const units = (await this.#units(account)) + BigInt(amount) * 100n * UNITS_PER_CENT;
    await this.#ask("anvil_setStorageAt", USDC, word(account), word(units));
  }

  /** Waits until no approved payment is left, and then compares the chain's balances with those of these addresses. */
  async holds(expected, { waiting = 0 } = {}) {
    const balances = async () => {
      const read = Object.keys(expected).map(async (address) => [address, Number((await this.#units(address)) / UNITS_PER_CENT) / 100]);
      return Object.fromEntries(await Promise.all(read));
    };
    const underWay = async () => {
      const { payments } = await this.home.run("inbox --all");
      return payments.filter((payment) => payment.status !== "OPEN" || payment.approved_by.length >= 2).length;
    };
    const deadline = Date.now() + 90_000;
    while (Date.now() < deadline) {
      if (isDeepStrictEqual(await balances(), expected) && (await underWay()) === waiting) break;
      await sleep(500);
    }
    assert.deepEqual(await balances(), expected);
    assert.equal(await underWay(), waiting, "approved payments that are not paid");
  }
}
