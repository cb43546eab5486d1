// Two trustees live through two months of a payroll: the first upload, a correction, and paying it again.
//
//     node tools/browser/months.mjs QUORATE TOOLS_DIR PICTURES_DIR

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { DESKTOP, Home, MARKUP, PHONE, check, chromium } from "./kit.mjs";
import { follow } from "./navigation.mjs";

const address = (number) => `0x${String(number).repeat(40).slice(0, 40)}`;
const BOOK = { Zoe: address(11), Ann: address(22), Ben: address(33), Cy: address(44), Dee: address(55) };
const JANUARY = `Salaries January ${MARKUP}`;

async function person(browser, viewport, troubles, ui) {
  const page = await browser.newPage({ viewport, timezoneId: "UTC" });
  page.setDefaultTimeout(60_000);
  page.on("pageerror", (error) => troubles.push(error.message));
  page.on("console", (said) => said.text().includes("Content Security") && troubles.push(said.text()));
  await page.goto(ui.url);
  await page.getByLabel("Token").fill(ui.token);
  await page.keyboard.press("Enter");
  const press = (name) => page.getByRole("button", { name }).click();
  const choose = (rows) => page.getByLabel("Spreadsheet").setInputFiles({ name: "pay.csv", mimeType: "text/csv", buffer: Buffer.from(rows.join("\n")) });
  return {
    page,
    press,
    choose,
    sees: (where, hasText) => page.locator(where, { hasText }).first().waitFor(),
    async upload(rows, name = "") {
      await follow(page, "New payment");
      await choose(rows);
      await page.getByLabel("Name of the run").fill(name);
      await press("Review the file");
    },
    async open(name) {
      await follow(page, "Overview");
      await page.locator("#runs").getByRole("link", { name }).click();
    },
  };
}

/** Ticks the rows that start unticked, and accepts their doubts. */
async function acceptAll(page) {
  await page.getByLabel("I have read the warnings").check();
  for (const box of await page.locator("[name=row]").all()) await box.check();
}

test("two months of a payroll", { timeout: 600_000 }, async (t) => {
  const [home, browser, troubles] = [new Home(), await chromium(), []];
  t.after(() => browser.close().then(() => home.end()));
  const dev = await home.start("dev --base-port 0 --nodes 2 --threshold 2 --chain anvil");
  const writeBooks = (book) => {
    const text = Object.entries(book).map(([name, to]) => `payees.${name} = "${to}"\n`);
    for (const { config } of dev.cluster.nodes) writeFileSync(join(dirname(config), "data/address-book.toml"), text.join(""));
  };
  writeBooks(BOOK);
  const maker = await person(browser, DESKTOP, troubles, await home.start("ui --port 0 --no-open --context node1"));
  const other = await person(browser, PHONE, troubles, await home.start("ui --port 0 --no-open --context node2"));

  /** Waits until no payment is under way and the chain has these balances, in hundredths of an ether. */
  async function holds(expected) {
    const balance = async (to) => {
      const body = JSON.stringify({ jsonrpc: "2.0", id: 1, method: "eth_getBalance", params: [to, "latest"] });
      const answer = await fetch(dev.cluster.chain.rpc_url, { method: "POST", headers: { "content-type": "application/json" }, body });
      return Number(BigInt((await answer.json()).result) / 10n ** 16n);
    };
    for (let left = 240; left > 0; left--) {
      const { payments } = await home.run("inbox --all");
      if (payments.every((payment) => payment.status === "OPEN" && payment.approved_by.length < 2)) break;
      await sleep(250);
    }
    assert.deepEqual(await Promise.all([11, 22, 33, 44, 55, 66].map((number) => balance(address(number)))), expected);
  }
  const sheet = (rows) => ["Name,Wallet,Net Salary,Token", ...rows.map(([name, to, amount]) => `${name},${to},${amount},ETH`)];
  let january;

  await t.test("the first upload shows the file, and an error keeps it", async () => {
    await follow(maker.page, "New payment");
    const [template] = await Promise.all([maker.page.waitForEvent("download"), follow(maker.page, "the template")]);
    assert.equal(template.suggestedFilename(), "payments-template.csv");
    await maker.upload(sheet([["Zoe", BOOK.Zoe, 0.11], ["Ann", BOOK.Ann, 3.8], ["Ben", BOOK.Ben, 0.33], ["Cy", BOOK.Cy, 0.44], [MARKUP, BOOK.Dee, 0.55]]));
    await maker.sees("h1", "What do the columns hold?");
    const chosen = await maker.page.locator("#columns select").evaluateAll((all) => all.map((menu) => menu.value));
    assert.deepEqual(chosen, ["payee_name", "payee", "amount", "asset"]);
    await maker.page.getByLabel("The column Name holds").selectOption("Note");
    await check(maker.page, "month-columns", { dark: true });
    await maker.press("Review the file");
    await maker.sees("#errors", "Name of the run");
    await check(maker.page, "month-error");
    await maker.page.getByLabel("Name of the run").fill(JANUARY);
    await maker.press("Review the file");
    await maker.sees("h1", "Request 5 payments?");
    await check(maker.page, "month-review");
    await maker.press("Request 5 payments");
    await follow(maker.page, "Open the run");
    january = maker.page.url();
    await maker.sees("h1", JANUARY);
    await maker.press("Approve 5 payments");
    await maker.sees("h1", "Approved 5 payments");
  });

  await t.test("a corrected file replaces its run, and the rest keeps its approvals", async () => {
    await maker.upload(sheet([["Zoe", BOOK.Zoe, 0.11], ["Ann", BOOK.Ann, 0.38], ["Ben", address(66), 0.33], [MARKUP, BOOK.Dee, 0.55]]), JANUARY);
    await maker.sees(".compared", "1 changed, 1 added, 2 dropped, 2 unchanged");
    await maker.sees("#reading", "Read as last time");
    await check(maker.page, "month-corrected", { dark: true });
    await maker.press("Replace the run…");
    await maker.sees("h1", "Cancel 3 and request 2 payments?");
    await check(maker.page, "month-replace");
    await maker.press("Cancel 3 and request 2 payments");
    await maker.sees("#cancelled", "Cancelled 3 payments");
    await maker.page.goto(january);
    await maker.press("Approve 2 payments");
    await maker.sees("h1", "Approved 2 payments");

    await follow(other.page, "Overview");
    await other.sees("#runs", /Salaries January.*unverified name.*4 payments/);
    await check(other.page, "month-inbox");
    await other.open(JANUARY);
    await other.sees("h1", "unverified name");
    await other.sees("main", "Run of 4 payments, and 3 cancelled");
    const amounts = await other.page.locator(".review td.sum").allTextContents();
    assert.deepEqual(amounts, ["0.11 ETH", "0.38 ETH", "0.33 ETH", "0.55 ETH"], "the rows have the order of the file");
    await check(other.page, "month-run");
    await other.press("Approve 4 payments");
    await other.sees("h1", "Approved 4 payments");
    await holds([11, 38, 0, 0, 55, 33]);
  });

  await t.test("the run is paid again, and the other trustee sees what differs", async () => {
    writeBooks({ ...BOOK, Cy: address(77), Zoe: address(44) });
    await maker.page.goto(january);
    await follow(maker.page, "Pay this run again");
    await maker.sees("li", /Zoe.*New address/);
    // Ben's name is only the note of his row, and the book has another wallet for it.
    const ben = maker.page.getByRole("checkbox", { name: /^Ben/ });
    assert.equal(await ben.isChecked(), false);
    await ben.check();
    await maker.page.getByLabel("As last time").check();
    await maker.page.getByLabel("Name of the new run").fill(JANUARY.toUpperCase());
    await maker.page.getByLabel("Amount for Ann").fill("0.4");
    await maker.page.getByRole("checkbox", { name: /^Dee/ }).uncheck();
    await maker.press("Review");
    await maker.sees("#errors", "a name that no run has had");
    await check(maker.page, "month-again");
    await maker.page.getByLabel("Name of the new run").fill("Salaries February");
    await maker.press("Review");
    await maker.page.getByLabel("I have read the warnings").check();
    await maker.press("Request 3 payments");
    await follow(maker.page, "Open the run");
    await acceptAll(maker.page);
    await maker.press("Approve 3 payments");
    await maker.sees("h1", "Approved 3 payments");

    await other.open("Salaries February");
    await other.sees(".compared", /2 changed, 0 new, 1 left out, 1 the same.*0\.38 ETH.*0\.40 ETH.*New address.*Left out.*Dee/s);
    await other.sees(".finding", "Possible duplicate");
    await check(other.page, "month-compared", { dark: true });
    await acceptAll(other.page);
    await other.press("Approve 3 payments");
    await other.sees("h1", "Approved 3 payments");
    await holds([11, 78, 0, 11, 55, 66]);
  });

  await t.test("the numbers of employees skip no salary, and invoices need new numbers", async () => {
    const payroll = (note) => ["ID,payee,amount,asset,memo", `E101,Ann,0.01,ETH,${note}`, `E102,Ben,0.02,ETH,${note}`];
    await maker.upload(payroll("Bonus January"));
    await maker.press("Request 2 payments");
    const bonus = await maker.page.getByRole("link", { name: "Open the run" }).evaluate((link) => link.href);
    await home.run("approve E101 E102 --yes");
    await home.run("approve E101 E102 --yes --node node2");
    await holds([11, 79, 2, 11, 55, 66]);
    await maker.upload(payroll("Bonus January"));
    await maker.sees(".finding", /Already requested \(2\).*paid on .* as Bonus January/s);
    await check(maker.page, "month-repeated");

    await maker.upload(payroll("Bonus February"));
    await maker.sees("#questions", /will not be paid now.*paid on .* as Bonus January/s);
    await check(maker.page, "month-questions");
    await maker.page.getByLabel("Every row is").selectOption("A further payment");
    await maker.press("Continue");
    await maker.sees("h1", "Request 2 payments?");
    await check(maker.page, "month-further");
    await maker.page.goBack();
    await maker.page.getByLabel("The column ID holds").selectOption("Not read");
    await maker.page.getByLabel("Name of the run").fill("Bonus February");
    await maker.press("Review the file");
    await maker.sees(".review", "bonus-february-ann-eth");
    await maker.press("Request 2 payments");
    await maker.sees("h1", "Requested 2 payments");
    // A list of invoices can have the same headings, so this choice is shown again before it applies.
    await maker.upload(payroll("Bonus March"), "Bonus March");
    await maker.sees("h1", "What do the columns hold?");
    assert.equal(await maker.page.getByLabel("The column ID holds").inputValue(), "");

    await maker.page.goto(bonus);
    await follow(maker.page, "Pay this run again");
    await maker.page.getByLabel("Name of the new run").fill("Bonus March");
    await maker.page.getByLabel("New number after E101").fill("e101");
    await maker.press("Review");
    await maker.sees("#errors", /E101 for Ann needs a new number.*E102 for Ben needs a new number/s);
    await check(maker.page, "month-numbers");
  });

  await t.test("fifty unknown addresses fit a phone, and a look-alike starts unticked", async () => {
    const unknown = Array.from({ length: 49 }, (_, at) => `u-${at},0x${String(7_001 + at * 37).repeat(10)},0.00${100 + at},ETH`);
    await maker.upload(["invoice no,payee,amount,asset", ...unknown, `alike,0x2222${"9".repeat(32)}2222,0.001,ETH`], "Grants");
    const numbers = maker.page.getByLabel("The column invoice no holds");
    assert.equal(await numbers.inputValue(), "invoice");
    await numbers.selectOption("Not read");
    await maker.press("Review the file");
    await maker.press("Request 50 payments");
    await other.open("Grants");
    await other.sees(".finding", "Look-alike address");
    const boxes = other.page.locator("[name=row]");
    assert.deepEqual([await boxes.first().isChecked(), await boxes.last().isChecked()], [true, false]);
    await check(other.page, "month-unknown");
    const height = await other.page.evaluate(() => document.documentElement.scrollHeight);
    assert.ok(height <= 6 * PHONE.height, `the page is ${height} pixels high`);
    await other.page.getByLabel("Details").check();
    await other.page.getByRole("link", { name: /^Decline Grants-2222/ }).click();
    await other.press("Decline 1 payment");
    await other.open("Grants");
    await other.sees(".decide", "Approve 49 payments");
    assert.equal(await other.page.locator("[name=row]:checked").count(), 49);
  });
  assert.deepEqual(troubles, []);
});
