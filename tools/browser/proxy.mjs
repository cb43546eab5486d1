// Uses the pages in Chromium through nginx, with the configuration that docs/proxy.md gives.
//
//     node tools/browser/proxy.mjs QUORATE TOOLS_DIR PICTURES_DIR

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { join, resolve } from "node:path";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";

import { Home, chromium } from "./kit.mjs";

const TOKEN = "0123456789abcdef".repeat(3);
const MANUAL = readFileSync(new URL("../../docs/proxy.md", import.meta.url), "utf8");

/** The text that the manual writes into a file. */
function written(file) {
  const [, text] = MANUAL.match(new RegExp(`^\\$ cat > ${file} <<.*\\n([^]*?)^> END`, "m"));
  return text.replaceAll(/^> /gm, "");
}

async function freePort() {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address();
  await once(server.close(), "close");
  return port;
}

test("behind nginx, under a prefix", { timeout: 300_000 }, (t) => usePages(t, true));
test("the same with nginx's own Host header", { timeout: 300_000 }, (t) => usePages(t, false));

async function usePages(t, passesHost) {
  const [home, browser, troubles] = [new Home(), await chromium(), []];
  const put = (name, text) => writeFileSync(join(home.dir, name), text, { mode: 0o600 });
  let nginx;
  t.after(async () => {
    await browser.close();
    if (nginx?.kill()) await once(nginx, "exit");
    await home.end();
  });
  await home.start("dev --base-port 0 --nodes 1 --threshold 1");
  const request = "req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -keyout gateway.key -out gateway.crt";
  execFileSync("openssl", request.split(" "), { cwd: home.dir, stdio: "ignore" });
  put("token", TOKEN);
  put("gateway.toml", `listen_addr = "127.0.0.1:0"\ncert_path = "gateway.crt"\nkey_path = "gateway.key"
    [callers.alice]\ntoken_path = "token"\ncontext = "node1"\noperator = true`);
  const gateway = new URL((await home.start("gateway --config gateway.toml")).url);
  const port = await freePort();
  const ports = { 8001: port, 8443: gateway.port };
  const conf = written("quorate.conf").replaceAll(/8001|8443/g, (it) => ports[it]);
  put("quorate.conf", passesHost ? conf : conf.replace(/.*header Host.*/, ""));
  execFileSync("sh", ["-c", `cat > nginx.conf <<END\n${written("nginx.conf")}END`], { cwd: home.dir });
  const env = { PATH: `${resolve(process.argv[3], "bin")}:${process.env.PATH}` };
  nginx = spawn("nginx", ["-p", home.dir, "-c", "nginx.conf", "-e", "stderr"], { env, stdio: "inherit" });

  const site = `https://localhost:${port}/quorate/`;
  const page = await browser.newPage({ ignoreHTTPSErrors: true });
  page.setDefaultTimeout(60_000);
  while (!(await page.request.get(site).catch(() => false))) await setTimeout(50, null, { signal: t.signal });
  page.on("request", (it) => it.url().startsWith(site) || troubles.push(it.url()));
  page.on("response", (it) => it.status() === 404 && troubles.push(it.url()));
  await page.goto(`${site}some/deep/path`);
  await page.getByLabel("Token").fill(TOKEN);
  await page.getByRole("button", { name: "Sign in" }).click();
  await page.getByRole("link", { name: "Vote", exact: true }).click();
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
    await page.getByRole("link", { name, exact: true }).click();
    await page.locator("nav [aria-current]", { hasText: name }).waitFor();
  }
  assert.deepEqual(troubles, []);
}
