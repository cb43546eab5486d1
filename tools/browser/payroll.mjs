// Two of three trustees pay three months of salaries in USDC, with a changed wallet, a decline and a
// shortage of money. The chain's balances say whether each person was paid the right amount.
//
//     node tools/browser/payroll.mjs QUORATE TOOLS_DIR PICTURES_DIR

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { DESKTOP, PHONE, check, chromium } from "./kit.mjs";
import { follow } from "./navigation.mjs";
import { Treasury } from "./treasury.mjs";

const wallet = (seed) => `0x${createHash("sha256").update(seed).digest("hex").slice(0, 40)}`;
const [AMARA, DIEGO, HANA, JONAS, MEI, YUSUF] = ["Amara", "Diego", "Hana", "Jonas", "Mei", "Yusuf"].map(wallet);
const HANAS_NEW = wallet("Hana's new wallet");
const BOOK = { "Amara Nwosu": AMARA, "Diego Ferreira": DIEGO, "Hana Sato": HANA, "Jonas Weber": JONAS };

/** An export of payroll software, in which four columns could be the amount. */
function payslips(rows) {
  const lines = rows.map(([name, to, net]) => [name, to, net * 1.25, net * 0.25, net, net * 2, "USDC"].join(","));
  return ["Employee,Wallet,Gross Pay,Tax,Net Pay,YTD Net,Currency", ...lines].join("\n");
}

/** Signs a person in to the pages of one trustee. */
async function person(browser, treasury, node, viewport, troubles) {
  const ui = await treasury.home.start(`ui --port 0 --no-open --context ${node}`);
  const page = await browser.newPage({ viewport, timezoneId: "UTC" });
  page.setDefaultTimeout(60_000);
  page.on("pageerror", (error) => troubles.push(error.message));
  page.on("console", (said) => said.text().includes("Content Security") && troubles.push(said.text()));
  await page.goto(ui.link);
  const press = (name) => page.getByRole("button", { name }).click();
  const choose = (text) => page.locator("input[type=file]").setInputFiles({ name: "payslips.csv", mimeType: "text/csv", buffer: Buffer.from(text) });
  return {
    page,
    press,
    choose,
    sees: (where, hasText) => page.locator(where, { hasText }).first().waitFor(),
    look: (name) => check(page, `payroll-${name}`),
    async upload(text, name) {
      await follow(page, "New payment");
      await choose(text);
      await page.getByLabel("Name of the run").fill(name);
      await press("Review the file");
    },
    async open(name) {
      await follow(page, "Runs");
      await page.getByRole("link", { name }).first().click();
    },
    async download(name) {
      const [file] = await Promise.all([page.waitForEvent("download"), follow(page, name)]);
      return readFileSync(await file.path(), "utf8");
    },
  };
}

test("three months of a payroll", { timeout: 900_000 }, async (t) => {
  const [treasury, browser, troubles] = [new Treasury(), await chromium(), []];
  t.after(() => browser.close().then(() => treasury.home.end()));
  let maker, second, third;
  async function beginDay(day, book) {
    for (const context of browser.contexts()) await context.close();
    await treasury.startOn(day);
    treasury.writeBooks(book);
    maker = await person(browser, treasury, "node1", DESKTOP, troubles);
    second = await person(browser, treasury, "node2", PHONE, troubles);
    third = await person(browser, treasury, "node3", PHONE, troubles);
  }
  async function approve(who, count) {
    await who.press(`Approve ${count}`);
    await who.sees("h1", `Approved ${count}`);
  }
  async function requestAndApprove(count) {
    await maker.press(`Request ${count}`);
    await follow(maker.page, "Open the run");
    await approve(maker, count);
  }
  const paid = Object.fromEntries([AMARA, DIEGO, HANA, HANAS_NEW, JONAS, MEI, YUSUF].map((address) => [address, 0]));
  async function pays(amounts, options) {
    for (const [address, amount] of Object.entries(amounts)) paid[address] += amount;
    await treasury.holds(paid, options);
  }
  const january = payslips([
    ["Amara Nwosu", AMARA, 6140],
    ["Diego Ferreira", DIEGO, 4876],
    ["Hana Sato", HANA, 5300],
    ["Mei Lin", MEI, 0],
    ["Jonas Weber", JONAS, 4220],
  ]);

  await t.test("in January, the requester chooses the column, and a row of 0 is left out", async () => {
    await beginDay("2026-01-23", {});
    await treasury.deposit(50_000);
    await maker.upload(january, "Salaries January");
    await maker.sees("#paid", /Which column do you pay\?.*Gross Pay\s25\s670.*Tax\s5\s134.*Net Pay\s20\s536.*YTD Net\s41\s072/s);
    assert.equal(await maker.page.locator("#paid :checked").count(), 0);
    assert.equal(await maker.page.getByLabel("The column Employee holds").inputValue(), "payee_name");
    await maker.look("columns");
    await maker.press("Review the file");
    await maker.sees("[role=alert]", "Choose the column that you pay");
    await maker.page.getByRole("radio", { name: "Net Pay" }).check();
    await maker.press("Review the file");
    await maker.sees("main", "Amount of zero");
    await maker.sees(".review th", /Hana Sato.*unverified/);
    await maker.look("review");
    await maker.page.locator("[name=accepted]").check();
    await requestAndApprove("4 payments");
  });

  await t.test("the approver chooses a column of their own file, and the net salaries are paid", async () => {
    await follow(second.page, "Overview");
    await second.sees("#runs", "Salaries January");
    await second.look("overview-waiting");
    await second.open("Salaries January");
    await second.sees(".review th", "Hana Sato");
    await second.look("run-open");
    await second.page.locator("summary", { hasText: "Compare with my file" }).click();
    await second.choose(january);
    await second.page.getByLabel("Name of the run").fill("Salaries January");
    await second.press(/^Compare/);
    await second.sees("#paid", "Which column do you pay?");
    assert.equal(await second.page.locator("#paid :checked").count(), 0, "the requester's choice is not used");
    await second.look("compare-columns");
    await second.page.getByRole("radio", { name: "YTD Net" }).check();
    await second.press(/^Compare/);
    await second.sees("main", "differs");
    assert.doesNotMatch(await second.page.locator("main").textContent(), /The run matches your file/);
    await second.look("compare-differs");
    await second.page.goBack();
    await second.page.getByRole("radio", { name: "Net Pay" }).check();
    await second.press(/^Compare/);
    await second.sees("main", "The run matches your file");
    await second.look("compare-matches");
    await second.page.locator("[name=accepted]").check();
    await approve(second, "4 payments");
    await pays({ [AMARA]: 6140, [DIEGO]: 4876, [HANA]: 5300, [JONAS]: 4220 });
  });

  await t.test("in February, Hana has a new wallet, Jonas has left and Yusuf has joined", async () => {
    await beginDay("2026-02-23", { ...BOOK, "Hana Sato": HANAS_NEW });
    await maker.open("Salaries January");
    await maker.look("run-paid");
    await follow(maker.page, "Pay this run again");
    await maker.sees("li", /Hana Sato.*Another wallet/s);
    const hana = maker.page.getByRole("checkbox", { name: /Hana Sato/ });
    assert.equal(await hana.isChecked(), false);
    await hana.check();
    await maker.page.getByRole("checkbox", { name: /Jonas Weber/ }).uncheck();
    await maker.page.getByLabel("Name of the new run").fill("Salaries February");
    await maker.page.getByText("Add a person").click();
    const newcomer = maker.page.getByRole("group", { name: "New person 1" });
    await newcomer.getByLabel("Name").fill("Yusuf Demir");
    await newcomer.getByLabel("Address").fill(YUSUF);
    await newcomer.getByLabel("Amount").fill("43200");
    await maker.look("again");
    await maker.press(/^Review$/);
    await maker.sees(".compared", /New address.*Hana Sato.*Yusuf Demir.*Left out.*Jonas Weber/s);
    await maker.look("again-review");
    await requestAndApprove("4 payments");
  });

  await t.test("a mistyped salary is declined, and its requester's first page says by whom and why", async () => {
    await third.open("Salaries February");
    await third.look("run-compared");
    await third.page.getByLabel("Details").first().check();
    await third.page.locator("tbody", { hasText: "Yusuf Demir" }).getByRole("link", { name: /^Decline/ }).click();
    await third.page.getByLabel("Reason").fill("His contract says 4,320.");
    await third.look("decline");
    await third.press("Decline 1 payment");
    await third.open("Salaries February");
    await approve(third, "3 payments");
    await pays({ [AMARA]: 6140, [DIEGO]: 4876, [HANAS_NEW]: 5300 });

    await follow(maker.page, "Overview");
    await maker.sees("#attention", /Declined.*Yusuf Demir.*node3.*His contract says 4,320/s);
    await maker.look("overview-declined");
    await maker.page.locator("#attention li", { hasText: "Yusuf Demir" }).locator(".button").click();
    await maker.sees("h1", "Yusuf Demir");
    await maker.look("payment-declined");
    await maker.open("Salaries February");
    await maker.sees(".standing", /Yusuf Demir.*node3/s);
    assert.equal(await maker.page.locator(".standing.good").count(), 0);
    await maker.look("run-declined");
  });

  await t.test("in March, paying January again is a doubt that names February", async () => {
    await beginDay("2026-03-23", { ...BOOK, "Hana Sato": HANAS_NEW, "Yusuf Demir": YUSUF });
    await maker.open("Salaries January");
    await maker.sees("#later", "Salaries February");
    await maker.look("run-repeated");
    await follow(maker.page, "Pay this earlier run again anyway");
    await maker.page.getByLabel("Name of the new run").fill("February salaries");
    await maker.press(/^Review$/);
    await maker.sees("main", /The same period may be paid twice.*Salaries February/s);
    await maker.look("again-earlier");
    await maker.page.locator("[name=accepted]").check();
    await maker.press("Request 3 payments");
    await second.open("February salaries");
    await second.sees("main", /The same period may be paid twice.*Salaries February/s);
    await second.look("run-earlier");
    await maker.open("February salaries");
    await follow(maker.page, "Cancel the run…");
    await maker.press("Cancel 3");
    await maker.sees("h1", "Cancelled");
  });

  const march = (amaras, diegos) => payslips([
    ["Amara Nwosu", amaras, 6140],
    ["Diego Ferreira", diegos, 5012],
    ["Hana Sato", HANAS_NEW, 5300],
    ["Yusuf Demir", YUSUF, 8640],
  ]);
  async function uploadAfterFebruary(text) {
    await maker.open("Salaries February");
    await follow(maker.page, "Pay this run again");
    // The fold opens by itself if the browser has kept what was typed into it.
    await maker.page.waitForLoadState();
    if (!(await maker.page.getByLabel("Name of the run").isVisible())) await maker.page.getByText("Take the rows from a file instead").click();
    await maker.choose(text);
    await maker.page.getByLabel("Name of the run").fill("Salaries March");
    await maker.press("Review the file");
    await maker.sees("#reading", "Read as last time");
  }

  await t.test("two wallets that have changed places are a doubt", async () => {
    await uploadAfterFebruary(march(DIEGO, AMARA));
    await maker.sees("main", /Another wallet than before.*Amara Nwosu.*belongs to .Diego Ferreira/s);
    await maker.look("swapped");
  });

  await t.test("the first page names the sum to deposit, and the rest is paid when it arrives", async () => {
    await uploadAfterFebruary(march(AMARA, DIEGO));
    await maker.look("review-short");
    await requestAndApprove("4 payments");
    await second.open("Salaries March");
    await approve(second, "4 payments");
    // The account has 13,148 USDC, and the run needs 25,092.
    await follow(maker.page, "Overview");
    await maker.sees("#attention", /Short of money.*11\s944\.00 USDC/s);
    await maker.look("overview-short");
    await maker.open("Salaries March");
    await maker.sees(".standing", /waiting for money.*11\s944\.00 USDC/s);
    await maker.look("run-short");
    await treasury.deposit(30_000);
    await pays({ [AMARA]: 6140, [DIEGO]: 5012, [HANAS_NEW]: 5300, [YUSUF]: 8640 });
    await follow(maker.page, "Overview");
    await maker.sees("#available", /18\s056\.00 USDC/);
    await maker.look("overview-paid");
  });

  await t.test("a run is found by its name and exported, and a payment has a receipt", async () => {
    await follow(maker.page, "Runs");
    await maker.sees("main", /Salaries March.*February salaries.*Salaries February.*Salaries January/s);
    await maker.look("runs");
    await maker.page.getByLabel("Name of the run").fill("march");
    await maker.press("Search");
    await maker.page.getByRole("link", { name: "Salaries January" }).waitFor({ state: "detached" });
    await follow(maker.page, "Salaries March");
    const lines = (await maker.download(/CSV/)).trim().split("\r\n").slice(1);
    assert.deepEqual(lines.map((line) => line.split(",").at(-1)), Array(4).fill("Salaries March"));

    await follow(maker.page, "Payments");
    await maker.page.getByRole("searchbox").fill("Hana");
    await maker.press("Search");
    await maker.page.getByText("Diego Ferreira").first().waitFor({ state: "detached" });
    await maker.look("payments");
    const found = (await maker.download(/CSV/)).trim().split("\r\n").slice(1);
    assert.deepEqual(found.map((line) => line.split(",")[1].toLowerCase()).toSorted(), [HANA, HANAS_NEW, HANAS_NEW].toSorted());
    await maker.page.getByRole("link", { name: /^salaries-march/ }).click();
    await maker.look("payment-paid");
    await follow(maker.page, "Receipt");
    await maker.sees("#receipt", /5\s300\.00 USDC.*Paid on.*Hana Sato.*Salaries March/s);
    await maker.look("receipt");
  });
  assert.deepEqual(troubles, []);
});
