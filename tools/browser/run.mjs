// The pages and the HTTP API, in a real Chromium.
//
//     node tools/browser/run.mjs QUORATE TOOLS_DIR PICTURES_DIR

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

import { Home, check, chromium, require } from "./kit.mjs";
import { follow as followLink } from "./navigation.mjs";

const MARKUP = `<img src=x onerror=alert(1)>"'&amp;`;
const PAYEE = "0x70997970C51812dc3A010C7d01b50e0d17dc79C8";
const OPTIONS = { timeout: 600_000 };

/** A dev cluster, and a page that came in by its link and may only do what the policy allows. */
async function open(t, flags) {
  const [home, browser, troubles] = [new Home(), await chromium(), []];
  t.after(() => browser.close().then(() => home.end()));
  const dev = await home.start(`dev --base-port 0 --jaeger-url http://localhost:16686 ${flags}`);
  const page = await browser.newPage({ timezoneId: "UTC" });
  page.setDefaultTimeout(60_000);
  page.on("dialog", (dialog) => troubles.push(dialog.message()));
  page.on("pageerror", (error) => troubles.push(error.message));
  page.on("console", (said) => said.text().includes("Content Security") && troubles.push(said.text()));
  page.on("request", (request) => request.url().startsWith("http://127.0.0.1:") || troubles.push(request.url()));
  await page.goto(dev.ui.link);
  const sees = (where, hasText) => page.locator(where, { hasText }).first().waitFor();
  const follow = (name) => followLink(page, name, false);
  const press = (name) => page.getByRole("button", { name }).click();
  return { home, dev, page, troubles, sees, follow, press };
}

test("on the ledger", OPTIONS, async (t) => {
  const { home, dev, page, troubles, sees, follow, press } = await open(t, "--processes");
  const { url, token } = dev.ui;
  const api = (path, more) => fetch(`${url}/v1${path}`, { headers: { authorization: `Bearer ${token}` }, ...more });
  const verified = async (link) => {
    const [download] = await Promise.all([page.waitForEvent("download"), follow(link)]);
    await download.saveAs(join(home.dir, "it.proof"));
    return (await home.run(`verify it.proof --cluster-id ${dev.cluster.cluster_id}`)).kind;
  };

  await t.test("the link works once, and no other site acts with the cookie", async () => {
    await sees("h2", "Needs your approval");
    for (const address of [dev.ui.link, url, `${url}/v1/rules`]) {
      assert.equal((await fetch(address, { redirect: "manual" })).status, 401);
    }
    const [{ name, value }] = await page.context().cookies();
    const headers = { cookie: `${name}=${value}`, origin: "http://127.0.0.1:1" };
    assert.equal((await fetch(`${url}/act?do=ban&node_id=node2`, { method: "POST", headers })).status, 403);
    assert.equal((await api("/events", { headers })).status, 403);
  });

  await t.test("a vote by keyboard, the ballot's end without a reload, and its certificate", async () => {
    await follow("Vote");
    await page.getByLabel("Transaction").pressSequentially("payout-17");
    for (const key of ["Tab", "Tab", "4", "2"]) await page.keyboard.press(key);
    await check(page, "vote");
    await page.keyboard.press("Enter");
    await sees("main", "vote 1 of the 4 needed");
    assert.equal((await api("/ballots/payout-17")).status, 404, "nothing is signed before the confirmation");
    await press("Vote on payout-17");
    await sees("#state", "COLLECTING");
    await page.locator("a[href*='16686/trace/']").focus();
    await home.run("vote payout-17 --value 42 --node node2,node3,node4");
    await sees("[role=status]", "payout-17 is CONFIRMED");
    assert.equal(await page.locator(":focus").textContent(), (await home.run("trace payout-17")).trace_id);
    await check(page, "confirmed");
    assert.equal(await verified("Download the certificate"), "certificate");
  });

  await t.test("a liar is marked, with evidence", async () => {
    await follow("Trustees");
    await home.run("vote pallets-0915 --value 1087 --node node5");
    await home.run("vote pallets-0915 --value 1078 --node node1,node2,node3,node4");
    await sees("tr.bad", /node5.*banned for MINORITY_VOTE/);
    await sees("#standing", "alerts");
    await check(page, "trustees");
    await follow("pallets-0915");
    await sees("main", "It signed 1087, and t others signed 1078");
    assert.equal(await verified("Download the evidence"), "evidence");
    await sees("main", "Download the abort proof");
    await check(page, "aborted");
    await follow("Health");
    await sees("tr", "QuorateMisbehaviour");
    await check(page, "health");
  });

  await t.test("a ban is lifted", async () => {
    await follow("Trustees");
    await follow("Lift the ban");
    await press("Lift the ban of node5");
    await sees("tr.bad", "node1 would lift it");
    await home.run("unban node5 --node node2,node3,node4");
    await sees("tr", /node5.*takes part/);
  });

  await t.test("the list follows the node, filters, searches and pages", async () => {
    await follow("Ballots");
    await home.run("vote payout-18 --value 2500 --node node2,node3,node4");
    await sees("tbody tr:first-child", /payout-18.*not voted: node1, node5/);
    await check(page, "ballots");
    await home.run("benchmark --ballots 55 --in-flight 8");
    await follow("Older");
    await sees("tbody tr:last-child", "payout-17");
    await page.getByLabel("Transaction").fill("out-");
    await page.getByLabel("State").selectOption("open");
    await press("Search");
    await page.waitForURL(/state=open/);
    assert.deepEqual(await page.locator("tbody th").allTextContents(), ["payout-18"]);
  });

  await t.test("a dissent is named before it is signed", async () => {
    await page.goto(`${url}/act?do=vote&tx_id=payout-18&kind=number&value=250`);
    await sees(".notice", /3 voted for 2500 instead.*banned/);
    await check(page, "confirm");
    await follow("Cancel");
    await follow("Vote for 2500");
    await sees("main", "it decides");
  });

  await t.test("what users wrote stays text", async () => {
    await home.run(`vote .. --data ${Buffer.from(MARKUP).toString("hex")} --node node2`);
    for (const path of ["/", "/payments", "/ballots", "/history", "/payment?tx_id=..", "/ballot?tx_id=..", `/?state=${encodeURIComponent(MARKUP)}`]) {
      await page.goto(url + path);
      await sees("main", MARKUP);
      assert.equal(await page.locator("img").count(), 0);
    }
  });

  await t.test("events resume behind each id without a gap, by both ways", async () => {
    const read = (way, query) =>
      page.evaluate(([way, query]) => new Promise((resolve, reject) => {
        const [source, all] = [new window[way](`/v1/events?tx_id=payout-17${query}`), []];
        source.onerror = reject;
        source.onmessage = ({ data }) => {
          all.push(JSON.parse(data));
          if (all.at(-1).event.stateChanged?.to === "BALLOT_STATE_CONFIRMED") resolve((source.close(), [...all]));
        };
      }), [way, query]);
    const all = await read("EventSource", "");
    assert.ok(all.length > 8 && all.some(({ id }) => id.endsWith(".2")));
    for (const [at, { id }] of all.slice(0, -1).entries()) {
      for (const way of ["EventSource", "WebSocket"]) assert.deepEqual(await read(way, `&after=${id}`), all.slice(at + 1));
    }
    // Only this stream ends by itself.
    const past = await api("/events?tx_id=payout-17&past_only=true", { signal: AbortSignal.timeout(60_000) });
    const ids = [...(await past.text()).matchAll(/^id: ?(.*)$/gm)].map(([, id]) => id);
    assert.deepEqual(ids.slice(0, all.length), all.map(({ id }) => id));
  });

  await t.test("the OpenAPI document is valid, and each GET in it answers", async () => {
    const document = await (await api("/openapi.json")).json();
    const { Validator } = await import(require.resolve("@seriousme/openapi-schema-validator"));
    assert.deepEqual(await new Validator().validate(document), { valid: true });
    assert.match(document.components.schemas.Ballot.properties.sinceMs.description, /milliseconds/);
    for (const [path] of Object.entries(document.paths).filter(([, it]) => it.get)) {
      const answer = await api(path.slice(3).replace("{tx_id}", "payout-17").replace("/runs", "/runs?scope=inbox"));
      await answer.body.cancel();
      assert.equal(answer.status, path === "/v1/statement" ? 409 : 200, path);
    }
  });

  await t.test("every error has a status, a reason and advice", async () => {
    for (const [path, body, status] of [
      ["/nothing", null, 404],
      ["/ballots/a%20b", null, 400],
      ["/ballots/%ff", null, 400],
      ["/ballots?page_size=-1", null, 400],
      ["/ballots/payout-18/proof", null, 404],
      ["/events?after=x", null, 400],
      ["/rules", "{}", 405],
      ["/ballots/a/votes", "{", 400],
      ["/ballots/a/votes", " ".repeat(65_537), 413],
    ]) {
      const answer = await api(path, { method: body ? "POST" : "GET", body });
      const { error } = await answer.json();
      assert.deepEqual([answer.status, error.status], [status, status], path);
      assert.ok(/^[A-Z_]+$/.test(error.reason) && error.message && error.advice, path);
    }
  });

  await t.test("the inbox shows a direct ballot, and a change of rules in words", async () => {
    await home.run("vote direct-1 --value 1 --node node2");
    await home.run("rules propose --threshold 5 --node node2");
    await follow("Overview");
    await sees("tr", /direct-1.*direct vote/);
    await sees(".proposal", "t goes from 4 to 5");
    await sees(".proposal", "Running now (5)");
    await check(page, "proposal");
    await home.run("dev stop node5");
    await follow("Vote for this change…");
    await sees("main", "5 of 5, instead of 4 of 5");
    await sees("label", "I know that node5 can still sign.");
    await check(page, "consent");
    await home.run("dev start node5");
  });

  await t.test("a ban, and a page that says when it is old", async () => {
    await page.goto(`${url}/trustees`);
    await follow("Ban node4");
    await press("Ban node4");
    await sees("tr", /node4.*accused by node1/);
    await home.run("dev stop node1");
    await sees("[role=alert]", /This is how it was at .*could not be reached/);
    await page.reload();
    await check(page, "unreachable");
    await home.run("dev start node1");
    await sees("h1", "Trustees");
  });

  await t.test("a client's certificate sees ballots, and is told what it lacks", async () => {
    const { endpoint, cert, key } = dev.cluster.nodes[1];
    const ui = await home.start(`ui --no-open --context node2 --endpoint ${endpoint} --cert ${cert} --key ${key}`);
    await page.goto(ui.url);
    await check(page, "sign-in");
    await page.getByLabel("Token").fill(ui.token);
    await page.keyboard.press("Enter");
    await follow("Ballots");
    await sees("tbody", "CONFIRMED");
    await follow("Trustees");
    await sees("main", "only to its operators");
  });
  assert.deepEqual(troubles, []);
});

test("on Ethereum: a doubtful payment is warned of, a paid one links to its transaction, and a stuck one is given up", OPTIONS, async (t) => {
  const { home, dev, page, troubles, sees, follow, press } = await open(t, "--chain anvil --nodes 1 --threshold 1 --processes");
  await home.run("dev stop node1");
  const config = dev.cluster.nodes[0].config;
  writeFileSync(config, readFileSync(config, "utf8").replace("[chain]", '[chain]\nexplorer_url = "https://explorer.example"'));
  await home.run("dev start node1");
  const review = async (amount) => {
    await follow("Vote");
    await page.getByLabel("Transaction").fill("invoice-16");
    await page.getByLabel("Value").fill(`${amount} to ${PAYEE}`);
    await press("Review");
  };
  await review("999999 ETH");
  await sees("main", "it would fail");
  await check(page, "doubt");
  await review("0.1 ETH");
  await press("Vote on invoice-16");
  await sees("dl", /Transactionblock \d+, 0x[0-9a-f]{64}/);
  await check(page, "paid");
  const link = await page.locator('a[href^="https://explorer.example/tx/"]').getAttribute("href");
  const body = JSON.stringify({ jsonrpc: "2.0", id: 1, method: "eth_getTransactionReceipt", params: [link.split("/").pop()] });
  const answer = await fetch(dev.cluster.chain.rpc_url, { method: "POST", headers: { "content-type": "application/json" }, body });
  assert.equal((await answer.json()).result.status, "0x1");

  const halt = JSON.stringify({ jsonrpc: "2.0", id: 1, method: "evm_setIntervalMining", params: [0] });
  await sees("#state", "CONFIRMED");
  await fetch(dev.cluster.chain.rpc_url, { method: "POST", headers: { "content-type": "application/json" }, body: halt });
  await follow("Vote");
  await page.getByLabel("Transaction").fill("invoice-17");
  await page.getByLabel("Value").fill(`0.1ether to ${PAYEE}`);
  await press("Review");
  await sees("strong", PAYEE);
  await press("Vote on invoice-17");
  await sees("#state", "certified");
  await follow("Health");
  await sees("dl", /Balance\d+.*Next nonce1.*Next paymentinvoice-17/);
  await check(page, "account");
  await follow("invoice-17");
  await follow("Give up");
  await sees("main", "the payment may still be made");
  await press("Give up invoice-17");
  await sees("#prospect[data-kind=UNDER_WAY]", "may still be paid");
  await follow("Back to invoice-17");
  await sees("#state", "given up");
  assert.deepEqual(troubles, []);
});
