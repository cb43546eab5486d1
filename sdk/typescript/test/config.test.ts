import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, beforeEach, test } from "node:test";
import { configFromContext, configFromEnv } from "../src/node/config.js";

const [ID_A, ID_B, ID_C] = ["a".repeat(64), "b".repeat(64), "c".repeat(64)];
const FILE = `current = "a"
contexts.a = { endpoint = "a:1", cacert = "ca", cert = "crt", key = "é" }
contexts.b = { endpoint = "b:1" }
[contexts.m]
endpoint = "m:1"
cacert = "ca"
cert = "crt"
key = "é"
account = "main"
cluster_id = "${ID_A}"
accounts.bare = { endpoint = "m:3" }
accounts.base = { endpoint = "m:2", cluster_id = "${ID_B}" }
accounts.typo = { endpoint = "m:4", cluster_id = "12" }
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

test("an account is chosen", () => {
  const on = (account: string) => {
    Object.assign(process.env, { QUORATE_CONTEXT: "m", QUORATE_ACCOUNT: account });
    return configFromEnv();
  };
  assert.deepEqual(on(""), { ...A, endpoint: "m:1", clusterId: ID_A });
  assert.deepEqual(on("main"), on(""));
  assert.deepEqual(on("base"), { ...A, endpoint: "m:2", clusterId: ID_B });
  assert.deepEqual(on("bare"), { ...A, endpoint: "m:3" });
  assert.throws(() => on("x"), /ConfigError.*main, bare, base, typo/);
  assert.throws(() => on("typo"), /ConfigError.*64 hex/);
  assert.throws(() => configFromContext("a", path, "x"), /ConfigError.*none is named/);
});

test("the cluster id of an endpoint", () => {
  Object.assign(process.env, {
    QUORATE_ENDPOINT: "c:1",
    QUORATE_ACCOUNT: "base",
    QUORATE_CLUSTER_ID: ID_C,
  });
  assert.throws(configFromEnv, /ConfigError.*QUORATE_CONTEXT/);
  process.env.QUORATE_CONTEXT = "m";
  assert.deepEqual(configFromEnv(), { ...A, endpoint: "c:1", clusterId: ID_B });
  process.env.QUORATE_ACCOUNT = "bare";
  assert.equal(configFromEnv().clusterId, ID_C);
  process.env.QUORATE_CLUSTER_ID = "12";
  assert.throws(configFromEnv, /ConfigError.*64 hex/);
});
