/** The failures that a real cluster does not produce on demand. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { connectGateway, type GatewayOptions } from "../src/index.js";

const mocked = (fetch: GatewayOptions["fetch"]) => connectGateway({ url: "http://mock", fetch });

test("a watch resumes inside a revision", async () => {
  const events = [7, 7, 7, 9].map(
    (revision, timeMs) => `data: ${JSON.stringify({ event: { revision, timeMs } })}\n\n`,
  );
  const breakAfter = [0, 2, 1, 4];
  const starts: (string | null)[] = [];
  const client = mocked(async (url) => {
    starts.push(new URL(url).searchParams.get("fromRevision"));
    return new Response(`id: 7.0\n\n${events.slice(0, breakAfter.shift()).join("")}data: {"ev`);
  });
  const got = [];
  for await (const event of client.watch()) {
    got.push(event.timeMs);
    if (event.revision === 9n) break;
  }
  assert.deepEqual(got, [0n, 1n, 2n, 3n]);
  assert.deepEqual(starts, [null, "7", "7", "7"]);
});

test("a retry sends the same vote, even if the caller reuses its buffer", async () => {
  const value = Uint8Array.of(1);
  const sent: unknown[] = [];
  await mocked(async (_, { body }) => {
    value.fill(2);
    return sent.push(body) === 1
      ? new Response("<html>", { status: 502 })
      : Response.json({ ballot: {} });
  }).vote("a", value);
  assert.deepEqual(sent, [sent[0], sent[0]]);
});

test("a repeated approval says how long it has waited", async () => {
  const waited: (string | null)[] = [];
  await mocked(async (_, { headers }) =>
    waited.push(new Headers(headers).get("quorate-queued-ms")) === 1
      ? new Response("<html>", { status: 502 })
      : Response.json({ results: [{}] }),
  ).approve({ txId: "a", digest: new Uint8Array(32) });
  assert.equal(waited[0], null);
  assert.ok(Number(waited[1]) >= 20, `${waited[1]} ms is less than the first pause`);
});

test("a wait beyond the timeout fails at once", async () => {
  const error = { status: 503, reason: "QUARANTINE", message: "" };
  const client = mocked(async () =>
    Response.json({ error }, { status: 503, headers: { "retry-after": "86400" } }),
  );
  await assert.rejects(client.vote("a", 1n), { reason: "QUARANTINE", retryAfterMs: 86_400_000 });
});

test("a timeout, a signal and close each end a call", async () => {
  const client = mocked(
    (_, { signal }) => new Promise((_, reject) => signal?.addEventListener("abort", reject)),
  );
  await assert.rejects(client.rules({ timeoutMs: 1 }), { reason: "DEADLINE_EXCEEDED" });
  await assert.rejects(client.rules({ signal: AbortSignal.timeout(1) }), { name: "TimeoutError" });
  const watching = client.watch().next();
  client.close();
  await assert.rejects(watching, /closed/);
});
