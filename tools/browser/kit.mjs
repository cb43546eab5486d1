// A cluster in a home of its own, and Chromium.

import assert from "node:assert/strict";
import { execFile, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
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

  async stop(laterEnv = {}) {
    for (const [child, exit] of this.#children.splice(0).reverse()) {
      child.kill();
      await exit;
    }
    Object.assign(this.#options.env, laterEnv);
  }

  async end() {
    await this.stop();
    rmSync(this.dir, { recursive: true });
  }
}

export function chromium() {
  const find = "command -v chromium || command -v chromium-browser || command -v google-chrome";
  const executablePath = process.env.CHROMIUM ?? execFileSync("sh", ["-c", find], { encoding: "utf8" }).trim();
  return require("playwright-core").chromium.launch({ executablePath, args: ["--disable-gpu", "--disable-quic"] });
}

export const PHONE = { width: 390, height: 664 };
export const DESKTOP = { width: 1366, height: 768 };
/** For every text that users write. `check` fails if it has become an element. */
export const MARKUP = "<i id=pwn>x</i>";

/** Makes a page refresh itself now, as it does when its tab is shown again. */
export const refresh = (page) => page.evaluate(() => document.dispatchEvent(new Event("visibilitychange")));

/** Runs in the page, and lists what is wrong with it. @param {string[] | undefined} rules */
async function faults(rules) {
  // A hidden page does not refresh. What is replaced while axe looks at it has no colours and no place.
  Object.defineProperty(document, "hidden", { value: true, configurable: true });
  const { violations } = await axe.run({ preload: false, elementRef: true, resultTypes: ["violations"], ...(rules && { runOnly: rules }) });
  delete document.hidden;
  const found = violations.flatMap(({ help, nodes }) => nodes.filter((it) => it.element?.isConnected).slice(0, 1).map((it) => `${help}: ${it.html}`));
  if (document.documentElement.scrollWidth > document.documentElement.clientWidth) found.push("The page is too wide.");
  if (document.querySelector("#pwn, img")) found.push("A user's text has become markup.");
  for (const it of document.querySelectorAll("body :not(input, select, textarea)")) {
    const spills = it.clientWidth > 1 && it.scrollWidth > it.clientWidth + 1;
    if (spills && (it.matches("td, th") || getComputedStyle(it).overflowX !== "visible")) found.push(`Text is cut off: ${it.textContent}`);
  }
  return found;
}

/** Checks a page on a phone and on a desktop, and takes its pictures. */
export async function check(page, name, { dark = false } = {}) {
  const before = page.viewportSize();
  await page.waitForLoadState();
  await page.evaluate(readFileSync(require.resolve("axe-core/axe.min.js"), "utf8"));
  const looks = [["phone", PHONE, "light"], ["dark", DESKTOP, "dark", ["color-contrast"]], ["desktop", DESKTOP, "light"]];
  for (const [look, size, colorScheme, rules] of looks.filter(([it]) => dark || it !== "dark")) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize(size);
    await page.screenshot({ path: join(pictures, `${name}-${look}.png`), fullPage: true, caret: "initial" });
    const found = await page.evaluate(faults, rules);
    assert.deepEqual(found, [], `${name}, ${look}: ${found.join("\n")}`);
  }
  await page.setViewportSize(before);
}
