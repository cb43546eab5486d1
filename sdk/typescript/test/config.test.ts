import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, beforeEach, test } from "node:test";
import { configFromContext, configFromEnv } from "../src/node/config.js";

const FILE = `current = "a"
contexts.a = { endpoint = "a:1", cacert = "ca", cert = "crt", key = "é" }
contexts.b = { endpoint = "b:1" }
`;
const A = { endpoint: "a:1", cacert: "ca", cert: "crt", key: "é" };
const directory = mkdtempSync(join(tmpdir(), "quorate-"));
const path = join(directory, "contexts.toml");

after(() => rmSync(directory, { recursive: true }));
beforeEach(() => {
  for (const name in process.env) if (name.startsWith("QUORATE_")) delete process.env[name];
  process.env.QUORATE_CONFIG = path;
  writeFileSync(path, FILE);
});

test("a contexts file as Windows saves it", () => {
  for (const encoding of ["utf8", "utf16le"] as const) {
    writeFileSync(path, `\ufeff${FILE.replaceAll("\n", "\r\n")}`, encoding);
    assert.deepEqual(configFromEnv(), A);
  }
});

test("variables override a named context", () => {
  Object.assign(process.env, { QUORATE_ENDPOINT: "c:1", QUORATE_KEY: "own" });
  assert.throws(configFromEnv, /ConfigError.*QUORATE_CACERT/);
  process.env.QUORATE_CONTEXT = "a";
  assert.deepEqual(configFromEnv(), { ...A, endpoint: "c:1", key: "own" });
});

test("a mistake in a contexts file is named", () => {
  assert.throws(() => configFromContext("b"), /ConfigError.*no cacert/);
  assert.throws(() => configFromContext("c"), /ConfigError.*no context named "c"/);
});
