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

import { Home, chromium, inspect } from "./kit.mjs";
import { follow } from "./navigation.mjs";
import { behindNginx } from "./nginx.mjs";

const POLICY = `rule = [{ name = "two people", result = "hold", approvers = ["ann", "ben", "cleo"], needed = 2, passkey = true }]`;

/** A phone with a passkey store, which counts the taps on its pages and the prompts of its passkeys. */
async function phone(browser, troubles) {
  const page = await browser.newPage({ ignoreHTTPSErrors: true, hasTouch: true, viewport: { width: 360, height: 640 } });
  page.setDefaultTimeout(30_000);
  page.on("pageerror", (error) => troubles.push(error.message));
  page.on("console", (said) => said.text().includes("Content Security") && troubles.push(said.text()));
  const devtools = await page.context().newCDPSession(page);
  await devtools.send("WebAuthn.enable");
  const options = { protocol: "ctap2", transport: "internal", hasResidentKey: true, hasUserVerification: true, isUserVerified: true };
  const { authenticatorId } = await devtools.send("WebAuthn.addVirtualAuthenticator", { options });
  const self = {
    page,
    taps: 0,
    sees: (where, hasText) => page.locator(where, { hasText }).first().waitFor(),
    tap: (name) => (self.taps++, page.getByRole("button", { name }).tap()),
    unlocks: (isUserVerified) => devtools.send("WebAuthn.setUserVerified", { authenticatorId, isUserVerified }),
    /** Reaches a control with the Tab key alone, and then presses a key. */
    async keys(name, key = "Enter") {
      const isThere = (wanted) => (document.activeElement.ariaLabel ?? document.activeElement.textContent).startsWith(wanted);
      for (let left = 60; !(await page.evaluate(isThere, name)); left--) {
        assert.ok(left > 0, `the keyboard does not reach ${name}`);
        await page.keyboard.press("Tab");
      }
      await page.keyboard.press(key);
    },
  };
  devtools.on("WebAuthn.credentialAsserted", () => self.taps++);
  return self;
}

const sha256 = (bytes) => createHash("sha256").update(bytes).digest();

test("people with passkeys", { timeout: 600_000 }, async (t) => {
  const [home, browser, troubles] = [new Home(), await chromium(), []];
  t.after(() => browser.close().then(() => home.end()));
  const dev = await home.start("dev --base-port 0 --nodes 3 --threshold 2 --chain anvil");
  const { config, endpoint } = dev.cluster.nodes[0];
  const own = dirname(config);
  writeFileSync(join(own, "data/policy.toml"), POLICY);
  await home.run(`certs issue --name gateway --role reader --node-id node1 --dir ${own}`);
  await home.run(`config set-context gateway --endpoint ${endpoint} --cacert ${own}/../ca/ca.crt --cert ${own}/gateway.crt --key ${own}/gateway.key`);
  const site = await behindNginx(t, home, '[people]\ncontext = "gateway"');
  const [ann, ben, dana] = await Promise.all([1, 2, 3].map(() => phone(browser, troubles)));

  await t.test("an invitation works once, and its passkey only after the activation", async () => {
    for (const [name, role, person] of [["ann", "approver", ann], ["ben", "approver", ben], ["dana", "requester", dana]]) {
      const { link } = await home.run(`people invite ${name} --role ${role} --url ${site}`);
      await person.page.goto(link);
      if (person === dana) await inspect(dana.page, "invitation");
      await person.keys("Create a passkey");
      const code = await person.page.locator("#code").textContent();
      if (person === dana) {
        await inspect(dana.page, "registered");
        await dana.page.goto(link);
        await dana.sees("#problem", "has been used");
        await dana.page.goto(site);
        await dana.tap("Sign in with a passkey");
        await dana.sees("#problem", `Tell your operator the code ${code}`);
      }
      await home.run(`people activate ${name} --code ${code}`);
    }
  });

  await t.test("a requester cancels her mistake, and the correction has the same id", async () => {
    await dana.tap("Sign in with a passkey");
    await dana.sees("#me", "dana");
    assert.deepEqual(await dana.page.locator("[aria-label=Sections] a").allTextContents(), ["Inbox", "Payments", "Balances", "Operations"]);
    await follow(dana.page, "New request");
    await dana.page.getByLabel("Id, such as").fill("inv-17");
    await dana.page.getByLabel(/^Payee/).fill("acme");
    await dana.page.getByLabel(/^Amount/).fill("2.5");
    await dana.page.getByLabel(/^Memo/).fill("March hosting");
    await dana.tap("Review");
    await dana.tap("Request 1 payment");
    await dana.sees("dl", /Requestedby node1 \(you\)/);
    assert.equal(await dana.page.getByRole("button", { name: /Approve|Decline/ }).count(), 0);
    await dana.tap("Cancel the request…");
    await dana.sees("h1", "Cancel 1 request?");
    await inspect(dana.page, "cancel");
    await dana.tap("Cancel 1 request");
    await dana.sees(".standing", "Cancelled");
    await follow(dana.page, "Request a correction");
    await dana.page.getByLabel(/^Amount/).fill("0.25");
    await dana.tap("Review");
    await dana.tap("Request 1 payment");
    await dana.sees("dl", /0\.25 ETH.*March hosting/);
  });

  await t.test("from a notification's link, a person signs in and approves in four taps", async () => {
    await ann.page.goto(`${site}payment?tx_id=inv-17`);
    assert.equal(await ann.page.locator("#problem").count(), 0);
    await inspect(ann.page, "passkey-sign-in");
    await ann.page.setViewportSize({ width: 360, height: 640 });
    await ann.tap("Sign in with a passkey");
    await ann.sees("#missing", "People of node1, with a passkey – any 2 of these: you, ben, cleo");
    await inspect(ann.page, "passkey-review");
    await ann.page.setViewportSize({ width: 360, height: 640 });
    await ann.tap("Approve with your passkey");
    await ann.sees(".standing", "you approved");
    assert.equal(ann.taps, 4, "two buttons and two prompts of the passkey");
    await ann.sees("#missing", /any 1 of these: ben, cleo.*Trustees – any 2 of these: node1, node2, node3/);
    await ann.page.getByRole("button", { name: "Withdraw…" }).waitFor();
    await inspect(ann.page, "passkey-approved");
    await follow(ann.page, "Inbox");
    await ann.sees("h1", "Needs your approval");
    assert.equal(await ann.page.getByLabel("Select inv-17").count(), 0);
  });

  await t.test("a colleague approves a list from the keyboard, after a passkey that stayed locked", async () => {
    await home.run("request inv-18 --pay globex --amount 0.1ETH --yes");
    await ben.page.goto(site);
    await ben.keys("Sign in with a passkey");
    await ben.sees("tr", /inv-17.*ann/);
    for (const id of ["inv-17", "inv-18"]) await ben.keys(`Select ${id}`, "Space");
    await ben.keys("Approve…");
    await ben.sees("#totals", "0.35 ETH");
    await ben.unlocks(false);
    await ben.keys("Approve 2 requests");
    await ben.sees(".trouble", "nothing has happened");
    await ben.unlocks(true);
    await ben.keys("Approve 2 requests");
    await ben.sees("h1", "Approved 1 request");
    await inspect(ben.page, "passkey-held");
    await home.run("approve inv-17 --yes --node node2");
    await ann.page.goto(`${site}payment?tx_id=inv-17`);
    await ann.sees(".standing", /^Paid/);
    await ann.sees("dl", "node1 (you, ben), node2");
    await inspect(ann.page, "passkey-paid");
    assert.match(await (await ann.page.request.get(`${site}v1/export`)).text(), /^inv-17,.*,ann ben\r$/m);
    const today = new Date().toISOString().slice(0, 10);
    await ann.page.goto(`${site}statement?from=2026-01-01&to=${today}`);
    await ann.sees("main", "ann, ben");
  });

  await t.test("the button that approves goes when its request is replaced", async () => {
    await home.run("request inv-19 --pay acme --amount 3ETH --yes");
    await ann.page.goto(`${site}payment?tx_id=inv-19`);
    await ann.sees("#review", /inv-19: 3.* ETH to acme/);
    await home.run("cancel inv-19");
    await home.run("request inv-19 --pay globex --amount 30ETH --yes");
    await ann.sees("dl", /30.* ETH.*globex/);
    assert.equal(await ann.page.getByRole("button", { name: "Approve with your passkey" }).count(), 0);
    await follow(ann.page, "Review and approve ↓");
    await ann.sees("#review", /inv-19: 30.* ETH to globex.*Approve with your passkey/);
  });

  await t.test("an auditor verifies the assertions without Quorate", () => {
    const sql = "SELECT person, challenge, hex(client_data), hex(authenticator_data), hex(signature), hex(public_key) FROM passkey_approvals ORDER BY approved_ms";
    const script = "import json, sqlite3, sys; print(json.dumps(sqlite3.connect(sys.argv[1]).execute(sys.argv[2]).fetchall()))";
    const rows = JSON.parse(execFileSync("python3", ["-c", script, join(own, "../shared/audit.db"), sql]));
    const approved = rows.map(([person, challenge, ...rest]) => {
      const [client, authenticator, signature, key] = rest.map((it) => Buffer.from(it, "hex"));
      const publicKey = createPublicKey({ key, format: "der", type: "spki" });
      assert.ok(verify("sha256", Buffer.concat([authenticator, sha256(client)]), publicKey, signature));
      assert.equal(JSON.parse(client).challenge, sha256(challenge).toString("base64url"));
      return [person, ...JSON.parse(challenge).requests.map((it) => it.tx_id)].join(" ");
    });
    assert.deepEqual(approved, ["ann inv-17", "ben inv-17 inv-18"]);
  });

  await t.test("sessions end, and a removed person's approval is gone", async () => {
    await ann.page.goto(`${site}payment?tx_id=inv-18`);
    await ann.sees("dl", /Approved byben/);
    await follow(ben.page, "Inbox");
    await home.run("people remove ben");
    await ben.sees("#problem", "The session has ended");
    await ann.sees("dl", /Approved bynobody/);
    await ben.tap("Sign in with a passkey");
    await ben.sees("#problem", "was removed");
    const [{ name, value }] = await ann.page.context().cookies();
    await ann.keys("Sign out");
    await ann.sees("h1", "Sign in");
    assert.equal((await ann.page.request.get(`${site}v1/rules`, { headers: { cookie: `${name}=${value}` } })).status(), 401);
  });
  assert.deepEqual(troubles, []);
});
