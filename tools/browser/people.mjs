// People register passkeys, sign in and approve on a phone, in Chromium with its virtual authenticator.
// The gateway is behind nginx, and has only a reader's certificate.
//
//     node tools/browser/people.mjs QUORATE TOOLS_DIR PICTURES_DIR

import assert from "node:assert/strict";
import { createHash, createPublicKey, verify } from "node:crypto";
import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";

import { Home, MARKUP, check, chromium, refresh } from "./kit.mjs";
import { follow } from "./navigation.mjs";
import { peopleGateway, phone } from "./passkeys.mjs";

const POLICY = `
limit = [{ name = "Daily total", amount = "50 ETH", window = "24h" }, { name = "Hosting ${MARKUP}", amount = "4 ETH", window = "30d", payees = ["acme"] }]
rule = [
  { name = "Too large ${MARKUP}", result = "refuse", above = "1000 ETH" },
  { name = "Two people", result = "hold", approvers = ["ann", "ben", "cleo"], needed = 2, passkey = true },
]`;

const sha256 = (bytes) => createHash("sha256").update(bytes).digest();

test("people with passkeys", { timeout: 600_000 }, async (t) => {
  const [home, browser, troubles] = [new Home(), await chromium(), []];
  t.after(() => browser.close().then(() => home.end()));
  const dev = await home.start("dev --base-port 0 --nodes 3 --threshold 2 --chain anvil");
  const own = dirname(dev.cluster.nodes[0].config);
  writeFileSync(join(own, "data/policy.toml"), POLICY);
  const site = await peopleGateway(t, home, dev);
  const [ann, ben, dana, spare] = await Promise.all([1, 2, 3, 4].map(() => phone(browser, troubles)));

  await t.test("an invitation works once, and its passkey only after the activation", async () => {
    for (const [name, role, person] of [["ann", "approver", ann], ["ben", "approver", ben], ["dana", "requester", dana]]) {
      const { link } = await home.run(`people invite ${name} --role ${role} --url ${site}`);
      await person.page.goto(link);
      const opened = await person.page.locator("main").innerHTML();
      if (person === dana) await check(dana.page, "invitation");
      // Some password managers lack these methods. Ben's makes an RSA key, as Windows Hello does.
      await person.page.evaluate((alg) => {
        for (const it of ["getPublicKey", "getAuthenticatorData", "getTransports"]) delete AuthenticatorAttestationResponse.prototype[it];
        const create = navigator.credentials.create.bind(navigator.credentials);
        navigator.credentials.create = ({ publicKey }) => create({ publicKey: { ...publicKey, pubKeyCredParams: [{ type: "public-key", alg }] } });
      }, { ann: -7, ben: -257, dana: -8 }[name]);
      await person.keys("Create a passkey");
      const code = await person.page.locator("#code").textContent();
      if (person === dana) {
        await check(dana.page, "registered");
        // A second tab still shows the invitation.
        const stored = await dana.stored();
        await dana.page.locator("main").evaluate((it, html) => (it.innerHTML = html), opened);
        await dana.tap("Create a passkey");
        await dana.sees(".trouble", "has been used");
        assert.deepEqual(await dana.stored(), stored);
        await dana.page.goto(link);
        await dana.sees("#problem", "has been used");
        await dana.page.goto(site);
        await dana.tap("Sign in with a passkey");
        await dana.sees(".trouble", `Tell your operator the code ${code}`);
      }
      await home.run(`people activate ${name} --code ${code}`);
    }
  });

  await t.test("a requester cancels her mistake, and the correction has the same id", async () => {
    await dana.tap("Sign in with a passkey");
    await dana.sees("#me", "dana");
    assert.equal(await dana.page.getByRole("link", { name: /Pause|Operations/ }).count(), 0);
    await follow(dana.page, "New payment");
    await dana.page.getByLabel("Reference, such as").fill("inv-17");
    await dana.page.getByLabel(/^Payee/).fill("acme");
    await dana.page.getByLabel(/^Amount/).fill("2.5");
    await dana.page.getByLabel(/^Note/).fill(`March hosting ${MARKUP}`);
    await dana.tap(/^Review$/);
    await dana.tap("Request 1 payment");
    await dana.sees("dl", /Requestedby you/);
    assert.equal(await dana.page.getByRole("button", { name: /Approve|Decline/ }).count(), 0);
    await dana.tap("Cancel…");
    await dana.sees("h1", "Cancel 1 payment?");
    await check(dana.page, "cancel");
    await dana.tap("Cancel 1 payment");
    await dana.sees(".standing", "Cancelled");
    await follow(dana.page, "Request a correction");
    await dana.page.getByLabel(/^Amount/).fill("0.25");
    await dana.tap(/^Review$/);
    await dana.tap("Request 1 payment");
    await dana.sees("#payment", /0\.25 ETH.*March hosting/);
  });

  await t.test("from a notification's link, a person signs in and approves in four taps", async () => {
    await ann.page.goto(`${site}payment?tx_id=inv-17`);
    assert.equal(await ann.page.locator("#problem").count(), 0);
    await check(ann.page, "passkey-sign-in");
    await ann.tap("Sign in with a passkey");
    await ann.sees(".standing", "Waiting for any 2 of you, ben, cleo");
    await check(ann.page, "passkey-review");
    await ann.tap(/^Approve$/);
    await ann.sees(".standing", "Approved. Waiting for ben or cleo, and for node2 or node3");
    assert.equal(ann.taps, 4, "two buttons and two prompts of the passkey");
    await ann.page.getByRole("button", { name: "Take back my approval…" }).waitFor();
    await check(ann.page, "passkey-approved");
    await follow(ann.page, "Overview");
    await ann.sees("h1", "Overview");
    assert.equal(await ann.page.getByLabel("Select inv-17").count(), 0);
  });

  await t.test("a colleague approves a list from the keyboard, and each failed step leaves the list in place", async () => {
    await home.run("request inv-18 --pay globex --amount 0.1ETH --yes");
    await ben.page.goto(site);
    await ben.keys("Sign in with a passkey");
    await ben.sees("tr", /inv-17.*ann/);
    for (const id of ["inv-17", "inv-18"]) await ben.keys(`Select ${id}`, "Space");
    await ben.keys("Approve 2…");
    await ben.sees(".totals", "0.35 ETH");
    await ben.unlocks(false);
    await ben.keys("Approve 2 payments");
    await ben.sees(".trouble", /nothing has happened.*own browser/s);
    await ben.unlocks(true);
    const meanwhile = (work) => ben.page.route("**/confirm", work, { times: 1 });
    await meanwhile((route) => route.abort());
    await ben.keys("Approve 2 payments");
    await ben.sees(".trouble", "again is safe");
    await home.run("approve inv-18 --yes");
    await meanwhile((route) => home.run("withdraw inv-18").finally(() => route.continue()));
    await ben.keys("Approve 2 payments");
    await ben.sees(".trouble", /meanwhile.*inv-18/);
    await check(ben.page, "passkey-stale");
    await home.run("people sign-out ben");
    await ben.keys("Approve 2 payments");
    await ben.tap("Sign in with a passkey");
    await ben.sees(".totals", "0.35 ETH");
    await ben.sees(".decide", "You overrule the stop by");
    await check(ben.page, "passkey-overrule");
    await home.run("withdraw inv-18");
    await ben.keys("Approve 2 payments");
    await ben.sees(".trouble", /has stopped inv-18.*approved nothing/);
    await ben.page.reload();
    await home.run("request unrelated --pay acme --amount 1ETH --yes");
    await meanwhile((route) => home.run("decline unrelated --reason wrong").finally(() => route.continue()));
    await ben.keys("Approve 2 payments");
    await ben.sees("h1", "Approved 2 payments");
    await check(ben.page, "passkey-held");
    await home.run("approve inv-17 --yes --node node2");
    await ann.page.goto(`${site}payment?tx_id=inv-17`);
    await ann.sees(".standing", /^Paid/);
    await ann.sees("dl", "you, ben, node2");
    await check(ann.page, "passkey-paid");
    assert.match(await (await ann.page.request.get(`${site}v1/export`)).text(), /^inv-17,.*,ann ben,dana\r$/m);
    const today = new Date().toISOString().slice(0, 10);
    await ann.page.goto(`${site}statement?from=2026-01-01&to=${today}`);
    await ann.sees("main", "ann, ben");
  });

  await t.test("the button that approves goes when its request is replaced", async () => {
    await home.run("request inv-19 --pay acme --amount 3ETH --yes");
    await ann.page.goto(`${site}payment?tx_id=inv-19`);
    await ann.sees("h1", /^3\.00 ETH to acme/);
    await home.run("cancel inv-19");
    await home.run("request inv-19 --pay globex --amount 30ETH --yes");
    await refresh(ann.page);
    await ann.sees("h1", /30.* ETH.*globex/);
    assert.equal(await ann.page.getByRole("button", { name: /^Approve$/ }).count(), 0);
    await follow(ann.page, "Review it again");
    await ann.sees("#review", "Approve");
  });

  await t.test("an auditor verifies the assertions without Quorate", async () => {
    const sql = "SELECT person, challenge, hex(client_data), hex(authenticator_data), hex(signature), hex(public_key) FROM passkey_approvals ORDER BY approved_ms";
    const script = "import json, sqlite3, sys; print(json.dumps(sqlite3.connect(sys.argv[1]).execute(sys.argv[2]).fetchall()))";
    const read = () => JSON.parse(execFileSync("python3", ["-c", script, join(own, "../shared/audit.db"), sql]));
    // The node moves the rows from its journal to the audit record once a second.
    const deadline = Date.now() + 60_000;
    let rows = read();
    while (rows.length < 2 && Date.now() < deadline) {
      rows = await setTimeout(100).then(read);
    }
    const approved = rows.map(([person, challenge, ...rest]) => {
      const [client, authenticator, signature, key] = rest.map((it) => Buffer.from(it, "hex"));
      const publicKey = createPublicKey({ key, format: "der", type: "spki" });
      assert.ok(verify("sha256", Buffer.concat([authenticator, sha256(client)]), publicKey, signature));
      assert.equal(JSON.parse(client).challenge, sha256(challenge).toString("base64url"));
      return [person, ...JSON.parse(challenge).requests.map((it) => it.tx_id)].join(" ");
    });
    assert.deepEqual(approved, ["ann inv-17", "ben inv-17 inv-18"]);
  });

  await t.test("a spare passkey needs another device, and the settings show it with the rules", async () => {
    const { link } = await home.run("people add-passkey ann");
    for (const device of [ann, spare]) {
      await device.page.goto(link);
      await device.tap("Create a passkey");
      if (device === ann) await ann.sees(".trouble", "already has a passkey of yours");
    }
    const code = await spare.page.locator("#code").textContent();
    await home.run(`people activate ann --code ${code}`);
    await spare.page.goto(`${site}settings`);
    await spare.tap("Sign in with a passkey");
    await spare.sees("#passkeys li:nth-child(2)", code);
    await spare.sees("#colleagues", /ann \(you\).*ben.*danaMay request payments/);
    await spare.sees(".limits", /3\.75 ETH left.*to acme may add up to 4 ETH in any 30 days/);
    await check(spare.page, "settings", { dark: true });
    await spare.page.goto(`${site}payment?tx_id=inv-19`);
    await spare.tap(/^Approve$/);
    await spare.sees(".standing", "Approved. Waiting for ben or cleo");
    await dana.page.goto(`${site}policy`);
    await dana.sees("ol", "A payment needs the approval of any 2 of ann, ben and cleo, by passkey.");
  });

  await t.test("a passkey approves another amount under a declined reference, without an overrule", async () => {
    await home.run("request fx-1 --pay globex --amount 0.901ETH --yes");
    await home.run("decline fx-1 --reason fraud");
    await home.run("cancel fx-1");
    await home.run("request fx-1 --pay globex --amount 0.902ETH --yes");
    await ann.page.goto(site);
    await ann.sees("tr", /fx-1.*Reference declined by a colleague.* at node1/);
    await check(ann.page, "inbox-declined-before");
    await ann.page.goto(`${site}payment?tx_id=fx-1`);
    await ann.sees("#review [data-reason=OTHER_VALUE_DECLINED]", "fraud");
    assert.doesNotMatch(await ann.page.locator("#review").textContent(), /overrule/);
    await check(ann.page, "declined-before");
    await ann.tap(/^Approve$/);
    await ann.sees(".standing", "Approved. Waiting for ben or cleo");
  });

  await t.test("sessions end, and a removed person's approval is gone", async () => {
    await ann.page.goto(`${site}payment?tx_id=inv-18`);
    await ann.sees("dl", /Approved byben/);
    await follow(ben.page, "Overview");
    await home.run("people remove ben");
    await ben.sees("#problem", "The session has ended");
    await ann.page.locator("dt", { hasText: "Approved by" }).waitFor({ state: "detached" });
    await ben.tap("Sign in with a passkey");
    await ben.sees(".trouble", "was removed");
    const { name, value } = (await ann.page.context().cookies()).find((it) => it.httpOnly);
    await ann.keys("Sign out");
    await ann.sees("h1", "Sign in");
    assert.equal((await ann.page.request.get(`${site}v1/rules`, { headers: { cookie: `${name}=${value}` } })).status(), 401);
  });
  assert.deepEqual(troubles, []);
});
