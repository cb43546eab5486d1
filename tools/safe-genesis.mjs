// Prints a genesis for `anvil --init` in which the contracts stand that an account rests
// on, at their own addresses; then nothing has to be deployed.
//
//   node tools/safe-genesis.mjs DIRECTORY
//
// DIRECTORY has the npm packages of `tools/setup chain` under node_modules. Which contracts,
// where, and the Keccak-256 of their code: crates/chains/ethereum/rules/src/contracts.rs. Code with
// another hash ends this with an error. A genesis started by hand wants `--timestamp
// $(date +%s)` too, or its chain lives in 1970.
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { resolve } from "node:path";

const modules = resolve(process.argv[2], "node_modules");
const { keccak256 } = createRequire(`${modules}/`)("js-sha3");

// The courier's source. It has two jobs, told apart by the length of what it is sent.
// 64 bytes are a mark: (thing, payment). It keeps the payment with the block's number in its
// last 8 bytes under (caller, thing), once.
// More is a bundle of approvals: strict (12 bytes, 0 or 1), the account, then records: gas
// (4 bytes), how many bytes the call shares with the one before (2), how many follow (2),
// and these. Each gets its own gas; the courier stops when less is left than the next may
// take. Strict reverts where it else goes on: for estimates.
const courier = () => {
  const labels = {};
  let code;
  const put = (hex) => (code += hex);
  const mark = (name) => {
    labels[name] = code.length / 2;
    put("5b");
  };
  const jump = (name) => put(`60${(labels[name] ?? 0).toString(16).padStart(2, "0")}57`);
  // The first time finds out where the labels are.
  for (const _ of [1, 2]) {
    code = "";
    put("36604014"), jump("mark"); // 64 bytes
    put("6020"); // the first record
    mark("next");
    put("80361115"), jump("end"); // none is left
    put("803560c01c" + "8061ffff16" + "8160101c61ffff16" + "9160201c"); // its place in memory, its length, its gas
    put("8062030000015a1115"), jump("short"); // less is left than that and 196,608
    put("8184600801" + "8437" + "5f5f8385015f5f5f3586f1"); // copy it behind what is there, make the call
    put("155f3560a01c16"), jump("fail"); // it failed, and strict
    put("50905001600801" + "6001"), jump("next"); // the next record
    mark("short");
    put("5f3560a01c"), jump("fail"); // strict
    mark("end");
    put("00");
    mark("fail");
    put("5f5ffd");
    mark("mark");
    put("335f52" + "5f35602052" + "60405f20" + "8054"), jump("fail"); // it is there already
    put("6020354317" + "9055" + "00");
  }
  return `0x${code}`;
};

const artefacts = {
  Safe: "Safe.sol/Safe",
  SafeL2: "SafeL2.sol/SafeL2",
  SafeProxyFactory: "proxies/SafeProxyFactory.sol/SafeProxyFactory",
  CompatibilityFallbackHandler: "handler/CompatibilityFallbackHandler.sol/CompatibilityFallbackHandler",
  MultiSendCallOnly: "libraries/MultiSendCallOnly.sol/MultiSendCallOnly",
};

const codeOf = (name) => {
  if (name === "courier") return courier();
  const path = `${modules}/@safe-global/safe-contracts/build/artifacts/contracts/${artefacts[name]}.json`;
  return JSON.parse(readFileSync(path)).deployedBytecode;
};

const facts = readFileSync(new URL("../crates/chains/ethereum/rules/src/contracts.rs", import.meta.url), "utf8");
const contract = /name: "(\w+)",\s*address: ChainAddress\(bytes\("(\w{40})"\)\),\s*code_hash: bytes\("(\w{64})"\)/g;
const alloc = {};
for (const [, name, address, hash] of facts.matchAll(contract)) {
  const code = codeOf(name);
  const found = keccak256(Buffer.from(code.slice(2), "hex"));
  if (found !== hash) throw new Error(`the code of ${name} has the hash ${found}, and contracts.rs wants ${hash}`);
  alloc[`0x${address.toLowerCase()}`] = { balance: "0x0", nonce: "0x1", code };
}
const many = Object.keys(alloc).length;
if (many !== 6) throw new Error(`contracts.rs names ${many} contracts that can be read here, and 6 are wanted`);
process.stdout.write(JSON.stringify({ config: { chainId: 31337 }, difficulty: "0x0", gasLimit: "0x3938700", alloc }));
