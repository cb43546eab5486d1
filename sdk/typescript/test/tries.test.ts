/** The tries that a real cluster of this release does not produce on demand. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { connectGateway } from "../src/index.js";
import { isBallotOf } from "../src/names.js";

const second = "request-try:2:inv";
const abort = { proof: { abort: {} } };

/** Returns a client that gets the responses in turn, and the ids that it has asked for. */
function scripted(...responses: object[]) {
  const ids: (string | null)[] = [];
  const fetch = async (url: string) => {
    const body = responses[ids.push(new URL(url).searchParams.get("txId")) - 1]!;
    return Response.json(body, { status: "error" in body ? 404 : 200 });
  };
  return { client: connectGateway({ url: "http://mock", fetch }), ids };
}

test("only the canonical id of a later try counts", () => {
  for (const number of [2, 10, 2 ** 32 - 1]) {
    assert.ok(isBallotOf(`request-try:${number}:inv`, "inv"));
  }
  for (const number of ["", "0", "1", "02", "+2", "2:2", 2 ** 32]) {
    assert.ok(!isBallotOf(`request-try:${number}:inv`, "inv"), `${number}`);
  }
  for (const other of [`${second}2`, `x${second}`, "request-try:2:x:inv", "replace:inv"]) {
    assert.ok(!isBallotOf(other, "inv"), other);
  }
  assert.ok(!isBallotOf("inv", second) && !isBallotOf("request-try:3:inv", second));
});

test("an older node is followed to the last try", async () => {
  const ballot = { txId: "inv" };
  const continued = { ballots: [ballot, { txId: second }] };
  const attempts = [
    [{ ballot }, abort, { payments: [{ request: {} }], ballots: [ballot] }],
    [{ ballot }, abort, continued],
    [{ ballot: { continuedAs: second } }, abort, continued],
  ];
  const { client, ids } = scripted(...attempts.flat(), continued);
  await client.proof("inv");
  assert.deepEqual(ids.slice(6), ["inv", second, "inv"]);
  await assert.rejects(client.outcome("inv"), { reason: "UNIMPLEMENTED" });
});

test("an earlier abort is not the proof of a cancelled request", async () => {
  const { client } = scripted({ outcome: { status: "CANCELLED", ended: true } });
  await assert.rejects(client.proof("inv"), /UNKNOWN_TRANSACTION.*CANCELLED/);
});

test("the lies of every try are kept", async () => {
  const lie = { evidence: [{}] };
  const unknown = { error: { status: 404, reason: "UNKNOWN_TRANSACTION" } };
  const { client, ids } = scripted(lie, abort, lie, unknown);
  assert.equal((await client.evidence("inv")).length, 2);
  assert.equal(ids.at(-1), "request-try:4:inv");
});

test("direct votes for a cancelled request are waited for", async () => {
  const digest = "AQ==";
  const cancelled = { digest, status: "CANCELLED", request: { closed: true } };
  for (const end of ["CONFIRMED", "FAILED"]) {
    const steps = ["SUBMITTED", end].map((status) => ({
      payments: [cancelled, { digest, status, ballotState: `BALLOT_STATE_${status}` }],
      outcome: { digest, status, ended: status === end },
    }));
    const own = { txId: "inv", digest: Uint8Array.of(1) };
    assert.equal((await scripted(...steps).client.waitForEnd(own)).status, end);
  }
});

test("only the prospect NEVER makes an unpaid id final", async () => {
  const failed = { digest: "AQ==", status: "FAILED" };
  for (const [prospect, verdict] of [
    [undefined, "NOT_FINAL"],
    [{ kind: "PROSPECT_KIND_UNKNOWN" }, "NOT_FINAL"],
    [{ kind: "PROSPECT_KIND_OF_A_LATER_RELEASE" }, "NOT_FINAL"],
    [{ kind: "PROSPECT_KIND_NEVER" }, "NEVER_PAID"],
  ] as const) {
    const { client } = scripted({
      payments: [failed],
      outcome: { ...failed, ended: true, prospect },
    });
    const own = { txId: "inv", digest: Uint8Array.of(1) };
    assert.equal((await client.waitForOutcome(own)).verdict, verdict);
  }
});

test("an older node shows a paid correction", async () => {
  const cancelled = { digest: "AQ==", status: "CANCELLED", request: { closed: true } };
  const { client } = scripted(
    { payments: [{ digest: "Ag==", status: "OPEN", request: {} }, cancelled] },
    { payments: [cancelled, { digest: "Ag==", status: "CONFIRMED" }] },
  );
  const own = { txId: "inv", digest: Uint8Array.of(1) };
  assert.equal((await client.waitForEnd(own)).status, "SUPERSEDED");
});
