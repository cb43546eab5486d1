// A Solana chain for tests and `quorate dev`. It listens only on loopback.
//
//   node server.mjs --port PORT --home DIR [--slot-ms 400] [--finality 2]
//
// The runtime and the token programs are real, and come from LiteSVM. The slots and the JSON-RPC
// methods are our imitation of Agave. controls.mjs has the methods that tests use.
//
// If SOLANA_TEST_VALIDATOR names the program `solana-test-validator`, that validator is the chain
// instead, with its own slots and finality. It listens on all interfaces, so this server starts it
// only where loopback is the only interface. The script `on-validator` arranges that.
import { createServer } from "node:http";
import { buffer } from "node:stream/consumers";
import { parseArgs } from "node:util";
import { Chain } from "./chain.mjs";
import { controlsOf } from "./controls.mjs";
import { RpcError, invalidParams } from "./errors.mjs";
import { Faucet } from "./faucet.mjs";
import { toJson } from "./journal.mjs";
import { methodsOf } from "./methods.mjs";
import { Validator } from "./validator.mjs";

/** Agave's limit for a request. */
const MOST_BYTES = 50 * 1024;

/** @param {string} why @returns {never} */
function die(why) {
  console.error(`solana-node: ${why}`);
  process.exit(1);
}

function readFlags() {
  try {
    const text = /** @type {const} */ ({ type: "string" });
    const { values } = parseArgs({ options: { port: text, home: text, "slot-ms": text, finality: text } });
    const [port, slotMs, finality] = [values.port, values["slot-ms"] ?? 400, values.finality ?? 2].map(Number);
    const areValid = [port, slotMs - 1, finality].every((it) => Number.isInteger(it) && it >= 0 && it < 2 ** 31);
    if (values.home && areValid && port < 65_536) return { home: values.home, port, slotMs, finality };
  } catch (error) {
    console.error(`${error}`);
  }
  return die("usage: solana-node --port PORT --home DIR [--slot-ms 400] [--finality 2]");
}

const flags = readFlags();
const server = createServer({ keepAliveTimeout: 120_000 });
// The port is taken first, so that a second server with the same flags does not write to the journal.
server.on("error", (error) => die(`cannot listen on port ${flags.port}: ${error.message}`));
await new Promise((resolve) => server.listen(flags.port, "127.0.0.1", () => resolve(null)));

const program = process.env.SOLANA_TEST_VALIDATOR;
const chain = program ? new Validator(program, flags.home, die) : new Chain(flags.home, flags.finality);
const faucet = new Faucet(chain);
/** @type {Record<string, number>} */
const requests = {};
const methods = { ...(chain instanceof Chain ? methodsOf(chain, faucet) : chain.methods(faucet)), ...controlsOf(chain, faucet, requests) };

/** @param {RpcError} error @param {unknown} id */
const failure = ({ code, message, data }, id = null) => ({ jsonrpc: "2.0", error: { code, message, data }, id });

/** @param {any} call */
async function answer(call) {
  const { jsonrpc, id = null, method, params } = call ?? {};
  try {
    if (jsonrpc !== "2.0" || typeof method !== "string") throw new RpcError(-32600, "Invalid request");
    if (!Object.hasOwn(methods, method) && chain instanceof Validator) return await chain.forward(call);
    if (!Object.hasOwn(methods, method)) throw new RpcError(-32601, "Method not found");
    if (!Array.isArray(params ?? [])) throw invalidParams("`params` should be an array");
    if (!method.startsWith("test_")) requests[method] = (requests[method] ?? 0) + 1;
    return { jsonrpc, result: (await methods[method](...(params ?? []))) ?? null, id };
  } catch (error) {
    if (error instanceof RpcError) return failure(error, id);
    console.error(error);
    return failure(new RpcError(-32603, `Internal error: ${error}`), id);
  }
}

/** @param {Buffer} body */
function answerAll(body) {
  let calls;
  try {
    calls = JSON.parse(body.toString());
  } catch {
    return failure(new RpcError(-32700, "Parse error"));
  }
  return Array.isArray(calls) && calls.length ? Promise.all(calls.map(answer)) : answer(calls);
}

server.on("request", async (request, response) => {
  const body = await buffer(request).catch(() => null);
  if (!body) response.destroy();
  else if (request.method === "GET" && request.url === "/health") response.end("ok");
  else if (request.method !== "POST") response.writeHead(405).end();
  else if (body.length > MOST_BYTES) response.writeHead(413).end();
  else response.setHeader("content-type", "application/json; charset=utf-8").end(toJson(await answerAll(body)));
});
if (chain instanceof Chain) setInterval(() => chain.advance(1), flags.slotMs);
console.log(`listening on http://127.0.0.1:${/** @type {import("node:net").AddressInfo} */ (server.address()).port}`);
