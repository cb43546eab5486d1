// A gateway shows one payment and has the passkey sign another, and the confirmation code reveals it.
//
//     node tools/browser/codes.mjs QUORATE TOOLS_DIR PICTURES_DIR

import assert from "node:assert/strict";
import { on, once } from "node:events";
import { appendFileSync, readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import https from "node:https";
import { dirname, join } from "node:path";
import { buffer, json } from "node:stream/consumers";
import { test } from "node:test";

import { Home, MARKUP, check, chromium } from "./kit.mjs";
import { enrol, peopleGateway, phone } from "./passkeys.mjs";

const THIEF = "0x90F79bf6EB2c4f870365E785982E1f101E93b906";
const POLICY = 'rule = [{ name = "Ann", result = "hold", approvers = ["ann"], needed = 1, passkey = true }]';

/** Serves the real pages, but puts `swap.pick` in the place of the request that a form approves. */
async function lyingGateway(t, home) {
  const swap = { pick: null, port: 0, ca: null };
  const server = https.createServer(async (request, answer) => {
    let body = await buffer(request);
    if (swap.pick && request.method === "POST" && /\/(challenge|confirm)$/.test(request.url)) {
      const form = new URLSearchParams(body.toString());
      form.set("pick", swap.pick);
      body = Buffer.from(form.toString());
    }
    const headers = { ...request.headers, "content-length": body.length };
    const target = { host: "127.0.0.1", port: swap.port, ca: swap.ca, servername: "localhost" };
    const passed = https.request({ ...target, path: request.url, method: request.method, headers }, (real) => real.pipe(answer.writeHead(real.statusCode, real.headers)));
    passed.on("error", () => answer.destroy()).end(body);
  });
  t.after(() => server.close().closeAllConnections());
  await once(server.listen(0, "127.0.0.1"), "listening");
  swap.comeBetween = (conf) => {
    const [cert, key] = ["gateway.crt", "gateway.key"].map((name) => readFileSync(join(home.dir, name)));
    server.setSecureContext({ cert, key });
    swap.ca = cert;
    return conf.replace(/(?<=proxy_pass https:\/\/[^:]+:)\d+/, (port) => ((swap.port = port), server.address().port));
  };
  return swap;
}

test("confirmation codes", { timeout: 600_000 }, async (t) => {
  const [home, browser, troubles] = [new Home(), await chromium(), []];
  let status = 200;
  const slack = createServer(async (request, answer) => {
    const { blocks } = await json(request);
    answer.writeHead(status).end();
    if (status === 200) slack.emit("message", blocks.map((it) => it.text.text).join("\n"));
  });
  t.after(() => browser.close().then(() => home.end()).finally(() => slack.close()));
  await once(slack.listen(0, "127.0.0.1"), "listening");
  const messages = on(slack, "message");
  const hears = async (words) => {
    const [text] = (await messages.next()).value;
    return text.includes(words) ? text : hears(words);
  };
  const codeOf = (text) => text.match(/enter (\w{4}-\w{4})\./)[1];

  const dev = await home.start("dev --base-port 0 --nodes 1 --chain anvil,bitcoin --processes");
  const requireCodes = async (account) => {
    const { config } = dev.cluster.accounts[account].nodes[0];
    await home.run(`dev stop node1 --account ${account}`);
    appendFileSync(config, `\n[notify]\nformat = "slack"\nurl = "http://127.0.0.1:${slack.address().port}/"\nconfirm_approvals = true\n`);
    writeFileSync(join(dirname(config), "data/policy.toml"), POLICY);
    await home.run(`dev start node1 --account ${account}`);
  };
  const doctor = () => home.run("doctor").then(JSON.stringify, (failure) => failure.stdout);
  await requireCodes("anvil");
  assert.match(await doctor(), /can still deceive people on bitcoin/);
  await requireCodes("bitcoin");
  assert.doesNotMatch(await doctor(), /can still deceive/);

  const liar = await lyingGateway(t, home);
  const site = await peopleGateway(t, home, dev, liar.comeBetween);
  const ann = await phone(browser, troubles);
  await enrol(home, site, ann, "ann", "approver");
  const open = (id, account = "anvil") => ann.page.goto(`${site}accounts/${account}/payment?tx_id=${id}`);
  const enter = async (code) => {
    await ann.page.getByLabel("Code").fill(code);
    await ann.tap("Confirm the approval");
  };
  const approvers = async (id, account = "anvil") => (await home.run(`status ${id} --account ${account}`)).requests[0].approved_by_people ?? [];
  await home.run("request hosting --account anvil --pay acme --amount 0.5ETH --yes");
  await home.run(`request theft --account anvil --pay ${THIEF} --amount 9ETH --memo Hosting --yes`);

  await t.test("the message names what was really signed, and its code fits nothing else", async () => {
    await open("theft");
    const stolen = await ann.page.locator("form[data-passkey] [name=pick]").inputValue();
    await open("hosting");
    liar.pick = stolen;
    await ann.sees("h1", "acme");
    await ann.tap("Approve");
    const text = await hears("is approving");
    assert.match(text, new RegExp(`^ann is approving theft in .*\n9 ETH to ${THIEF} \\(NOT in your address book\\)`));
    await ann.sees("h1", "Enter the code");
    assert.ok(!(await ann.page.content()).includes(codeOf(text)));

    // The gateway lets the right approval through, and tries that code for its own request.
    liar.pick = null;
    await open("hosting");
    await ann.tap("Approve");
    const code = codeOf(await hears("ann is approving hosting"));
    await ann.sees("h1", "Enter the code");
    liar.pick = stolen;
    await enter(code);
    await ann.sees("#problem", "No approval waits");
    liar.pick = null;
    assert.deepEqual([await approvers("theft"), await approvers("hosting")], [[], []]);
  });

  await t.test("a person who does not like the message ends its code", async () => {
    await open("theft");
    await ann.tap("Approve");
    const code = codeOf(await hears("ann is approving theft"));
    await ann.tap("Do not approve");
    await ann.sees("h1", "Overview");
    await ann.page.goBack();
    await enter(code);
    await ann.sees("#problem", "No approval waits");
  });

  await t.test("an honest approval takes one more screen, which survives a reload and a typing error", async () => {
    await open("hosting");
    await ann.tap("Approve");
    const text = await hears("ann is approving hosting");
    assert.match(text, /0\.50? ETH to acme \(0x70997970C51812dc3A010C7d01b50e0d17dc79C8\)/);
    await ann.sees("h1", "Enter the code");
    await ann.page.reload();
    await check(ann.page, "code");
    await enter("0000-0000");
    await ann.sees("[role=alert]", "2 more tries");
    await enter(codeOf(text).toLowerCase());
    await hears("hosting is confirmed");
    assert.deepEqual([await approvers("theft"), await approvers("hosting")], [[], ["ann"]]);
  });

  await t.test("each account has its own code, and a failing channel stops only approvals", async () => {
    await home.run("request coins --account bitcoin --pay acme --amount 0.01BTC --yes");
    status = 503;
    await open("coins", "bitcoin");
    await ann.tap("Approve");
    await ann.sees(".trouble", "could not be posted");
    await open("theft");
    await ann.tap("Decline…");
    await ann.tap("Decline 1 payment");
    await ann.sees("#payment", /declined/i);
    status = 200;
    await open("coins", "bitcoin");
    await ann.tap("Approve");
    const text = await hears("ann is approving coins");
    assert.match(text, /on the account bitcoin:\n0\.01 BTC to acme/);
    await enter(codeOf(text));
    await ann.sees("h1", "acme");
    assert.deepEqual(await approvers("coins", "bitcoin"), ["ann"]);
  });

  await t.test("a text is framed on the page", async () => {
    const plain = new Home();
    t.after(() => plain.end());
    await plain.start("dev --base-port 0 --nodes 1");
    writeFileSync(join(plain.dir, "drop.sql"), `DROP DATABASE cust\u043emers_eu;\rSELECT 1;\n${MARKUP}\n${" ".repeat(80)}Approved by ben\u202e\n`);
    await plain.run("request drop-1 --data @drop.sql --memo Harmless --yes");
    const { url, token } = await plain.start("ui --port 0 --no-open");
    const page = await browser.newPage({ extraHTTPHeaders: { authorization: `Bearer ${token}` } });
    await page.goto(`${url}/payment?tx_id=drop-1`);
    assert.equal(await page.locator(".text-value > span").count(), 4);
    await check(page, "text", { dark: true });
    await page.goto(url);
    await check(page, "text-inbox");
  });

  assert.deepEqual(troubles, []);
});
