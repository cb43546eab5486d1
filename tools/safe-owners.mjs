// Plays the three owners of an existing Safe in tests, with Safe's own SDK. Any two of them sign.
// `tools/setup test` installs the packages. RPC_URL must be a test chain with an unlocked account.
//
//   node tools/safe-owners.mjs create VERSION[-l2] [encumbered]   prints the Safe and a token as JSON
//   node tools/safe-owners.mjs execute SAFE FILE                  executes a Transaction Builder file
//
// A new Safe holds ether and tokens, has granted an allowance and has signed a message. An
// encumbered one also has a module, every guard that its version knows, and no fallback handler.
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";

const tools = process.env.QUORATE_TOOLS_DIR ?? new URL("../target/tools", import.meta.url).pathname;
const load = createRequire(`${tools}/safe-sdk/`);
const Safe = load("@safe-global/protocol-kit").default;
const viem = load("viem");
const { privateKeyToAddress } = load("viem/accounts");

const provider = process.env.RPC_URL;
const chain = viem.createPublicClient({ transport: viem.http(provider), pollingInterval: 100 });
const KEYS = [1, 2, 3].map((it) => viem.keccak256(viem.toHex(`owner ${it}`)));
const OWNERS = KEYS.map((it) => privateKeyToAddress(it));
const BATCH = "0x9641d764fc13c8B624c04430C7356C1C7C8102e2";
const DEPLOYER = "0x4e59b44847b379578588920ca78fbf26c0b4956c";
const SPENDER = "0x00000000000000000000000000000000000a110c";

// The package of each version, and the published addresses of Safe, SafeL2, the factory and the handler.
const VERSIONS = {
  "1.3.0": [
    "@gnosis.pm/safe-contracts",
    "0xd9Db270c1B5E3Bd161E8c8503c55cEABeE709552",
    "0x3E5c63644E683549055b9Be8653de26E0B4CD36E",
    "0xa6B71E26C5e0845f74c812102Ca7114b6a896AB2",
    "0xf48f2B2d2a534e402487b3ee7C18c33Aec0Fe5e4",
  ],
  "1.4.1": [
    "@safe-global/safe-contracts",
    "0x41675C099F32341bf84BFc5382aF534df5C7461a",
    "0x29fcB43b46531BcA003ddC8FCB67FFE91900C762",
    "0x4e1DCf7AD4e460CfD30791CCC4F9c8a4f820ec67",
    "0xfd0732Dc9E303f09fCEf3a7388Ad10A83459Ec99",
  ],
  "1.5.0": [
    "@safe-global/safe-smart-account",
    "0xFf51A5898e281Db6DfC7855790607438dF2ca44b",
    "0xEdd160fEBBD92E350D4D398fb636302fccd67C7e",
    "0x14F2982D601c9458F93bd70B218933A6f8165e7b",
    "0x3EfCBb83A4A7AfcB4F68D501E2c2203a38be77f4",
  ],
};

/** @param {string} version @param {string} path */
function artefact(version, path) {
  const file = `${path}.sol/${path.split("/").pop()}.json`;
  const from = `${tools}/safe-sdk/contracts/node_modules/${VERSIONS[version][0]}`;
  return JSON.parse(readFileSync(`${from}/build/artifacts/contracts/${file}`, "utf8"));
}

/** @param {`0x${string}`} hash */
async function mined(hash) {
  const receipt = await chain.waitForTransactionReceipt({ hash, timeout: 120_000 });
  if (receipt.status !== "success") throw new Error(`the transaction ${hash} has reverted`);
  return receipt;
}

/** Sends from the chain's unlocked account. @param {object} transaction */
async function send(transaction) {
  const [from] = await chain.request({ method: "eth_accounts" });
  return mined(await chain.request({ method: "eth_sendTransaction", params: [{ from, ...transaction }] }));
}

/** @param {string} signature @param {unknown[]} args */
function call(signature, args) {
  return viem.encodeFunctionData({ abi: viem.parseAbi([`function ${signature}`]), args });
}

/** @param {string} version @param {string} path @param {string} address */
async function install(version, path, address) {
  if (await chain.getCode({ address })) return;
  const { bytecode, deployedBytecode } = artefact(version, path);
  // Only version 1.3.0 was published through a deployer that every test chain has.
  if (version === "1.3.0") await send({ to: DEPLOYER, data: viem.concat([viem.zeroHash, bytecode]) });
  else await chain.request({ method: "anvil_setCode", params: [address, deployedBytecode] });
}

/** @param {object} [more] */
async function networks(more) {
  return { [await chain.getChainId()]: { multiSendAddress: BATCH, multiSendCallOnlyAddress: BATCH, ...more } };
}

/** Two owners sign these calls, and the second sends them. @param {string} safeAddress @param {object[]} transactions */
async function execute(safeAddress, transactions) {
  const contractNetworks = await networks();
  const connect = (signer) => Safe.init({ provider, signer, safeAddress, contractNetworks });
  const [first, second] = await Promise.all(KEYS.slice(0, 2).map(connect));
  const signed = await first.signTransaction(await first.createTransaction({ transactions }));
  await mined((await second.executeTransaction(signed)).hash);
}

/** @param {string} name @param {boolean} isEncumbered */
async function create(name, isEncumbered) {
  const [version, isL2] = name.split("-");
  const [, plain, l2, factory, handler] = VERSIONS[version];
  const [prefix, singleton] = [version === "1.3.0" ? "GnosisSafe" : "Safe", isL2 ? l2 : plain];
  await install(version, prefix + (isL2 ? "L2" : ""), singleton);
  await install(version, `proxies/${prefix}ProxyFactory`, factory);
  await install(version, "handler/CompatibilityFallbackHandler", handler);
  const kit = await Safe.init({
    provider,
    contractNetworks: await networks({ safeSingletonAddress: singleton, safeProxyFactoryAddress: factory, fallbackHandlerAddress: handler }),
    predictedSafe: {
      safeAccountConfig: { owners: OWNERS, threshold: 2 },
      safeDeploymentConfig: { safeVersion: version, saltNonce: String(await chain.getBlockNumber()) },
    },
  });
  const [safe, { to, data }] = [await kit.getAddress(), await kit.createSafeDeploymentTransaction()];
  const deploy = async (code) => viem.getAddress((await send({ data: code })).contractAddress);
  await send({ to, data });
  const token = await deploy(artefact("1.4.1", "test/ERC20Token").bytecode);
  const library = await deploy(artefact("1.4.1", "libraries/SignMessageLib").bytecode);
  await send({ to: token, data: call("transfer(address,uint256)", [safe, 1_000_000_000n]) });
  for (const it of [safe, OWNERS[1]]) await send({ to: it, value: viem.toHex(viem.parseEther("10")) });
  await execute(safe, [{ to: library, value: "0", data: call("signMessage(bytes)", ["0x01"]), operation: 1 }]);
  const approvals = [[SPENDER, 500n], [OWNERS[0], 7n], [OWNERS[0], 0n]];
  const calls = approvals.map((it) => ({ to: token, value: "0", data: call("approve(address,uint256)", it) }));
  if (isEncumbered) {
    // This contract answers every call with `true`, so it passes as a guard and allows everything.
    const guard = await deploy("0x6760015f5260205ff35f5260086018f3");
    const settings = [["enableModule", SPENDER], ["enableModule", token], ["setFallbackHandler", viem.zeroAddress], ["setGuard", guard]];
    if (version === "1.5.0") settings.push(["setModuleGuard", guard]);
    calls.push(...settings.map(([it, address]) => ({ to: safe, value: "0", data: call(`${it}(address)`, [address]) })));
  }
  await execute(safe, calls);
  console.log(JSON.stringify({ safe, token, owners: OWNERS }));
}

const [command, first, second] = process.argv.slice(2);
if (command === "create") await create(first, second === "encumbered");
else await execute(first, JSON.parse(readFileSync(second, "utf8")).transactions);
