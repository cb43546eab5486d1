/** The scenario that sdk/README.md describes, on a real cluster. */

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { rm, symlink } from "node:fs/promises";
import { join } from "node:path";
import { after, test, type TestContext } from "node:test";
import { promisify } from "node:util";
import { RequestChange } from "../src/gen/quorate/v1/request_pb.js";
import {
  BallotState,
  type BoardEvent,
  type Client,
  connectGateway,
  NodeError,
  type Payment,
  ProspectKind,
  verdictOf,
  Verifier,
} from "../src/index.js";
import { type Config, connect, loadVoteKey } from "../src/node/index.js";
import { startDevCluster } from "../src/node/testing.js";
import { openPage, startCallback, startGateway } from "./servers.js";

declare const quorate: typeof import("../src/index.js");

const cluster = await startDevCluster("--nodes", "3", "--processes");
after(() => cluster.stop());
await startCallback(cluster);
const { clusterId } = cluster;
const verifier = new Verifier(clusterId);
const timeoutMs = 120_000;

function closing(t: TestContext, client: Client): Client {
  t.after(() => client.close());
  return client;
}

function grpc(t: TestContext, node: string, changes?: Partial<Config>): Client {
  return closing(t, connect({ ...cluster.config(node), ...changes }, { timeoutMs }));
}

async function http(t: TestContext, node: string): Promise<Client> {
  return closing(t, connectGateway({ ...(await startGateway(t, cluster, node)), timeoutMs }));
}

async function until(
  events: AsyncIterator<BoardEvent, void>,
  txId: string,
  state: BallotState,
): Promise<BoardEvent[]> {
  const seen = [];
  for (;;) {
    const { value } = await events.next();
    assert.ok(value);
    seen.push(value);
    const { event } = value;
    if (value.txId === txId && event.case === "stateChanged" && event.value.to === state)
      return seen;
  }
}

async function changed(client: Client, txId: string, change: RequestChange): Promise<void> {
  for await (const { event } of client.watch({ txId })) {
    if (event.case === "requestChanged" && event.value.change === change) return;
  }
}

async function checkNotEnded(client: Client, payment: Payment): Promise<void> {
  const briefly = { timeoutMs: 300 };
  await assert.rejects(client.waitForEnd(payment, briefly), /NOT_ENDED.*can still be made/);
  await assert.rejects(client.proof(payment.txId, briefly), /NO_PROOF|DEADLINE_EXCEEDED/);
}

test("a payment is made in its second try", async (t) => {
  const [one, two, gateway] = [grpc(t, "node1"), grpc(t, "node2"), await http(t, "node1")];
  const [txId, second] = ["inv-30", "request-try:2:inv-30"];
  const [payment] = await one.request([{ txId, value: 30n }]);
  assert.ok(payment);
  await one.approve(payment);
  const waits = [one, gateway].map((it) => Promise.all([it.waitForEnd(payment), it.proof(txId)]));
  await cluster.control("kill", "node1");
  await two.approve(payment);
  await changed(two, txId, RequestChange.RELEASED);
  await two.withdraw(payment);
  await changed(two, txId, RequestChange.LAPSED);
  await checkNotEnded(two, payment);
  await two.approve(payment);
  await cluster.control("start", "node1");

  for (const [ended, proof] of await Promise.all(waits)) {
    assert.deepEqual([ended.status, ended.ballotId], ["CONFIRMED", second]);
    assert.equal(verifier.verifyCertificate(proof, txId).txId, second);
    assert.throws(() => verifier.verifyCertificate(proof, "inv-3"), /not a certificate/);
  }
  for (const client of [one, gateway]) {
    assert.equal((await client.outcome(txId)).ballotId, second);
    assert.equal(verifier.verify(await client.ballotProof(txId)).kind, "abort");
    assert.equal(verifier.verifyCertificate(await client.proof(second), second).value, 30n);
    assert.deepEqual(await client.evidence(txId), []);
  }
});

for (const [name, open, length] of [
  ["http", http, 70],
  ["grpc", grpc, 1100],
] as const) {
  test(`${name}: a paid rival is not one's own payment`, async (t) => {
    const [one, two] = [grpc(t, "node1"), await open(t, "node2")];
    const txId = `${name}-contested`;
    const [own] = await two.request([{ txId, value: 1n }]);
    assert.ok(own);
    await two.cancel(own);
    assert.equal((await two.waitForEnd(own)).status, "CANCELLED");
    await assert.rejects(two.proof(txId), /UNKNOWN_TRANSACTION.*CANCELLED/);

    // A repeated request returns when that node has seen it, so neither decline comes too early.
    await two.request([{ txId, value: 1n }]);
    await one.request([{ txId, value: 1n }]);
    await one.decline(own, "no");
    assert.equal((await two.decline(own, "no")).payment?.status, "DECLINED");
    await checkNotEnded(two, own);

    const [rival] = await one.request([{ txId, value: 2n }]);
    assert.ok(rival);
    await one.approve(rival);
    await two.approve(rival);
    assert.equal((await two.waitForEnd(own)).status, "SUPERSEDED");
    assert.equal((await two.waitForEnd(rival)).status, "CONFIRMED");
  });

  test(`${name}: a corrected request is not booked as cancelled`, async (t) => {
    const [one, two] = [grpc(t, "node1"), await open(t, "node2")];
    const txId = `${name}-po-7`;
    const [own] = await two.request([{ txId, value: 120_500n }]);
    assert.ok(own);
    assert.equal((await two.cancel(own)).outcome?.prospect?.kind, ProspectKind.NOT_NOW);
    assert.equal((await two.waitForOutcome(own)).verdict, "NOT_FINAL");

    const [corrected] = await two.request([{ txId, value: 12_050n }]);
    assert.ok(corrected);
    await checkNotEnded(two, own);
    await one.approve(corrected);
    await two.approve(corrected);
    assert.equal((await two.waitForEnd(own)).status, "SUPERSEDED");
    assert.equal((await two.waitForOutcome(corrected)).verdict, "PAID");
    const { verdict, payment, outcome, paid } = await two.waitForOutcome(own);
    assert.deepEqual([verdict, payment.status], ["OTHER_VALUE_PAID", "CANCELLED"]);
    assert.deepEqual([outcome.prospect?.value, paid?.digest], [corrected.value, corrected.digest]);
    await assert.rejects(
      two.decline(corrected, "too late"),
      (error: NodeError) => verdictOf(error.outcome, corrected) === "PAID",
    );
  });

  test(`${name}: a node is killed`, async (t) => {
    const [one, two] = [await open(t, "node1"), await open(t, "node2")];
    const events = one.watch({ fromRevision: 1n });
    const waiting = one.vote(name, 42n, { wait: "confirmed" });
    const seen = await until(events, name, BallotState.COLLECTING);

    await cluster.control("kill", "node1");
    const ids = Array.from({ length }, (_, i) => `${name}-${i}`);
    const many = one.voteMany([name, ...ids].map((txId, i) => [txId, BigInt(i)] as const));
    const key = { signer: loadVoteKey(cluster.voteKey("node2")), clusterId };
    await two.vote(name, await two.signVote(name, 42n, key));
    await cluster.control("start", "node1");

    assert.equal((await waiting).state, BallotState.CONFIRMED);
    const results = (await many).map((it) => (it instanceof NodeError ? it.reason : it.txId));
    assert.deepEqual(results, ["SECOND_CHOICE", ...ids]);
    assert.equal(verifier.verifyCertificate(await one.proof(name), name).value, 42n);
    seen.push(...(await until(events, name, BallotState.CONFIRMED)));
    const history = one.watch({ fromRevision: 1n, pastOnly: true });
    assert.deepEqual(seen, await until(history, name, BallotState.CONFIRMED));
    await assert.rejects(one.vote(name, "abstain"), { reason: "SECOND_CHOICE" });
    await assert.rejects(two.signVote(name, 43n, key), { reason: "SECOND_CHOICE" });
    const foreign = { ...key, clusterId: "0".repeat(64) };
    await assert.rejects(two.signVote("new", 42n, foreign), { reason: "WRONG_CLUSTER" });
  });

  test(`${name}: a repeated job does not overrule a colleague`, async (t) => {
    const service = await open(t, "node2");
    // `quorate ui` calls with the operator certificate, and the colleague needs another one.
    const files = join(cluster.directory, "node2", name === "http" ? "client" : "operator");
    const colleague = grpc(t, "node2", { cert: `${files}.crt`, key: `${files}.key` });
    const txId = `${name}-payout`;
    const [payment] = await service.request([{ txId, value: 901n }]);
    assert.ok(payment);
    await service.approve(payment);
    await colleague.decline(payment, "fraud");
    await assert.rejects(service.approve(payment), { reason: "DECLINED" });
    const [seen] = (await service.payment(txId)).payments;
    assert.ok(seen);
    assert.equal(seen.stops[0]?.reason, "fraud");
    assert.deepEqual((await service.overrule(seen)).payment?.approvedBy, ["node2"]);
    await colleague.decline(payment, "fraud");
    await assert.rejects(service.overrule(seen), { reason: "DECLINED" });
  });

  test(`${name}: a person and a callback approve a request`, async (t) => {
    const client = await open(t, "node2");
    const txId = `${name}-rent`;
    const items = [{ txId, value: 7n, memo: "March" }];
    const [payment] = await client.request(items);
    assert.ok(payment);
    assert.deepEqual((await client.review(items)).reviews[0]?.payment?.digest, payment.digest);
    assert.ok((await client.inbox()).some((it) => it.txId === txId));
    assert.equal(
      (await client.decline(payment, "late")).payment?.request?.declines[0]?.reason,
      "late",
    );
    assert.deepEqual((await client.withdraw(payment)).payment?.request?.declines, []);
    await assert.rejects(client.approve({ txId, digest: new Uint8Array(32) }), NodeError);
    await client.approve(payment);
    await until(client.watch({ txId }), txId, BallotState.CONFIRMED);
    assert.deepEqual((await client.payment(txId)).payments[0]?.approvedBy, ["node2", "node3"]);
  });
}

test("a browser votes, watches and verifies", async (t) => {
  const gateway = await startGateway(t, cluster, "node1");
  const page = await openPage(t, gateway.url);
  await grpc(t, "node2").vote("page", 5n);
  const value = await page.evaluate(
    async (options) => {
      const client = quorate.connectGateway(options);
      await client.vote("page", 5n);
      for await (const { event } of client.watch({ txId: "page" })) {
        if (event.case === "certified") break;
      }
      return new quorate.Verifier(options.clusterId).verifyCertificate(
        await client.proof("page"),
        "page",
      ).value;
    },
    { ...gateway, clusterId, timeoutMs },
  );
  assert.equal(value, 5n);
});

test("a certificate is replaced", async (t) => {
  const idle = grpc(t, "node1");
  await idle.vote("renewed", 1n);
  const events = grpc(t, "node1").watch({ txId: "renewed" });
  await events.next();
  await promisify(execFile)("../replace-certificate", [
    cluster.directory,
    cluster.config("node1").endpoint,
  ]);
  await grpc(t, "node2").vote("renewed", 1n);
  await until(events, "renewed", BallotState.CONFIRMED);
  assert.equal((await idle.status("renewed")).state, BallotState.CONFIRMED);
});

test("a client outlives its files", async (t) => {
  const key = join(cluster.directory, "link");
  await symlink(cluster.config("node1").key, key);
  const client = grpc(t, "node1", { key });
  await rm(key);
  await assert.doesNotReject(client.rules());
});

test("mistakes fail without retries", async (t) => {
  assert.throws(() => grpc(t, "node1", { key: cluster.config("node2").key }), /not the key/);
  const client = grpc(t, "node1", {
    cacert: join(cluster.directory, "node1/node1-clients-ca.crt"),
  });
  await assert.rejects(client.rules(), { reason: "TLS_REFUSED" });
  await assert.rejects(client.vote("negative", -1n), { name: "InputError" });
  await assert.rejects(grpc(t, "node1").watch({ fromRevision: -1n }).next(), {
    name: "InputError",
  });
});

test("a call for another cluster is refused", async (t) => {
  assert.equal(cluster.config("node1").clusterId, clusterId);
  const client = grpc(t, "node1", { clusterId: "0".repeat(64) });
  await assert.rejects(client.vote("astray", 1n), { reason: "WRONG_CLUSTER" });
  await assert.rejects(client.watch({ fromRevision: 1n }).next(), { reason: "WRONG_CLUSTER" });
});

test("a dissenter is convicted", async (t) => {
  for (const [node, value] of Object.entries({ node3: 2n, node1: 1n, node2: 1n })) {
    await grpc(t, node).vote("split", value);
  }
  await cluster.control("kill", "node3");
  const endpoint = ["node3", "node1"].map((it) => cluster.config(it).endpoint).join(", ");
  const client = grpc(t, "node1", { endpoint });
  assert.equal(verifier.verify(await client.proof("split")).kind, "abort");
  const [fact] = (await client.evidence("split")).map((it) => verifier.verify(it));
  assert.equal(fact?.kind === "misbehaviour" && fact.nodeId, "node3");
});

test("too many watches are reported, and a decline arrives", async (t) => {
  const two = grpc(t, "node2");
  const [payment] = await two.request([{ txId: "crowded", value: 1n }]);
  assert.ok(payment);
  const watches = Array.from({ length: 1025 }, () => two.watch({ txId: "silent" }).next());
  await assert.rejects(Promise.race(watches), { reason: "TOO_MANY_WATCHES" });
  assert.equal((await two.decline(payment, "no")).payment?.request?.declines.length, 1);
});
