// Uses the pages in Chromium through nginx, with the configuration that docs/operate/proxy.md gives.
//
//     node tools/browser/proxy.mjs QUORATE TOOLS_DIR PICTURES_DIR

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

import { Home, chromium } from "./kit.mjs";
import { follow } from "./navigation.mjs";
import { behindNginx } from "./nginx.mjs";

const TOKEN = "0123456789abcdef".repeat(3);

test("behind nginx, under a prefix", { timeout: 300_000 }, (t) => usePages(t, true));
test("the same with nginx's own Host header", { timeout: 300_000 }, (t) => usePages(t, false));

async function usePages(t, passesHost) {
  const [home, browser, troubles] = [new Home(), await chromium(), []];
  t.after(() => browser.close().then(() => home.end()));
  await home.start("dev --base-port 0 --nodes 1 --threshold 1");
  writeFileSync(join(home.dir, "token"), TOKEN, { mode: 0o600 });
  const callers = '[callers.alice]\ntoken_path = "token"\ncontext = "node1"\noperator = true';
  const site = await behindNginx(t, home, callers, (conf) => (passesHost ? conf : conf.replace(/.*header Host.*/, "")));
  const page = await browser.newPage({ ignoreHTTPSErrors: true, timezoneId: "UTC" });
  page.setDefaultTimeout(60_000);
  page.on("request", (it) => it.url().startsWith(site) || troubles.push(it.url()));
  page.on("response", (it) => it.status() === 404 && troubles.push(it.url()));
  await page.goto(`${site}some/deep/path`);
  await page.goto(`${site}history?text=a%26b`);
  await page.getByLabel("Token").fill("wrong");
  await page.getByRole("button", { name: "Sign in" }).click();
  await page.getByText("does not know the token").waitFor();
  await page.getByLabel("Token").fill(TOKEN);
  await page.getByRole("button", { name: "Sign in" }).click();
  await page.waitForURL(`${site}history?text=a%26b`);
  await follow(page, "Vote");
  await page.getByLabel("Transaction").fill("..");
  await page.getByLabel("Value").fill("42");
  await page.getByRole("button", { name: "Review" }).click();
  await page.getByRole("button", { name: "Vote on .." }).click();
  await page.locator("#state", { hasText: "CONFIRMED" }).waitFor();
  const link = page.getByRole("link", { name: "Download the certificate" });
  const proof = await page.request.get(await link.evaluate((it) => it.href));
  assert.equal(proof.status(), 200);
  // Chromium does not send Sec-Fetch-Site when it opens a WebSocket.
  for (const way of passesHost ? ["EventSource", "WebSocket"] : ["EventSource"]) {
    const first = await page.evaluate((way) => new Promise((done, fail) => {
      const source = new window[way]("./v1/events?tx_id=..");
      source.onerror = fail;
      source.onmessage = ({ data }) => done((source.close(), JSON.parse(data)));
    }), way);
    assert.equal(first.event.txId, "..", way);
  }
  for (const name of ["Trustees", "Health", "Ballots"]) {
    await follow(page, name);
    await page.locator("nav [aria-current]", { hasText: name }).waitFor();
  }
  const [{ name, value }] = await page.context().cookies();
  assert.notEqual(value, TOKEN);
  await page.getByRole("button", { name: "Sign out" }).click();
  await page.getByLabel("Token").waitFor();
  assert.equal((await page.request.get(`${site}v1/rules`, { headers: { cookie: `${name}=${value}` } })).status(), 401);
  assert.deepEqual(troubles, []);
}
