// Two people add a payee with their passkeys, pay it, and stop others.
//
//     node tools/browser/payees.mjs QUORATE TOOLS_DIR PICTURES_DIR

import assert from "node:assert/strict";
import { on, once } from "node:events";
import { appendFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { dirname, join } from "node:path";
import { json } from "node:stream/consumers";
import { test } from "node:test";

import { Home, MARKUP, check, chromium } from "./kit.mjs";
import { enrol, peopleGateway, phone } from "./passkeys.mjs";

const NAME = `Weber & Söhne ${MARKUP}`;
const ADDRESS = "dev:weber-0123456789abcdef0123456789";
const policy = (delay) => `add_payees = { people = ["ann", "dana"], delay = "${delay}" }
rule = [{ name = "new payees", payees = ["added-payees"], result = "approve" }]`;

test("payees", { timeout: 600_000 }, async (t) => {
  const [home, browser, troubles] = [new Home(), await chromium(), []];
  const slack = createServer(async (request, answer) => {
    const { blocks } = await json(request);
    answer.end();
    slack.emit("message", blocks.map((it) => it.text.text).join("\n"));
  });
  t.after(() => browser.close().then(() => home.end()).finally(() => slack.close()));
  await once(slack.listen(0, "127.0.0.1"), "listening");
  const messages = on(slack, "message");
  const hears = async (words) => {
    const [text] = (await messages.next()).value;
    return text.includes(words) ? text : hears(words);
  };

  const dev = await home.start("dev --base-port 0 --nodes 1 --threshold 1 --payments --processes");
  const { config } = dev.cluster.nodes[0];
  const write = (file, text) => writeFileSync(join(dirname(config), "data", file), text);
  await home.run("dev stop node1");
  appendFileSync(config, `\n[notify]\nformat = "slack"\nurl = "http://127.0.0.1:${slack.address().port}/"\n`);
  write("policy.toml", policy("1s"));
  write("address-book.toml", 'payees.acme = "dev:acme-2027"');
  await home.run("dev start node1");
  const site = await peopleGateway(t, home, dev);
  const [ann, ben, dana] = await Promise.all([1, 2, 3].map(() => phone(browser, troubles)));
  await enrol(home, site, ann, "ann", "approver");
  await enrol(home, site, ben, "ben", "approver");
  await enrol(home, site, dana, "dana", "requester");
  const open = (person) => person.page.goto(`${site}payees`);
  const review = async (name, address) => {
    await open(dana);
    await dana.page.getByRole("link", { name: "Add a payee" }).tap();
    await dana.page.getByLabel("Name").fill(name);
    await dana.page.getByLabel("Address").fill(address);
    await dana.tap("Review");
  };

  await t.test("one person proposes, another confirms, and the node announces", async () => {
    await review("ACME", ADDRESS);
    await dana.sees("#problem", "looks like");
    assert.equal(await dana.page.getByLabel("Address").inputValue(), ADDRESS);
    await check(dana.page, "payee-refused");
    await review(NAME, ADDRESS);
    await dana.sees("h2", NAME);
    await check(dana.page, "payee-review");
    await dana.tap("Propose this payee");
    await dana.sees("#pending", "A second person must confirm");
    assert.deepEqual(await dana.page.locator("#pending button").allTextContents(), ["Stop"]);
    await open(ann);
    await ann.sees("#pending", ADDRESS);
    await check(ann.page, "payee-confirm");
    await ann.tap("Confirm this payee");
    const text = await hears(ADDRESS);
    assert.ok(text.includes("Weber &amp; Söhne &lt;i") && !text.includes("<"), text);
    await ann.sees("#payees", NAME);
  });

  await t.test("a payee's page has its addresses and its payments", async () => {
    await ann.page.getByRole("link", { name: NAME }).tap();
    await ann.page.locator("main").getByRole("link", { name: "New payment" }).tap();
    assert.equal(await ann.page.locator("[name=payee]").inputValue(), NAME);
    await ann.page.getByLabel("Reference").first().fill("weber-1");
    await ann.page.locator("[name=amount]").fill("1250.5");
    await ann.page.getByRole("button", { name: "Review", exact: true }).tap();
    await ann.tap("Request 1 payment");
    await hears("weber-1 is confirmed");
    await ann.page.goto(`${site}payee?name=${encodeURIComponent(NAME)}`);
    await ann.sees("main", /1\s250\.50.*weber-1/s);
    await check(ann.page, "payee");
    await ann.page.goto(`${site}payee?name=acme`);
    await ann.sees("dl", /dev:acme-2027Former addressdev:acme/);
  });

  await t.test("any approver stops a pending payee, and an operator removes an added one", async () => {
    write("policy.toml", policy("24h"));
    while (Number((await home.run("addresses --proposed")).delay_ms) === 1000);
    await review("Acme Billing", "dev:thief");
    await dana.sees(".notice", "resembles");
    await dana.tap("Propose this payee");
    await dana.sees("#pending", "dev:thief");
    await open(ann);
    await ann.tap("Confirm this payee");
    assert.match(await hears("dev:thief"), /24 h after this message.*Warning: the name resembles/s);
    await open(ben);
    await ben.sees("#pending", "Takes effect");
    await ben.sees("main", "To add a payee, ask");
    await check(ben.page, "payees", { dark: true });
    const { id } = (await home.run("addresses --proposed")).proposals.find((it) => it.name === NAME);
    await home.run(`addresses --stop ${id} --reason ${MARKUP.replace(" ", "/")}`);
    await ben.tap("Stop");
    await hears("stopped or removed. Its address was dev:thief");
    await ben.sees("#stopped", /ben has stopped it.*has removed it/s);
    await check(ben.page, "payees-stopped");
  });
  assert.deepEqual(troubles, []);
});
