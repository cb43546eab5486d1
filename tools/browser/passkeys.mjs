// People with Chromium's virtual passkeys, and a gateway for them.

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";

import { behindNginx } from "./nginx.mjs";

/** A phone with a passkey store, which counts the taps on its pages and the prompts of its passkeys. */
export async function phone(browser, troubles) {
  const page = await browser.newPage({ ignoreHTTPSErrors: true, hasTouch: true, viewport: { width: 390, height: 664 } });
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
    stored: async () => (await devtools.send("WebAuthn.getCredentials", { authenticatorId })).credentials,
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

/** Starts a gateway for node1's people behind nginx, with only a reader's certificate, and returns its address. */
export async function peopleGateway(t, home, dev, changeNginx) {
  const { config, endpoint } = dev.cluster.nodes[0];
  const own = dirname(config);
  await home.run(`certs issue --name gateway --role reader --node-id node1 --dir ${own}`);
  await home.run(`config set-context gateway --endpoint ${endpoint} --cacert ${own}/../ca/ca.crt --cert ${own}/gateway.crt --key ${own}/gateway.key`);
  const [[first] = [], ...others] = Object.entries(dev.cluster.accounts ?? {});
  if (others.length > 0) {
    const file = join(home.dir, ".config/quorate/contexts.toml");
    const tables = others.map(([name, it]) => `\n[contexts.gateway.accounts.${name}]\nendpoint = "${it.nodes[0].endpoint}"\ncluster_id = "${it.cluster_id}"\n`);
    writeFileSync(file, readFileSync(file, "utf8").replace("[contexts.gateway]\n", `$&account = "${first}"\n`) + tables.join(""));
  }
  return behindNginx(t, home, '[people]\ncontext = "gateway"', changeNginx);
}

/** Invites a person, registers and activates a passkey on their phone, and signs them in. */
export async function enrol(home, site, person, name, role) {
  const { link } = await home.run(`people invite ${name} --role ${role} --url ${site}`);
  await person.page.goto(link);
  await person.tap("Create a passkey");
  await home.run(`people activate ${name} --code ${await person.page.locator("#code").textContent()}`);
  await person.page.goto(site);
  await person.tap("Sign in with a passkey");
  await person.page.getByRole("link", { name: "Settings" }).waitFor();
}
