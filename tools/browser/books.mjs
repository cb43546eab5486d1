// A newcomer's first payment, and the totals of a day, in a real Chromium.
//
//     node tools/browser/books.mjs QUORATE TOOLS_DIR PICTURES_DIR

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { appendFileSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";

import { Home, PHONE, check, chromium } from "./kit.mjs";
import { follow as followLink } from "./navigation.mjs";

const OPTIONS = { timeout: 600_000 };
const HOUR = 3_600_000;

/** Starts a dev cluster. `visit` opens its pages in a time zone. */
async function open(t, flags) {
  const [home, browser, troubles] = [new Home(), await chromium(), []];
  t.after(() => browser.close().then(() => home.end()));
  const dev = await home.start(`dev --base-port 0 ${flags}`);
  const post = async (path, body) => {
    const headers = { authorization: `Bearer ${dev.ui.token}` };
    const answer = await fetch(`${dev.ui.url}/v1${path}`, { method: "POST", headers, body: JSON.stringify(body) });
    assert.equal(answer.status, 200, await answer.clone().text());
    return answer.json();
  };
  const visit = async (timezoneId) => {
    const page = await browser.newPage({ viewport: PHONE, timezoneId });
    page.setDefaultTimeout(30_000);
    page.on("pageerror", (error) => troubles.push(error.message));
    page.on("console", (said) => said.text().includes("Content Security") && troubles.push(said.text()));
    const sees = (where, hasText) => page.locator(where, { hasText }).first().waitFor();
    const follow = (name) => followLink(page, name).then(() => page.waitForLoadState());
    const press = (name) => page.getByRole("button", { name, exact: true }).click().then(() => page.waitForLoadState());
    await page.goto(dev.ui.link);
    await sees("#zone", timezoneId);
    return { page, sees, follow, press };
  };
  return { home, browser, dev, troubles, post, visit };
}

test("a newcomer", OPTIONS, async (t) => {
  const { home, browser, dev, troubles, post, visit } = await open(t, "--payments --history");
  const { page, sees, follow, press } = await visit("America/Los_Angeles");
  const { url } = dev.ui;
  const order = (txId, amount, memo) => ({ txId, memo, order: { payee: "acme", amount, asset: "USD" } });
  const review = async (id, amount = "120.50") => {
    await follow("New payment");
    await page.getByLabel("Reference, such as").fill(id);
    await page.getByLabel("Payee, by name").fill("acme");
    await page.getByLabel("Amount", { exact: true }).fill(amount);
    await page.getByLabel("Note for the approvers").fill("José García for O'Brien");
    await page.locator("#single select[name=asset]").selectOption("USD");
    await page.locator("#single button").click();
  };

  await t.test("finishes a payment as four trustees, without a terminal", async () => {
    await review("first");
    await press("Request 1 payment");
    await press("Approve");
    await sees(".standing", "Waiting for any 3 of node2, node3, node4, node5");
    await check(page, "newcomer-waiting", { dark: true });
    for (const trustee of ["node2", "node3", "node4"]) {
      await press(`Act as ${trustee}`);
      await sees("#me", `at ${trustee}`);
      await sees("h1", "120.50 USD to acme");
      await press("Approve");
      await page.waitForURL(/done=approve/);
      await sees(".facts", /Approved by.*you/);
    }
    await sees(".standing", "Paid");
    const { payments } = await post("/search", { text: "first" });
    assert.deepEqual(payments[0].approvedBy, ["node1", "node2", "node3", "node4"]);
    await press("Act as node1");
    await sees("#me", "at node1");
  });

  await t.test("is not sent to an operator, and gets a statement with lines", async () => {
    await follow("Payees");
    await sees("main", "As the operator, you add a payee");
    assert.doesNotMatch(await page.locator("main").textContent(), /ask your operator/i);
    await page.goto(`${url}/statement`);
    await sees("[aria-current]", "This month");
    await sees("#lines", "first");
  });

  await t.test("reads one form of date, and nothing of ballots", async () => {
    await review("second");
    await sees("[data-reason=LIKELY_DUPLICATE]", /first \(paid on \d+ \w{3} \d{4}, \d\d:\d\d P[SD]T\)/);
    await check(page, "newcomer-duplicate");
    await review("first", "130");
    await sees("[role=alert].bad:not(:empty)", /already approved.*was paid on \d+ \w{3} \d{4}/);
    assert.doesNotMatch(await page.locator("main").textContent(), /ballot|\d{4}-\d\d-\d\d/);
  });

  await t.test("finds names without their accents, and with either apostrophe", async () => {
    appendFileSync(join(dirname(dev.cluster.nodes[0].config), "data/address-book.toml"), '"Zoë O’Neil" = "dev:zoe"\n');
    await page.goto(`${url}/payments?q=${encodeURIComponent("garcia o’brien")}`);
    assert.deepEqual(await page.locator("tbody th a").allTextContents(), ["first"]);
    await page.goto(`${url}/payees?q=${encodeURIComponent("zoe o'neil")}`);
    await sees("#payees", "Zoë O’Neil");
  });

  await t.test("sees a declined payment outside the sum of open ones", async () => {
    await post("/requests", { items: [order("wish-1", "11"), order("wish-2", "22")] });
    for (const node of ["node1", "node2"]) {
      await page.goto(`${url}/payment?tx_id=wish-2`);
      await sees("h1", "22.00 USD");
      await home.run(`decline wish-2 --reason no --node ${node}`);
    }
    await page.goto(`${url}/payments?q=wish`);
    await sees("#sums", /^Open11\.00 USDDeclined22\.00 USD$/);
    await check(page, "newcomer-sums");
  });

  await t.test("requests an expired payment again, under its reference", async () => {
    await post("/requests", { items: [order("late", "33", "Too slow")], lifetimeMs: 3000 });
    await page.goto(`${url}/payment?tx_id=late`);
    await sees(".standing", "Expired");
    await check(page, "newcomer-expired");
    await follow("Overview");
    await sees("#attention li:has([href$='=late'])", /Expired.*33\.00 USD/);
    await check(page, "newcomer-attention");
    await page.locator("#attention [href$='=late']").click();
    await follow("Request it again");
    await sees("#corrected", "The expired request late was for 33 USD");
    await page.locator("#single button").click();
    await press("Request 1 payment");
    await sees(".standing", "Waiting for you, and for any 3");
    await sees(".facts", /Referencelate.*Too slow/);
  });

  await t.test("cannot act as another trustee through `quorate gateway`, even if it serves both", async () => {
    const own = dirname(dev.cluster.nodes[0].config);
    let config = `listen_addr = "127.0.0.1:0"\ncert_path = "${own}/node1.crt"\nkey_path = "${own}/node1.key"\n`;
    const tokens = { node1: randomBytes(24).toString("hex"), node2: randomBytes(24).toString("hex") };
    for (const [name, token] of Object.entries(tokens)) {
      writeFileSync(join(home.dir, `${name}.token`), token, { mode: 0o600 });
      config += `[callers.${name}]\ntoken_path = "${name}.token"\ncontext = "${name}"\noperator = true\n`;
    }
    writeFileSync(join(home.dir, "gateway.toml"), config);
    const gateway = await home.start("gateway --config gateway.toml");
    // The gateway has a node's TLS certificate, whose authority no browser knows.
    const { request } = await browser.newContext({ ignoreHTTPSErrors: true, extraHTTPHeaders: { authorization: `Bearer ${tokens.node1}` } });
    const inbox = await (await request.get(gateway.url)).text();
    assert.match(inbox, /Needs your approval/);
    assert.doesNotMatch(inbox, /act-as/);
    const answer = await request.post(`${gateway.url}/act-as`, { form: { trustee: "node2" }, maxRedirects: 0 });
    assert.deepEqual([answer.status(), answer.headers()["set-cookie"]], [404, undefined]);
  });
  assert.deepEqual(troubles, []);
});

test("a midnight between a payment's block and its confirmation", OPTIONS, async (t) => {
  const { home, dev, troubles, visit } = await open(t, "--nodes 1 --chain anvil");
  // The chain's clock jumps to the next full hour, which is midnight in one of the zones.
  const midnight = Math.ceil((Date.now() + 10_000) / HOUR) * HOUR;
  const hour = new Date(midnight).getUTCHours();
  const behind = hour > 12 ? hour - 24 : hour;
  const zone = behind === 0 ? "UTC" : `Etc/GMT${behind > 0 ? "+" : ""}${behind}`;
  const [before, day] = [midnight - 1, midnight].map((time) => new Date(time - behind * HOUR).toISOString().slice(0, 10));
  const { page, sees, follow } = await visit(zone);
  const pay = async (id) => {
    await home.run(`approve ${id} --yes`);
    await page.goto(`${dev.ui.url}/payment?tx_id=${id}`);
    await sees(".standing", "Paid");
  };
  const body = JSON.stringify({ jsonrpc: "2.0", id: 1, method: "evm_setNextBlockTimestamp", params: [midnight / 1000] });
  const answer = await fetch(dev.cluster.chain.rpc_url, { method: "POST", headers: { "content-type": "application/json" }, body });
  assert.equal((await answer.json()).error, undefined);
  await pay("inv-101");
  await pay("inv-102");
  const shownDate = new RegExp(`${Number(day.slice(8))} \\w{3} ${day.slice(0, 4)}`);
  await sees(".standing time", shownDate);
  const saved = async (link) => {
    const [download] = await Promise.all([page.waitForEvent("download"), follow(link)]);
    return { name: download.suggestedFilename(), text: readFileSync(await download.path(), "latin1") };
  };

  await t.test("a review and the plain history have the block's date before anybody has searched", async () => {
    writeFileSync(join(home.dir, "again.csv"), "id,payee,amount,asset\ninv-101,acme,1.25,ETH\n");
    const blockHour = `paid on ${new Date(midnight).toISOString().slice(0, 13).replace("T", " ")}:`;
    // A review waits only briefly for the chain, which a busy machine may not answer in time.
    let said = "";
    for (let left = 20; left > 0 && !said.includes(blockHour); left--) said = (await home.run("request --file again.csv --add-to-run --yes")).left_out[0].message;
    assert.ok(said.includes(blockHour), said);
    await page.goto(`${dev.ui.url}/history?confirmed=yes&from=${day}&to=${day}`);
    assert.equal(await page.locator("td.when time", { hasText: shownDate }).count(), 2);
  });

  await t.test("the pages, their export and the command have one total", async () => {
    await page.goto(`${dev.ui.url}/payments?stage=paid&from=${before}&until=${before}`);
    await sees(".empty", "No payments found");
    await page.goto(`${dev.ui.url}/payments?stage=paid&from=${day}&until=${day}`);
    await sees("#sums", /Paid13\.25 ETH/);
    assert.equal(await page.locator("td.when time", { hasText: shownDate }).count(), 2);
    await check(page, "books-day");
    const csv = await saved("Export what was paid (CSV)");
    assert.equal(csv.name, `payments-dev-${day}-to-${day}.csv`);
    assert.equal(csv.text.split(`,${day},${zone},\r\n`).length, 3, csv.text);
    const workbook = await saved("Export what was paid (Excel)");
    assert.deepEqual([workbook.name, workbook.text.slice(0, 2)], [`payments-dev-${day}-to-${day}.xlsx`, "PK"]);
    const exported = async (date) => (await home.run(`export --from ${date} --to ${date} --time-zone ${zone}`)).payments;
    assert.deepEqual((await exported(day)).map((payment) => payment.amount), ["12", "1.25"]);
    assert.deepEqual(await exported(before), []);
  });

  await t.test("the statement has the same total", async () => {
    await page.goto(`${dev.ui.url}/statement?from=${day}&to=${day}`);
    await sees("#assets", /agrees with the chain.*Payments13\.25/);
    await check(page, "books-statement");
    assert.equal((await saved("Download it for Excel")).name, `statement-dev-${day}-to-${day}.xlsx`);
  });

  await t.test("a transaction's hash finds its payment", async () => {
    const { payments } = await home.run("export --payee acme");
    await page.goto(`${dev.ui.url}/payments?q=${payments[0].transaction_hash}`);
    await sees("tbody", "inv-101");
    assert.deepEqual(await page.locator("tbody th a").allTextContents(), ["inv-101"]);
  });
  assert.deepEqual(troubles, []);
});
