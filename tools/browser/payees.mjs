// Two people add a payee with their passkeys, pay it, stop others, and save the people of a run.
//
//     node tools/browser/payees.mjs QUORATE TOOLS_DIR PICTURES_DIR

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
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
  const until = async (command, holds, deadline = Date.now() + 30_000) => {
    const answer = await home.run(command);
    if (holds(answer)) return;
    assert.ok(Date.now() < deadline, JSON.stringify(answer));
    await until(command, holds, deadline);
  };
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
    await until("addresses --proposed", (list) => Number(list.delay_ms) !== 1000);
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

  await t.test("two signatures save the people of a run, and the operator gets the other lines", async () => {
    const staff = ["Amara Okafor", "Bruno Costa", "Chen\u00a0Jing", "Dmitri Volkov", "Elif Kaya", `Farah ${MARKUP}`, "Greta Lund", "Hugo Marin"];
    const wallet = (name) => `dev:${createHash("sha256").update(name).digest("hex").slice(0, 32)}`;
    const rows = [
      ...staff.map((name) => [name, wallet(name)]),
      ["Ivo Novak", wallet("Hugo Marin").replace(/(?<=^.{20})./, "x")],
      ["Hana Sato", wallet("moved")],
      ["Li Wei", wallet("one")],
      ["Li Wei", wallet("another")],
    ];
    write("policy.toml", policy("1s"));
    await until("addresses --proposed", (list) => Number(list.delay_ms) === 1000);
    const lines = rows.map(([name, address], at) => `pay-${at},${address},${20 + at},USD,[Payee] ${name} | January`);
    writeFileSync(join(home.dir, "run.csv"), ["id,payee,amount,asset,memo", ...lines].join("\n"));
    await home.run("request --file run.csv --yes");
    // With this entry, the request would have raised a doubt.
    write("address-book.toml", `[payees]\n"Hana Sato" = "${wallet("Hana Sato")}"\n`);
    await dana.page.goto(`${site}payment?tx_id=pay-0`);
    await dana.page.locator("a[href*='run?by=']").first().tap();
    await dana.page.getByRole("link", { name: "Save these 12 payees…" }).tap();
    await dana.sees(".changed", `"Hana Sato" = "${wallet("moved")}"`);
    await dana.sees(".unsaved", /Li Wei.*a name of its own.*Li Wei/s);
    await dana.sees(".all", "7 of 9 ticked");
    await check(dana.page, "save-payees", { dark: true });

    // The policy does not name Ben.
    await ben.page.goto(dana.page.url());
    await ben.sees("pre", `"Chen Jing" = "${wallet(staff[2])}"`);
    assert.equal(await ben.page.locator("[name=pick]").count(), 0);
    await check(ben.page, "save-payees-lines");

    await dana.page.getByLabel(/^Hugo Marin/).check();
    dana.taps = 0;
    await dana.tap("Propose the ticked payees");
    await dana.sees(".proposed", "8 payees are proposed");
    assert.equal(dana.taps, 2, "one button and one prompt of the passkey");
    await check(dana.page, "save-payees-proposed");

    await ann.page.goto(site);
    await ann.sees("main", "8 new payees");
    await open(ann);
    await ann.page.getByLabel(/^Greta Lund/).uncheck();
    await check(ann.page, "payees-confirm-list");
    await ann.tap("Stop Elif Kaya");
    await ann.sees(".all", "6 of 7 ticked");
    await ann.tap("Confirm the ticked payees");
    const text = await hears("6 new payees");
    const announced = staff.filter((name) => text.includes(wallet(name)));
    assert.deepEqual(announced, staff.filter((name) => !/Elif|Greta/.test(name)));
    await until("addresses", ({ payees }) => payees.some((it) => it.name === "Chen Jing"));
    await open(dana);
    await dana.sees("#pending", "Greta Lund");
    await dana.sees("#payees", "Amara Okafor");
  });
  assert.deepEqual(troubles, []);
});
