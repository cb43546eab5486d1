// A cluster in a home of its own, and Chromium.

import assert from "node:assert/strict";
import { execFile, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { createInterface } from "node:readline";
import { promisify } from "node:util";

const [binary, tools, pictures] = process.argv.slice(2).map((path) => resolve(path));
export const require = createRequire(join(tools, "browser/"));

export class Home {
  dir = mkdtempSync(join(tmpdir(), "quorate-browser-"));
  #options = { cwd: this.dir, env: { HOME: this.dir, PATH: process.env.PATH, QUORATE_TOOLS_DIR: tools } };
  #children = [];

  /** Runs a command to its end, which must be good; gives its JSON. @param {string} line */
  async run(line) {
    const { stdout } = await promisify(execFile)(binary, ["--json", ...line.split(" ")], this.#options);
    return JSON.parse(stdout);
  }

  /** Starts a command that goes on; gives the first line of its JSON. @param {string} line */
  async start(line) {
    const child = spawn(binary, ["--json", ...line.split(" ")], { ...this.#options, stdio: ["ignore", "pipe", "inherit"] });
    this.#children.push([child, once(child, "exit")]);
    const [first] = await once(createInterface(child.stdout), "line", { signal: AbortSignal.timeout(120_000) });
    return JSON.parse(first);
  }

  async end() {
    for (const [child, exit] of this.#children.reverse()) {
      child.kill();
      await exit;
    }
    rmSync(this.dir, { recursive: true });
  }
}

export function chromium() {
  const find = "command -v chromium || command -v chromium-browser || command -v google-chrome";
  const executablePath = process.env.CHROMIUM ?? execFileSync("sh", ["-c", find], { encoding: "utf8" }).trim();
  return require("playwright-core").chromium.launch({ executablePath, args: ["--disable-gpu", "--disable-quic"] });
}

/** Holds a page against axe's rules, wide and on a phone, light and dark, and takes its pictures. */
export async function inspect(page, name) {
  await page.evaluate(require("axe-core").source);
  for (const [look, colorScheme, width] of [["phone", "light", 360], ["dark", "dark", 1200], ["light", "light", 1200]]) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 480 });
    await page.screenshot({ path: join(pictures, `${name}-${look}.png`), fullPage: true, caret: "initial" });
    const found = await page.evaluate(async () => {
      // What is replaced while axe looks at it has no colours and no place.
      const live = document.querySelector("#switch input");
      live.checked = false;
      await (await fetch(location.href)).text();
      const { violations } = await axe.run({ preload: false });
      live.checked = true;
      return violations.map((it) => `${it.help}: ${it.nodes[0].html}`);
    });
    assert.deepEqual(found, [], `${name}, ${look}`);
    assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${name}, ${look}: too wide`);
  }
}
