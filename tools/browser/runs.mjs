// People with passkeys request, approve and cancel payment runs over two accounts, behind nginx.
//
//     node tools/browser/runs.mjs QUORATE TOOLS_DIR PICTURES_DIR

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";

import { DESKTOP, Home, MARKUP, PHONE, check, chromium } from "./kit.mjs";
import { follow } from "./navigation.mjs";
import { behindNginx } from "./nginx.mjs";
import { enrol, phone } from "./passkeys.mjs";

const POLICY = `rule = [{ name = "two people", result = "hold", approvers = ["ann", "ben"], needed = 2, passkey = true }]`;
const file = (rows) => ({ name: "run.csv", mimeType: "text/csv", buffer: Buffer.from(["id,account,payee,amount,asset,memo", ...rows].join("\n")) });
const series = (prefix, length, amount) => Array.from({ length }, (_, at) => `${prefix}-${1000 + at},anvil,${at % 2 ? "acme" : "globex"},${amount}${1000 + at},ETH,${MARKUP}`);

async function upload({ page, tap }, rows) {
  await follow(page, "New payment");
  await page.getByLabel("Spreadsheet").setInputFiles(file(rows));
  await tap("Review the file");
}

async function compare({ page, tap }, rows) {
  await page.getByText("Compare with my file").click();
  await page.getByLabel("Spreadsheet").setInputFiles(file(rows));
  await tap("Compare");
}

async function request(person, rows) {
  await upload(person, rows);
  await person.tap(`Request ${rows.length} payments`);
  return person.page.getByRole("link", { name: "Open the run" }).evaluate((it) => it.href);
}

test("payment runs", { timeout: 600_000 }, async (t) => {
  const [home, browser, troubles] = [new Home(), await chromium(), []];
  t.after(() => browser.close().then(() => home.end()));
  const dev = await home.start("dev --base-port 0 --nodes 1 --chain anvil,bitcoin");
  writeFileSync(join(dirname(dev.cluster.nodes[0].config), "data/policy.toml"), POLICY);
  const site = await behindNginx(t, home, '[people]\ncontext = "node1"');
  const [ann, ben, dana] = await Promise.all([1, 2, 3].map(() => phone(browser, troubles)));
  for (const [name, person] of Object.entries({ ann, ben, dana })) await enrol(home, site, person, name, "approver");
  await ben.page.setViewportSize(DESKTOP);
  const box = (id) => ann.page.getByLabel(`Include INV-2026-12-${id}`);

  await t.test("fifty rows take four screens, and an approval covers the ticked ones", async () => {
    const run = await request(dana, series("INV-2026-12", 50, "0."));
    await dana.page.goto(run);
    await dana.sees(".decide", "will not count, because you made the request");
    await dana.tap("Approve 50 payments");
    await dana.sees("h1", "Your approval does not count");
    assert.equal(await dana.page.locator("main .good").count(), 0);

    await ann.page.goto(run);
    await ann.sees(".totals", "5.1225 ETH");
    await check(ann.page, "run", { dark: true });
    const height = await ann.page.evaluate(() => document.documentElement.scrollHeight);
    assert.ok(height <= 4 * PHONE.height, `the page is ${height} pixels high`);
    await box(1001).uncheck();
    await ann.tap("Show the sum of the ticked");
    await ann.sees(".totals", "5.0224 ETH");
    await ann.page.goBack();
    await ann.page.context().clearCookies();
    await ann.tap("Approve the 49 ticked");
    await ann.tap("Sign in with a passkey");

    // A colleague declines a row while the passkey's prompt is open.
    const decline = async (route) => {
      await home.run("decline INV-2026-12-1002 --reason forged --account anvil");
      await route.continue();
    };
    await ann.page.route("**/confirm", decline, { times: 1 });
    await ann.tap("Approve the 49 ticked");
    await ann.sees(".trouble", /again/);
    await ann.tap("Approve the 49 ticked");
    await ann.sees("h1", "Approved 48 of 49 payments");
    await ann.sees(".notice.good", "Approved. Waiting for ben.");
    await ann.sees(".outcome.bad", /1002.*forged/);
    await check(ann.page, "run-result");
    await follow(ann.page, "Back to the overview");
    await ann.page.goBack();
    await ann.sees("h1", "Approved 48 of 49 payments");
    assert.equal((await ben.page.goto(ann.page.url())).status(), 410);

    await ben.page.goto(run);
    await ben.sees("#declined", /1002.*forged/);
    await ben.sees(".decide", /sends up to 48.*Approve 49 payments/);
    await compare(ben, series("INV-2026-12", 50, "0."));
    await ben.sees(".left-out", /1002.*forged/);
    await ann.page.goto(`${site}payment?tx_id=INV-2026-12-1000`);
    await follow(ann.page, "Requested together");
    await follow(ann.page, "Take back my approvals…");
    await ann.tap("Take back my answer to 50 payments");
    await ann.sees("h1", "Took back your answer to 50 payments");
  });

  await t.test("one upload covers two accounts, and its maker learns what was too late to cancel", async () => {
    const rows = ["m-1,anvil,acme,1.234567891234567891,ETH,", "m-2,anvil,globex,2,ETH,", "m-3,bitcoin,acme,0.05,BTC,", "m-4,bitcoin,globex,0.0123,BTC,"];
    await upload(dana, [...rows, "m-5,bitcoin,nobody,1,BTC,"]);
    await dana.sees("#errors", "row 6");
    const run = await request(dana, rows);
    await dana.page.goBack();
    await dana.sees("h1", "There is nothing to request");
    for (const [own, words] of [[rows.slice(1), /without a match.*m-1/], [rows, "matches your file"]]) {
      await ben.page.goto(run);
      await compare(ben, own);
      await ben.sees("#compared", words);
    }
    await ben.page.goto(run);
    await check(ben.page, "run-accounts");
    await ben.page.getByRole("button", { name: "Approve 2 payments" }).first().click();
    await follow(ben.page, "Continue with 2 more payments");
    await dana.page.goto(run);
    await follow(dana.page, "Cancel the run…");
    await ben.page.getByLabel("Include m-4").uncheck();
    await ben.tap("Approve the 1 ticked");
    await ben.sees("h1", "0.05 BTC to acme");
    await ben.page.goto(run);
    await ben.page.getByText("You have left out this payment.").waitFor();
    assert.equal(await ben.page.getByLabel("Include m-4").isChecked(), false);
    await dana.tap("Cancel 4 payments");
    await dana.sees("h1", "Cancelled 3 of 4 payments");
    await dana.sees(".outcome.bad", /Too late.*m-3 from bitcoin/);
    await check(dana.page, "run-cancelled");
  });

  await t.test("a failure half-way names what was requested", async () => {
    await upload(dana, ["h-1,anvil,acme,3,ETH,", "h-2,bitcoin,acme,0.03,BTC,"]);
    await dana.sees("h1", "Request 2 payments?");
    await follow(ann.page, "New payment");
    await follow(ann.page, "bitcoin");
    for (const [label, text] of [[/^Reference/, "h-2"], [/^Payee/, "acme"], [/^Amount/, "0.04"]]) await ann.page.getByLabel(label).fill(text);
    await check(ann.page, "new-accounts");
    for (const name of [/^Review$/, "Request 1 payment", /^Approve$/]) await ann.tap(name);
    await ann.sees(".standing", /paid/i);
    await dana.tap("Request 2 payments");
    await dana.sees(".outcome.good", "h-1 from anvil");
    await dana.sees(".outcome.bad", /Not requested.*h-2 from bitcoin/);
  });

  await t.test("a thousand ticks have an address, and one gesture leads on to the rest", async () => {
    for (const { page } of [dana, ben]) page.setDefaultTimeout(120_000);
    await ben.page.goto(await request(dana, series("big", 1002, "0.00")));
    await ben.page.locator("button[value=decline]").click();
    await ben.sees("h1", "Decline 1000 payments?");
    assert.ok(ben.page.url().length < 200);
    await ben.page.goBack();
    await ben.page.locator(".decide button").click();
    await ben.sees("h1", "Approved 1000 payments");
    await follow(ben.page, "Continue with 2 more payments");
    await ben.sees(".decide", "Approve 2 payments");
  });

  await t.test("a cancellation names the account that it could not reach", async () => {
    const run = await request(dana, ["d-1,anvil,acme,4,ETH,", "d-2,bitcoin,acme,0.02,BTC,"]);
    await home.run("dev stop node1 --account bitcoin");
    await dana.page.goto(`${run}&act=cancel`);
    await dana.tap("Cancel 1 payment");
    await dana.sees(".missing", /bitcoin did not answer.*can still be paid/);
  });
  assert.deepEqual(troubles, []);
});
