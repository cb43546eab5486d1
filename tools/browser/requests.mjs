// Requests, reviews and approves payments in the pages, in a real Chromium.
//
//     node tools/browser/requests.mjs QUORATE TOOLS_DIR PICTURES_DIR

import assert from "node:assert/strict";
import { appendFileSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";

import { Home, chromium, inspect } from "./kit.mjs";
import { follow as followLink } from "./navigation.mjs";

const MARKUP = `<img src=x onerror=alert(1)>"'&amp;`;
const ACME = "0x70997970C51812dc3A010C7d01b50e0d17dc79C8";
const TOKEN = `0x${"11".repeat(20)}`;
// This contract answers balanceOf with 50,000 tokens of 6 decimals, and every other call with true.
const TOKEN_CODE = "0x36602414640ba43b73ff0260010160005260206000f3";
const OPTIONS = { timeout: 600_000 };

/** Starts a dev cluster of three, with a page for node1 and the HTTP API of node2. */
async function open(t, flags, javaScriptEnabled) {
  const [home, browser, troubles] = [new Home(), await chromium(), []];
  t.after(() => browser.close().then(() => home.end()));
  const dev = await home.start(`dev --base-port 0 --nodes 3 --threshold 2 ${flags}`.trim());
  const colleague = await home.start("ui --no-open --context node2");
  const page = await browser.newPage({ javaScriptEnabled, permissions: ["clipboard-read", "clipboard-write"] });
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
    await follow("New request");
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
  const ids = () => page.locator("tbody th").allTextContents();
  const order = (txId, amount, memo) => ({ txId, memo, order: { payee: "acme", amount, asset: "USDC" } });
  const requestAndApprove = async (items) => {
    const { payments } = await post("/requests", { items });
    await post("/requests/answers?act=approve", { requests: payments.map(({ txId, digest }) => ({ txId, digest })) });
  };

  await t.test("the form keeps what was typed after an error, and requests after a review", async () => {
    await follow("New request");
    await page.getByLabel("Id, such as").fill("inv-17");
    await page.getByLabel(/^Payee/).fill("acme");
    await page.getByLabel(/^Amount/).fill("1,250");
    await page.getByRole("combobox", { name: /^Asset/ }).selectOption("USDC");
    await page.getByLabel(/^Memo/).fill(MARKUP);
    await press("Review");
    await sees(".notice.bad", "1,250");
    await inspect(page, "new");
    await page.getByLabel(/^Amount/).fill("1250.50");
    await press("Review");
    await sees("#reviewed", new RegExp(`1250.50? USDC.*acme ${ACME}`));
    await press("Request 1 payment");
    await sees("dl", MARKUP);
    assert.equal(await page.locator("img").count(), 0);
    await inspect(page, "request");
    await press("Copy the address");
    await sees("[role=status]", "Copied");
    assert.equal(await page.evaluate(() => navigator.clipboard.readText()), ACME);
  });

  await t.test("an approval is withdrawn", async () => {
    await press("Approve…");
    await press("Approve 1 request");
    await sees("dl", /Approved bynode1/);
    await press("Withdraw…");
    await press("Withdraw your answer to 1 request");
    await sees("dl", /Approved bynobody/);
  });

  await t.test("ticks and typed text survive a refresh, and one review approves several requests", async () => {
    await requestAndApprove([order("inv-18", "100", "Office rent for March"), order("inv-19", "200.25", "=1+1")]);
    await follow("Inbox");
    await page.getByText("Filter and sort").click();
    await page.getByLabel("Id or memo").fill("half typed");
    await box("inv-18").check();
    await box("inv-19").check();
    await post("/requests", { items: [order("inv-20", "9800", "Translation of the manual into four languages")] });
    await box("inv-20").waitFor();
    assert.equal(await page.locator("tbody :checked").count(), 2);
    assert.equal(await page.locator(":focus").getAttribute("aria-label"), "Select inv-19");
    assert.equal(await page.getByLabel("Id or memo").inputValue(), "half typed");
    await page.getByText("Filter and sort").click();
    await inspect(page, "inbox");
    await page.setViewportSize({ width: 360, height: 640 });
    const heights = await page.locator("tbody tr").evaluateAll((rows) => rows.map((row) => row.offsetHeight));
    assert.ok(Math.max(...heights) < 70, `rows are at most two lines high: ${heights}`);
    await press("Approve…");
    await sees("#totals", "300.25 USDC");
    await inspect(page, "review");
    await press("Approve 2 requests");
    await sees("h1", "Approved 2 requests");
    await follow("History");
    await sees("tr", /inv-18.*Paid/);
    await sees("tr", /inv-19.*Paid/);
  });

  await t.test("several requests are declined with a reason", async () => {
    await follow("Inbox");
    await box("inv-103").check();
    await box("inv-20").check();
    await press("Decline…");
    await page.getByLabel("Reason").fill("We did not order this");
    await inspect(page, "decline");
    await press("Decline 2 requests");
    await follow("Open requests");
    await sees("tr", /inv-20.*you declined/);
    await inspect(page, "requests");
    await follow("inv-20");
    await sees("dl", /Declined bynode1.*We did not order this/);
  });

  await t.test("a spreadsheet is requested whole or not at all, and only matching rows are approved", async () => {
    const sheet = "ID;Payee;Amount;Asset;Memo\nm-1;acme;10,50;USDC;Paper\nm-2;globex;0,5;ETH;Ink\nm-3;acme;30;USDC;\n";
    await upload(sheet.replace("globex", "nobody"), "Request its rows");
    await sees("#errors", "row 3, column B");
    await inspect(page, "sheet-errors");
    await upload(sheet, "Request its rows");
    await press("Request 3 payments");
    await upload(sheet, "Request its rows");
    await sees("h1", "There is nothing to request");
    await upload(`${sheet.replace(";30;", ";31;")}m-4;acme;4;USDC;\n`, "Approve what matches");
    await sees("#left-out", /m-3.*another value.*31 USDC.*30 USDC.*m-4.*no open request/);
    await sees("#totals", /10.50? USDC/);
    await inspect(page, "sheet");
    await press("Approve 2 requests");
    await follow("Back to the inbox");
    await box("m-3").waitFor();
    assert.equal(await box("m-1").count(), 0);
  });

  await t.test("a file is read with its own headings, and a doubt must be accepted", async () => {
    const sheet = "Invoice;Vendor;Amount;Asset;Status\n7;acme;1.111,11;USDC;due\n8;globex;3.000;USDC;due\n9;acme;1.111,11;USDC;due\n";
    await upload(sheet, "Request its rows");
    await sees("#errors", "no column named payee");
    await page.getByLabel("Spreadsheet").setInputFiles({ name: "april.csv", mimeType: "text/csv", buffer: Buffer.from(sheet) });
    await page.getByLabel("Your heading for payee").fill("Vendor");
    await press("Request its rows");
    await sees("#notices", /same payment as acme::9.*read as 3000.*Status/);
    await inspect(page, "sheet-doubts");
    assert.equal(await page.locator("form.bar:invalid").count(), 1);
    await page.getByLabel("I have read the warnings").check();
    await press("Request 3 payments");
    await sees("h1", "Requested 3 payments");
  });

  await t.test("the history is sorted, filtered and exported", async () => {
    await page.goto(`${dev.ui.url}/history?sort=-amount&asset=usdc&payee=acme`);
    assert.deepEqual(await ids(), ["inv-19", "inv-18"]);
    await inspect(page, "history");
    const [download] = await Promise.all([page.waitForEvent("download"), follow("Export the confirmed payments as CSV")]);
    const csv = readFileSync(await download.path(), "utf8");
    assert.match(csv, /inv-19.*USDC.*200\.25.*0x[0-9a-f]{64}/);
    assert.doesNotMatch(csv, /,"?=1/);
    await follow("inv-18");
    await sees("dl", /Transaction0x[0-9a-f]{64}/);
    await inspect(page, "payment");
    await page.goto(`${dev.ui.url}/history?to=2020-01-01`);
    await sees("main", "Nothing matches");
    await follow("Balances");
    await sees("tr", /USDC50000/);
    await inspect(page, "balances");
    await follow("Statement");
    await inspect(page, "statement-form");
    const today = new Date().toISOString().slice(0, 10);
    await page.goto(`${dev.ui.url}/statement?from=2026-01-01&to=${today}`);
    await sees("main", /300\.25.*inv-18/s);
    await inspect(page, "statement");
  });

  await t.test("a batch is reviewed call by call, and a mistake in a call is named", async () => {
    await follow("New request");
    await follow("Call a contract, or upload a Transaction Builder file");
    const form = page.locator("#call");
    await form.getByLabel("Id", { exact: true }).fill("call-1");
    await form.getByLabel(/^Contract/).fill("USDC");
    await form.getByLabel(/^Function/).fill("approve(address,uint256)");
    await form.getByLabel(/^Arguments/).fill(`${ACME},many`);
    await press("Review");
    await sees(".notice.bad", "many");
    await inspect(page, "calls");

    const call = (name, type, value) => ({
      to: TOKEN,
      value: "0",
      contractMethod: { name, inputs: [{ name: "to", type: "address" }, { name: "what", type }] },
      contractInputsValues: { to: ACME, what: value },
    });
    const transactions = [call("transfer", "uint256", "5000000"), call("label", "string", MARKUP), { to: ACME, value: "1000000000000000" }];
    const buffer = Buffer.from(JSON.stringify({ chainId: "31337", transactions }));
    await page.locator("#batch").getByLabel("Id", { exact: true }).fill("batch-1");
    await page.getByLabel("Transaction Builder file").setInputFiles({ name: "batch.json", mimeType: "application/json", buffer });
    await press("Request its calls");
    await sees("main", /5 USDC to acme.*names from your file.*label.*the account loses 0.001 ETH/);
    assert.equal(await page.locator("img").count(), 0);
    await inspect(page, "review-batch");
  });

  await t.test("the inbox shows a direct ballot, and a change of rules in words", async () => {
    await follow("Inbox");
    await home.run(`vote direct-1 --call ${ACME} --amount 0.1ether --node node2`);
    await sees("tr", /direct-1.*direct vote/);
    await home.run("rules propose --threshold 3 --node node2");
    await sees(".proposal", "t goes from 2 to 3");
    await inspect(page, "proposal");
    await follow("Vote for this change…");
    await sees("main", "3 of 3, instead of 2 of 3");
  });

  await t.test("the policy shows its limits, holds a look-alike payee, and names a mistake", async () => {
    const file = join(dirname(dev.cluster.nodes[0].config), "data/policy.toml");
    const policy = `limit = [{ name = "dollars per day", amount = "20000 USDC", window = "24h" }]
rule = [
  { name = "unusual payees", signals = ["LOOKALIKE_PAYEE"], result = "hold", delay = "24h" },
  { name = "known payees", payees = ["address-book"], result = "allow" },
]
`;
    writeFileSync(file, policy);
    await follow("Policy");
    await sees("tr", /dollars per day.*300\.25.*19699\.75/);
    await inspect(page, "policy");
    const payee = `${ACME.slice(0, 8)}${"0".repeat(30)}${ACME.slice(-4)}`.toLowerCase();
    await post("/requests", { items: [{ txId: "inv-21", order: { payee, amount: "5", asset: "USDC" } }] });
    await follow("Inbox");
    await box("inv-21").check();
    await press("Approve…");
    await sees("#notices", `begins and ends like ${ACME}`);
    await sees(".ruling", "unusual payees");
    await inspect(page, "review-held");
    await press("Approve 1 request");
    await sees(".standing", "you approved");
    await inspect(page, "held");
    await follow("Policy");
    appendFileSync(file, "colour = 1\n");
    await sees("#banner", /policy\.toml, line 6.*colour/);
    writeFileSync(file, policy);
    await page.locator("#banner p").waitFor({ state: "detached" });
  });

  await t.test("every page shows a pause until the trustee resumes", async () => {
    await follow("Policy");
    await follow("Pause…");
    await inspect(page, "pause");
    await press("Pause");
    await follow("Inbox");
    await sees("#banner", "This trustee is paused");
    await inspect(page, "paused");
    await follow("This trustee is paused");
    await follow("Resume…");
    await press("Resume");
    await follow("Policy");
    await sees("a.button", "Pause…");
    assert.equal(await page.locator("#banner p").count(), 0);
  });
  assert.deepEqual(troubles, []);
});

test("numbers on the ledger, without JavaScript", OPTIONS, async (t) => {
  const { page, sees, follow, press, upload } = await open(t, "", false);
  await follow("New request");
  await page.getByLabel("Id, such as").fill("price-1");
  await page.getByLabel(/^Value/).fill("42");
  await press("Review");
  await press("Request 1 payment");
  await follow("Inbox");
  await press("Approve…");
  await sees("main", "No request is selected");
  await follow("Inbox");
  await page.getByLabel("Select price-1").check();
  await press("Approve…");
  await sees("#reviewed", "42");
  await press("Approve 1 request");
  await sees("dl", /Approved bynode1/);

  // The node takes 1,000 items in one call, so this file needs two.
  const rows = Array.from({ length: 1001 }, (_, index) => `row-${index},${index}`);
  await upload(["id,value", ...rows].join("\n"), "Request its rows");
  await press("Request 1001 payments");
  await sees("h1", "Requested 1001 payments");
});
