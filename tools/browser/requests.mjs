// Requests, reviews and approves payments in the pages, in a real Chromium.
//
//     node tools/browser/requests.mjs QUORATE TOOLS_DIR PICTURES_DIR

import assert from "node:assert/strict";
import { appendFileSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";

import { DESKTOP, Home, MARKUP, PHONE, check, chromium, refresh } from "./kit.mjs";
import { follow as followLink } from "./navigation.mjs";

const ACME = "0x70997970C51812dc3A010C7d01b50e0d17dc79C8";
const TOKEN = `0x${"11".repeat(20)}`;
// This contract answers balanceOf with 50,000 tokens, decimals with 6, and every other call with true.
const TOKEN_CODE = "0x36602414640ba43b73ff02366004146005020160010160005260206000f3";
const OPTIONS = { timeout: 600_000 };

/** Starts a dev cluster of three, with a page for node1 and the HTTP API of node2. */
async function open(t, flags, javaScriptEnabled) {
  const [home, browser, troubles] = [new Home(), await chromium(), []];
  t.after(() => browser.close().then(() => home.end()));
  const dev = await home.start(`dev --base-port 0 --nodes 3 --threshold 2 ${flags}`.trim());
  const colleague = await home.start("ui --no-open --context node2");
  const page = await browser.newPage({ viewport: PHONE, javaScriptEnabled, permissions: ["clipboard-read", "clipboard-write"] });
  page.setDefaultTimeout(30_000);
  page.on("dialog", (dialog) => troubles.push(dialog.message()));
  page.on("pageerror", (error) => troubles.push(error.message));
  page.on("console", (said) => said.text().includes("Content Security") && troubles.push(said.text()));
  await page.goto(dev.ui.link);
  const post = async (path, body) => {
    const headers = { authorization: `Bearer ${colleague.token}` };
    const answer = await fetch(`${colleague.url}/v1${path}`, { method: "POST", headers, body: JSON.stringify(body) });
    assert.equal(answer.status, 200, await answer.clone().text());
    return answer.json();
  };
  const sees = (where, hasText) => page.locator(where, { hasText }).first().waitFor();
  const follow = (name) => followLink(page, name);
  const press = (name) => page.getByRole("button", { name }).click();
  const upload = async (text, button) => {
    await follow("New payment");
    await page.getByLabel("Spreadsheet").setInputFiles({ name: "march.csv", mimeType: "text/csv", buffer: Buffer.from(text) });
    await press(button);
  };
  return { home, dev, page, troubles, post, sees, follow, press, upload };
}

test("payments on Ethereum", OPTIONS, async (t) => {
  const { home, dev, page, troubles, post, sees, follow, press, upload } = await open(t, "--chain anvil", true);
  const body = JSON.stringify({ jsonrpc: "2.0", id: 1, method: "anvil_setCode", params: [TOKEN, TOKEN_CODE] });
  await fetch(dev.cluster.chain.rpc_url, { method: "POST", headers: { "content-type": "application/json" }, body });
  for (const { config } of dev.cluster.nodes) {
    appendFileSync(join(dirname(config), "data/address-book.toml"), `[tokens.USDC]\naddress = "${TOKEN}"\ndecimals = 6\n`);
  }
  const box = (id) => page.getByLabel(`Select ${id}`);
  const order = (txId, amount, memo) => ({ txId, memo, order: { payee: "acme", amount, asset: "USDC" } });
  const requestAndApprove = async (items) => {
    const { payments } = await post("/requests", { items });
    await post("/requests/answers?act=approve", { requests: payments.map(({ txId, digest }) => ({ txId, digest })) });
  };
  const fitsOneScreen = async () => {
    const primary = page.locator("main :is(button:not(.quiet, .copy), .primary):visible");
    assert.deepEqual(await primary.allTextContents(), ["Approve"]);
    const { y, height } = await primary.boundingBox();
    assert.ok(y + height <= PHONE.height, `the button ends at ${y + height}`);
  };

  await t.test("the form keeps what was typed after an error and Back, until it is requested", async () => {
    await follow("New payment");
    await page.getByLabel("Reference, such as").fill("inv-17");
    await page.getByLabel(/^Payee/).fill("acme");
    await page.getByLabel(/^Amount/).fill("1,250");
    await page.getByRole("combobox", { name: /^Asset/ }).selectOption("USDC");
    await page.getByLabel(/^Note/).fill(MARKUP);
    await press(/^Review$/);
    await sees(".notice.bad", "1,250");
    await check(page, "new");
    await page.getByLabel(/^Amount/).fill("1250.50");
    await press(/^Review$/);
    await sees("h1", "Request 1 payment?");
    await page.goBack();
    await press(/^Review$/);
    await sees(".payment", new RegExp(`1.250.50 USDC to acme.*${ACME}`));
    await press("Request 1 payment");
    await sees("h1", /1\s250\.50 USDC to acme/);
    await sees("dl", MARKUP);
    await fitsOneScreen();
    await check(page, "request", { dark: true });
    await press("Copy the address");
    await sees("[role=status]", "Copied");
    assert.equal(await page.evaluate(() => navigator.clipboard.readText()), ACME);
    await follow("New payment");
    assert.equal(await page.getByLabel(/^Amount/).inputValue(), "");
    await page.goBack();
  });

  await t.test("an approval is taken back, and the last one says that it sends the payment", async () => {
    assert.doesNotMatch(await page.locator("#review").textContent(), /approval sends/);
    await press(/^Approve$/);
    await sees(".standing.open", "Approved. Waiting for node2 or node3");
    await check(page, "approved");
    await page.setViewportSize(DESKTOP);
    await press("Take back my approval…");
    await press("Take back my answer to 1 payment");
    await sees(".standing", /^Waiting for you/);
    await home.run("approve inv-17 --yes --node node2");
    await refresh(page);
    await follow("Review it again");
    await sees("#review", "Your approval sends this payment");
    await press(/^Approve$/);
    await sees(".standing", /^Paid/);
    await sees("dl", /Requestedby you/);
    await check(page, "payment");
    await page.setViewportSize(PHONE);
  });

  await t.test("a payment is made again to the current address, with a new reference", async () => {
    const file = join(dirname(dev.cluster.nodes[0].config), "data/address-book.toml");
    const [book, moved] = [readFileSync(file, "utf8"), `0x${"23".repeat(20)}`];
    writeFileSync(file, book.replace(ACME, moved));
    await follow("Pay again");
    await sees("#again", `Then${ACME}Now${moved}`);
    assert.equal(await page.locator("input:invalid").getAttribute("name"), "tx_id");
    await check(page, "pay-again");
    await page.getByLabel(/^Reference/).fill("inv-99");
    await press(/^Review$/);
    await sees(".payment", new RegExp(`1.250.50 USDC to acme.*${moved}`));
    writeFileSync(file, book);
  });

  await t.test("a selection survives a new sign-in, and one review approves it", async () => {
    for (const it of [order("inv-18", "100", "Office rent for March"), order("inv-19", "200.25", MARKUP)]) await requestAndApprove([it]);
    await post("/requests", { items: [order("inv-20", "9800", "Translation")] });
    await follow("Overview");
    await box("inv-18").check();
    await box("inv-19").check();
    await press("Approve 2…");
    await sees(".totals", "300.25 USDC");
    await check(page, "review");
    await page.context().clearCookies();
    await press("Approve 2 payments");
    await page.locator("[name=token]").fill(dev.ui.token);
    await press(/^Sign in$/);
    await press("Approve 2 payments");
    await sees("h1", "Approved 2 payments");
  });

  await t.test("several requests are declined with a reason", async () => {
    await follow("Overview");
    await box("inv-103").check();
    await box("inv-20").check();
    await press("Decline…");
    await page.getByLabel("Reason").fill(MARKUP);
    await check(page, "decline");
    await press("Decline 2 payments");
    await follow("inv-20");
    await sees(".stops", `You declined it: ${MARKUP}`);
    await sees(".decide button.quiet", "Approve");
    await sees(".decide", "Approving ends your own stop");
  });

  await t.test("a spreadsheet is requested whole or not at all, and only matching rows are approved", async () => {
    const sheet = "ID;Payee;Amount;Asset;Memo\nm-1;acme;10,50;USDC;Paper\nm-2;globex;0,5;ETH;Ink\nm-3;acme;30;USDC;\n";
    await upload(sheet.replace("globex", "nobody"), "Review the file");
    await sees("#errors", "row 3, column B");
    await check(page, "sheet-errors");
    await upload(sheet, "Review the file");
    await press("Request 3 payments");
    await upload(sheet, "Review the file");
    await sees("h1", "There is nothing to request");
    await upload(`${sheet.replace(";30;", ";31;")}m-4;acme;4;USDC;\n`, "Compare with open payments");
    await sees(".left-out", /m-3.*differs from yours.*31 USDC.*30 USDC.*m-4.*no open request/s);
    await sees(".totals", /10.50? USDC/);
    await check(page, "sheet");
    await press("Approve 2 payments");
    await sees(".outcome.good", /2 paymentsm-1m-2$/);
  });

  await t.test("a file is read with its own headings, and a doubt must be accepted", async () => {
    const sheet = "Invoice;Vendor;Amount;Asset;Status\n7;acme;1.111,11;USDC;due\n8;globex;3.000;USDC;due\n9;acme;1.111,11;USDC;due\n";
    await upload(sheet, "Review the file");
    await sees("h1", "What do the columns hold?");
    assert.doesNotMatch(await page.locator("main").textContent(), /--[a-z]/);
    assert.equal(await page.getByLabel("The column Vendor holds").inputValue(), "payee");
    await page.getByLabel("The column Status holds").selectOption("Not read");
    await press("Review the file");
    await sees(".review", /same payment as acme::9.*read as 3000.*Status/);
    await check(page, "sheet-doubts");
    assert.equal(await page.locator(".review form:invalid").count(), 1);
    await page.getByLabel("I have read the warnings").check();
    await press("Request 3 payments");
    await sees("h1", "Requested 3 payments");
  });

  await t.test("a batch is reviewed call by call, and a mistake in a call is named", async () => {
    await follow("New payment");
    await follow("Call a contract, or upload a Transaction Builder file");
    const form = page.locator("#call");
    await form.getByLabel("Reference", { exact: true }).fill("call-1");
    await form.getByLabel(/^Contract/).fill("USDC");
    await form.getByLabel(/^Function/).fill("approve(address,uint256)");
    await form.getByLabel(/^Arguments/).fill(`${ACME},many`);
    await press(/^Review$/);
    await sees(".notice.bad", "many");
    await check(page, "calls");

    const call = (name, type, value) => ({
      to: TOKEN,
      value: "0",
      contractMethod: { name, inputs: [{ name: "to", type: "address" }, { name: "what", type }] },
      contractInputsValues: { to: ACME, what: value },
    });
    const transactions = [call("transfer", "uint256", "5000000"), call("label", "string", MARKUP), { to: ACME, value: "1000000000000000" }];
    const buffer = Buffer.from(JSON.stringify({ chainId: "31337", transactions }));
    await page.locator("#batch").getByLabel("Reference", { exact: true }).fill("batch-1");
    await page.getByLabel("Transaction Builder file").setInputFiles({ name: "batch.json", mimeType: "application/json", buffer });
    await press("Request its calls");
    await sees("main", /5 USDC to acme.*names from your file.*label.*Leaves the account: 0.001 ETH/);
    await check(page, "review-batch");
  });

  await t.test("a payment that waits for money is not stopped by one decline, but by its requester and its operators", async () => {
    const prospect = (kind, words) => sees(`#prospect[data-kind=${kind}]`, words);
    for (const [id, amount] of [["big-1", "900001ETH"], ["big-2", "900002ETH"]]) {
      await home.run(`request ${id} --pay globex --amount ${amount} --yes`);
      for (const node of ["node1", "node2", "node3"]) await home.run(`approve ${id} --yes --node ${node}`);
    }
    await page.goto(`${dev.ui.url}/payment?tx_id=big-1`);
    await prospect("UNDER_WAY", "unless 2 of node1, node2 and node3 decline it");
    await check(page, "under-way", { dark: true });
    await page.goto(`${dev.ui.url}/requests`);
    for (const id of ["big-1", "big-2"]) await box(id).check();
    await press("Decline…");
    await press("Decline 2 payments");
    await sees("h1", "2 payments are still under way");
    await sees(".outcome.bad", "unless node2 or node3 declines it too");
    assert.equal(await page.locator("main .good").count(), 0);
    await check(page, "declined-under-way");
    await follow("big-1");
    await sees("#prospect.bad", "Its requester, node1, can cancel it");
    await check(page, "under-way-stopped");
    await press("Cancel…");
    await press("Cancel 1 payment");
    await prospect("NOT_NOW", "Do not refund it");
    await check(page, "not-now");
    await follow("Give up for good…");
    await check(page, "give-up-for-good");
    await press("Give up big-1 for good");
    await prospect("NOT_NOW", "one more trustee besides node1");
    await follow("Back to big-1");
    await post("/ballots/big-1/give-up-for-good", {});
    await prospect("NEVER", "It is safe to refund it");
    await check(page, "never");
  });

  await t.test("a look-alike address is whole, and its warning comes before any button that approves", async () => {
    const policy = `rule = [{ name = "unusual payees", signals = ["LOOKALIKE_PAYEE"], result = "hold", delay = "24h" }]`;
    writeFileSync(join(dirname(dev.cluster.nodes[0].config), "data/policy.toml"), policy);
    const payee = (at) => `${ACME.slice(0, 8)}${String(at).repeat(30)}${ACME.slice(-4)}`.toLowerCase();
    const items = Array.from({ length: 12 }, (_, at) => ({ txId: `odd-${at}`, order: { payee: payee(at % 6), amount: `${at + 1}`, asset: "USDC" } }));
    const { run } = await post("/requests", { items });
    for (const [name, path] of [["run-warnings", `run?by=node2&expires=${run.expiresMs}`], ["warning", "payment?tx_id=odd-1"]]) {
      await page.goto(`${dev.ui.url}/${path}`);
      const warning = await page.locator(".finding.bad:visible", { hasText: "Look-alike address" }).boundingBox();
      assert.ok((await page.locator(".decide button").boundingBox()).y > warning.y + warning.height);
      if (path.startsWith("run")) await sees(".decide", "Read the warnings: Look-alike address");
      await check(page, name);
    }
    await sees("h1", payee(1));
    await page.reload();
    await fitsOneScreen();
    await press(/^Approve$/);
    await sees(".standing.open", "Approved. Waiting for your policy's delay");
  });

  await t.test("a trustee that is cut off learns that only its own company has stopped", async () => {
    await page.goto(`${dev.ui.url}/payment?tx_id=odd-1`);
    await home.run("dev partition node1");
    await press("Decline…");
    await page.getByLabel("Reason").fill(MARKUP);
    await press("Decline 1 payment");
    await sees("h1", "Tell the other trustees");
    await check(page, "unpublished-result");
    for (const [name, path] of [["unpublished", "payment?tx_id=odd-1"], ["unpublished-list", "payments?stage=open"]]) {
      await page.goto(`${dev.ui.url}/${path}`);
      await sees(".stops", /Stopped only at your company.*2 of them can still pay/);
      await check(page, name);
    }
  });
  assert.deepEqual(troubles, []);
});

test("numbers on the ledger, without JavaScript", OPTIONS, async (t) => {
  const { page, sees, follow, press, upload } = await open(t, "", false);
  await follow("New payment");
  await page.getByLabel("Reference, such as").fill("price-1");
  await page.getByLabel(/^Value/).fill("42");
  await press(/^Review$/);
  await press("Request 1 payment");
  await follow("Overview");
  await press(/^Approve ?…$/);
  await sees("main", "No payment is selected");
  await follow("Overview");
  await page.getByLabel("Select price-1").check();
  await press(/^Approve ?…$/);
  await sees(".payment", "42");
  await press("Approve 1 payment");
  await sees("dl", /Approved byyou/);

  await upload("id,value\nrow-1,1\nrow-2,2\nrow-3,3", "Review the file");
  await press("Request 3 payments");
  await follow("Open the run");
  await page.getByLabel("Include row-2").uncheck();
  await press("Approve the ticked");
  await sees(".outcome.good", /2 paymentsrow-1row-3$/);
});
