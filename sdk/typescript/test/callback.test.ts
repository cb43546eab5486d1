import assert from "node:assert/strict";
import { createHmac } from "node:crypto";
import { test } from "node:test";
import { callbackHandler } from "../src/callback.js";

function signed(key: string, type: string, age: number, data = {}): Request {
  const body = JSON.stringify({ type, data });
  const time = String(Math.floor(Date.now() / 1000) - age);
  const signature = `v1,${createHmac("sha256", key).update(`1.${time}.${body}`).digest("base64")}`;
  const headers = { "webhook-id": "1", "webhook-timestamp": time, "webhook-signature": signature };
  return new Request("http://localhost", { method: "POST", headers, body });
}

// In the cluster test, a real node asks and accepts the answer.
test("only authentic questions are answered", async () => {
  const handler = callbackHandler(`whsec_${btoa("key")}\n`, () => ({ decision: "hold" }));
  const ask = async (key: string, type: string, age: number) =>
    (await handler(signed(key, type, age))).status;
  assert.equal(await ask("key", "request.review", 0), 200);
  assert.equal(await ask("other", "request.review", 0), 401);
  assert.equal(await ask("key", "request.review", 600), 401);
  assert.equal(await ask("key", "ballot.failed", 0), 400);
});

test("the chain memo and the decisive warnings are optional", async () => {
  const seen: unknown[] = [];
  const handler = callbackHandler(`whsec_${btoa("key")}`, (question) => {
    seen.push(question.chain_memo, question.decisive_warnings);
    return { decision: "hold" };
  });
  for (const data of [{ chain_memo: "104729", decisive_warnings: ["SIMILAR_ID"] }, {}]) {
    await handler(signed("key", "request.review", 0, data));
  }
  assert.deepEqual(seen, ["104729", ["SIMILAR_ID"], undefined, undefined]);
});
