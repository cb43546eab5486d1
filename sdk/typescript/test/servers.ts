/** The programs around a cluster: a gateway, a callback service and a browser. */

import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { renameSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import type { TestContext } from "node:test";
import { build } from "esbuild";
import { chromium, type Page } from "playwright-core";
import { callbackHandler } from "../src/callback.js";
import type { DevCluster } from "../src/node/testing.js";

export async function startGateway(t: TestContext, cluster: DevCluster, node: string) {
  const child = spawn(
    process.env.QUORATE_BIN ?? "quorate",
    ["ui", "--json", "--no-open", "-n", node],
    {
      env: { ...process.env, QUORATE_CONFIG: cluster.contexts },
      stdio: ["ignore", "pipe", "inherit"],
    },
  );
  t.after(() => void child.kill());
  const [line] = await once(createInterface(child.stdout), "line");
  return JSON.parse(line) as { url: string; token: string };
}

/** Gives node3 a policy with a callback that approves the value 7. */
export async function startCallback(cluster: DevCluster): Promise<void> {
  const secret = `whsec_${"abcd".repeat(11)}`;
  const handler = callbackHandler(secret, ({ value }) => ({
    decision: value === "7" ? "approve" : "hold",
  }));
  const server = createServer(async (request, response) => {
    const headers = request.headers as Record<string, string>;
    const answer = await handler(
      new Request("http://localhost", { method: "POST", headers, body: await text(request) }),
    );
    response.writeHead(answer.status, Object.fromEntries(answer.headers)).end(await answer.text());
  });
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  const { port } = server.address() as AddressInfo;
  const policy = `rule = [{ name = "all", kind = "any", result = "allow" }]
    callback.accounts = { url = "http://127.0.0.1:${port}", secret_path = "secret" }`;
  const file = (name: string) => join(cluster.directory, "node3", "data", name);
  writeFileSync(file("secret"), secret, { mode: 0o600 });
  writeFileSync(file("draft"), policy);
  renameSync(file("draft"), file("policy.toml"));
}

/** Opens a page of this origin in Chromium, with the bundled SDK in the global `quorate`. */
export async function openPage(t: TestContext, origin: string): Promise<Page> {
  const bundle = await build({
    entryPoints: ["dist/src/index.js"],
    bundle: true,
    platform: "browser",
    globalName: "quorate",
    write: false,
  });
  const find = "command -v chromium || command -v chromium-browser || command -v google-chrome";
  const browser = await chromium.launch({
    executablePath: process.env.CHROMIUM ?? execFileSync("sh", ["-c", find]).toString().trim(),
    args: ["--disable-gpu", "--disable-quic"],
  });
  t.after(() => browser.close());
  // The gateway's own pages allow no other scripts.
  const page = await browser.newPage({ bypassCSP: true });
  await page.goto(origin, { timeout: 120_000 });
  await page.addScriptTag({ content: bundle.outputFiles[0]!.text });
  return page;
}
