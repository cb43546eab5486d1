// The frame, the inbox and the search over two accounts, in a real Chromium.
//
//     node tools/browser/lists.mjs QUORATE TOOLS_DIR PICTURES_DIR

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";

import { DESKTOP, Home, MARKUP, PHONE, check, chromium, refresh } from "./kit.mjs";
import { follow as followLink } from "./navigation.mjs";

const LONG = "INV-2026-12-NORTHERN-EUROPE-000123456789";
const item = (txId, amount, asset, memo, payee = "acme") => ({ txId, memo, order: { payee, amount, asset } });

test("two accounts", { timeout: 600_000 }, async (t) => {
  const [home, browser, troubles] = [new Home(), await chromium(), []];
  t.after(() => browser.close().then(() => home.end()));
  const dev = await home.start("dev --base-port 0 --nodes 1 --chain anvil,bitcoin");
  const [{ url, token }, own] = [dev.ui, dirname(dev.cluster.nodes[0].config)];
  const page = await browser.newPage({ viewport: PHONE, timezoneId: "Asia/Tokyo" });
  page.setDefaultTimeout(30_000);
  page.on("pageerror", (error) => troubles.push(error.message));
  page.on("console", (said) => said.text().includes("Content Security") && troubles.push(said.text()));
  const post = async (path, body) => {
    const answer = await fetch(url + path, { method: "POST", headers: { authorization: `Bearer ${token}` }, body: JSON.stringify(body) });
    assert.equal(answer.status, 200, await answer.clone().text());
    return answer.json();
  };
  const sees = (where, hasText) => page.locator(where, { hasText }).first().waitFor();
  const follow = (name) => followLink(page, name).then(() => page.waitForLoadState());
  const press = (name) => page.getByRole("button", { name }).first().click().then(() => page.waitForLoadState());
  const box = (id) => page.getByLabel(`Select ${id}`);
  const ids = () => page.locator("tbody th a").allTextContents();
  await page.goto(dev.ui.link);
  await sees("#zone", "Asia/Tokyo");

  await t.test("a run over both accounts is one row, and ticks survive a refresh and Back", async () => {
    await box("inv-101").check();
    await box("inv-102").check();
    const items = Array.from({ length: 48 }, (_, at) => item(`dec-${at + 10}`, `0.${at + 10}`, "ETH", "December"));
    const { run } = await post("/v1/requests", { items });
    await post("/accounts/bitcoin/v1/requests/rows", { expiresMs: run.expiresMs, items: ["dec-58", "dec-59"].map((id) => item(id, "0.125", "BTC")) });
    await post("/v1/requests", { items: [item(LONG, "1250.000000000000000001", "ETH", MARKUP)] });
    await refresh(page);
    await sees("#runs tr", /50 payments.*\d exceptions.*expires.*16\.08 ETH.*anvil.*0\.25 BTC.*bitcoin/);
    await sees("tr", /1\s250\.000000000000000001 ETH/);
    await sees("#count", "57");
    assert.equal(await page.locator(":focus").getAttribute("aria-label"), "Select inv-102");
    assert.ok((await page.locator("body > header").boundingBox()).height <= 92);
    await page.evaluate(() => scrollTo(0, 0));
    await check(page, "inbox-accounts", { dark: true });
    await press("Approve 2…");
    await page.waitForURL(/review/);
    await page.goBack();
    assert.equal(await page.locator("tbody :checked").count(), 2);
    await press("Approve 2…");
    await press("Approve 2 payments");
    await follow("Overview");
    await sees("#count", "55");
    // This page begins after the run on one account, and before it on the other.
    await page.goto(`${url}/?skip=2`);
    await sees("#runs", "50 payments");
  });

  await t.test("one search covers both accounts, at both sizes", async () => {
    await page.goto(`${url}/payments?stage=paid`);
    await sees("#sums", /Paid.*13\.25 ETH/);
    for (const size of [DESKTOP, PHONE]) {
      await page.setViewportSize(size);
      await follow("Payments");
      for (const [text, found] of [[MARKUP, [LONG]], ["0.37", ["dec-37"]], ["globex", ["inv-102", "bitcoin-inv-102"]]]) {
        await page.getByRole("searchbox").fill(text);
        await press("Search");
        assert.deepEqual(await ids(), found);
      }
    }
    await follow("Last month");
    await sees(".empty", "No payments found");
    await check(page, "search-empty");
    await page.goto(`${url}/payments?q=inv`);
    await follow("This year");
    await check(page, "search", { dark: true });
    const [download] = await Promise.all([page.waitForEvent("download"), follow("anvil: Export what was paid (CSV)")]);
    assert.match(new Date(Number(new URL(download.url()).searchParams.get("from_ms"))).toISOString(), /12-31T15:00/);
    assert.match(readFileSync(await download.path(), "utf8"), /inv-101.*ETH.*1\.25.*0x[0-9a-f]{64}/);
    await page.goto(`${url}/history?sort=-amount&asset=eth&payee=e&confirmed=yes`);
    assert.deepEqual(await ids(), ["inv-102", "inv-101"]);
  });

  await t.test("the pages of a search have each payment once", async () => {
    await follow("Payments");
    const first = await ids();
    await follow("Next page");
    const all = [...first, ...(await ids())];
    assert.deepEqual([first.length, all.length, new Set(all).size], [50, 57, 57]);
  });

  await t.test("an idle page transfers less than 1 kB a second, with all headers", async () => {
    const began = Date.now();
    await follow("Payments");
    let bytes = 0;
    for (let left = 2; left > 0; left--) {
      const answer = await page.waitForResponse((it) => "x-refresh" in it.request().headers());
      assert.equal(answer.status(), 304);
      bytes += JSON.stringify([answer.url(), await answer.request().allHeaders(), await answer.allHeaders()]).length;
    }
    t.diagnostic(`${bytes} bytes in ${Date.now() - began} ms`);
    assert.ok(bytes < Date.now() - began);
  });

  await t.test("the accounts have their balances, and a new account's statement opens on this month", async () => {
    await follow("Accounts");
    await sees("#assets", /anvil.*\d ETH.*bitcoin.*\d BTC/);
    await check(page, "accounts");
    await follow("Statement");
    await sees("[aria-current]", "This month");
    await follow("This year");
    await sees("main", /13\.25.*JST.*inv-101/s);
    await check(page, "statement");
  });

  await t.test("ticks and text survive the end of a sign-in, whether a refresh or a form meets it", async () => {
    const signInAfter = async (meet) => {
      await page.request.post(`${url}/leave`);
      await meet();
      await page.getByLabel("Token").fill(token);
      await press(/^Sign in$/);
    };
    await follow("Overview");
    await box("inv-103").check();
    await signInAfter(() => refresh(page).then(() => follow("Sign in again")));
    assert.ok(await box("inv-103").isChecked());
    await follow("New payment");
    await page.getByLabel(/^Note/).fill(MARKUP);
    await signInAfter(() => page.getByLabel(/^Note/).evaluate((it) => it.form.submit()));
    assert.equal(await page.getByLabel(/^Note/).inputValue(), MARKUP);
  });

  await t.test("a requester is offered only what it may do, and reads no message for programs", async () => {
    await home.run(`certs issue --name rita --role requester --node-id node1 --dir ${own}`);
    const ui = await home.start(`ui --no-open --cert ${own}/rita.crt --key ${own}/rita.key`);
    await page.goto(ui.link);
    await sees("h2", "Open payments");
    assert.equal(await page.locator("#pause, [name=pick], footer a").count(), 0);
    for (const [method, path, text] of [["POST", "act?do=pause", /Your role/], ["GET", "payment?tx_id=typo", /no payment/], ["GET", "a/b", /no page/]]) {
      const said = await (await page.request.fetch(`${ui.url}/${path}`, { method })).text();
      assert.match(said, text);
      assert.doesNotMatch(said, /spiffe|openapi|that vote|do=pause/);
    }
  });

  await t.test("every page shows a mistake in the policy, and a pause until it ends", async () => {
    await page.goto(url);
    writeFileSync(join(own, "data/policy.toml"), "colour = 1\n");
    await sees("#banner", /not in force.*line 1.*colour/);
    await follow("Pause");
    await page.getByLabel("Reason").fill(MARKUP);
    await check(page, "pause");
    await press("Pause");
    await follow("Back to the overview");
    await sees("#banner", /paused on anvil, bitcoin/);
    await follow("anvil: Resume…");
    await press("Resume");
    await follow("Overview");
    await sees("#banner", /paused on bitcoin/);
  });

  await t.test("the pages work while the first account is down", async () => {
    await home.run("dev stop node1 --account anvil");
    for (const name of ["Accounts", "Payments", "Overview"]) {
      await follow(name);
      await sees("main", /anvil is missing.*BTC/s);
    }
    await sees("#count", "5+");
    await check(page, "account-down");
    await follow("New payment");
    await sees("h1", "New payment");
    await page.goto(`${url}/payment?tx_id=inv-101`);
    await follow("Pause");
    await sees("h1", "on all accounts");
  });
  assert.deepEqual(troubles, []);
});
