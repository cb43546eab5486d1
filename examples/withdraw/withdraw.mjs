// Empties a Safe with Safe's own SDK, and without Quorate. docs/recover/money.md has the procedure.
import { readFileSync, writeFileSync } from "node:fs";
import Safe, { createERC20TokenTransferTransaction, EthSafeSignature } from "@safe-global/protocol-kit";
import * as Keystore from "ox/Keystore";
import * as Signature from "ox/Signature";
import { concat, createPublicClient, erc20Abi, formatEther, getAddress, http, recoverAddress, zeroAddress } from "viem";

const USAGE = `Usage, with your endpoint in RPC_URL:
  node withdraw.mjs plan ACCOUNT RECIPIENT [TOKEN]...   writes plan.json
  node withdraw.mjs show                                explains plan.json
  node withdraw.mjs sign HASH CHAIN_KEY > NAME.sig      signs plan.json, if it has this hash
  node withdraw.mjs send GAS_KEY SIGNATURE...           sends plan.json
For a key in a keystore, name the file with its password in PASSWORD_FILE.`;

// MultiSendCallOnly 1.4.1 is on every chain that Quorate pays on, even if the SDK does not list that chain.
const BATCH = "0x9641d764fc13c8B624c04430C7356C1C7C8102e2";

const provider = process.env.RPC_URL;
const chain = () => createPublicClient({ transport: http(provider) });

function check(condition, message) {
  if (!condition) throw new Error(message);
}

/** @param {string} text */
function address(text) {
  check(getAddress(text) === text, `${text} has no valid checksum. Copy it in mixed case, as wallets show it.`);
  return text;
}

/** @param {string} file */
function readKey(file) {
  const text = readFileSync(file, "utf8").trim();
  if (/^(0x)?[0-9a-f]{64}$/i.test(text)) return `0x${text.slice(-64)}`;
  check(text.startsWith("{"), `${file} is neither a keystore nor 64 hexadecimal digits.`);
  check(process.env.PASSWORD_FILE, `${file} is a keystore. Name the file with its password in PASSWORD_FILE.`);
  const [password] = readFileSync(process.env.PASSWORD_FILE, "utf8").replace(/^\ufeff/, "").split(/\r?\n/);
  const keystore = JSON.parse(text.replace('"Crypto"', '"crypto"'));
  for (const form of new Set([password, password.normalize("NFKC")])) {
    try {
      return Keystore.decrypt(keystore, Keystore.toKey(keystore, { password: form }));
    } catch {
      // Some wallets normalise a password, and others do not.
    }
  }
  throw new Error(`The password in ${process.env.PASSWORD_FILE} does not open ${file}.`);
}

/** @returns {Promise<bigint>} */
function balance(account, asset) {
  if (asset === "ether") return chain().getBalance({ address: account });
  return chain().readContract({ address: address(asset), abi: erc20Abi, functionName: "balanceOf", args: [account] });
}

function describe(asset, amount) {
  return asset === "ether" ? `${formatEther(amount)} ether` : `${amount} of the smallest unit of the token ${asset}`;
}

/** @returns {Promise<Safe>} */
function connect(account, chainId, signer) {
  const contractNetworks = { [chainId]: { multiSendAddress: BATCH, multiSendCallOnlyAddress: BATCH } };
  return Safe.init({ provider, signer, safeAddress: address(account), contractNetworks });
}

/** A plan holds no call data. Each trustee builds the transaction from the fields that `show` prints. */
async function load(signer) {
  const { chainId, account, recipient, nonce, amounts } = JSON.parse(readFileSync("plan.json", "utf8"));
  check(chainId === (await chain().getChainId()), `The plan is for chain ${Number(chainId)}, and RPC_URL is not.`);
  const safe = await connect(account, chainId, signer);
  const next = await safe.getNonce();
  check(nonce === next, `The plan has nonce ${Number(nonce)}, but the account is at nonce ${next}. Make a new plan.`);
  const assets = Object.entries(amounts).map(([asset, amount]) => [asset, BigInt(amount)]);
  const to = address(recipient);
  const transactions = assets.map(([asset, amount]) =>
    asset === "ether"
      ? { to, value: String(amount), data: "0x" }
      : createERC20TokenTransferTransaction(address(asset), to, String(amount)),
  );
  const transaction = await safe.createTransaction({ transactions, onlyCalls: true, options: { nonce } });
  return { chainId, account, to, nonce, assets, safe, transaction, hash: await safe.getTransactionHash(transaction) };
}

/** Reads hexadecimal digits, with r and s or with DER. Devices leave out v, so both values are tried. */
async function readSignature(file, hash, owners) {
  const digits = readFileSync(file, "utf8").replace(/0x|\s/g, "");
  check(/^[0-9a-f]{128,144}$/i.test(digits), `${file} does not hold a signature in hexadecimal digits.`);
  const der = digits.length > 130 && Signature.fromDerHex(`0x${digits}`);
  const pair = der ? concat([der.r, der.s]) : `0x${digits.slice(0, 128)}`;
  for (const signature of [`${pair}1b`, `${pair}1c`]) {
    const signer = await recoverAddress({ hash, signature }).catch(() => undefined);
    if (owners.includes(signer)) return new EthSafeSignature(signer, signature);
  }
  throw new Error(`${file} is not an owner's signature of this plan.`);
}

async function plan(account, recipient, ...tokens) {
  check(![account, zeroAddress, ...tokens].includes(address(recipient)), `${recipient} cannot be the recipient.`);
  const chainId = await chain().getChainId();
  const nonce = await (await connect(account, chainId)).getNonce();
  const amounts = {};
  for (const asset of ["ether", ...tokens]) {
    const amount = await balance(account, asset);
    if (amount > 0n) amounts[asset] = String(amount);
    else console.log(`Leaving out ${asset}, because the account has none.`);
  }
  check(Object.keys(amounts).length > 0, "There is nothing to withdraw.");
  writeFileSync("plan.json", `${JSON.stringify({ chainId, account, recipient, nonce, amounts }, null, 2)}\n`);
  console.log("Wrote plan.json.");
}

async function show() {
  const { chainId, account, to, nonce, assets, safe, hash } = await load();
  console.log(`from   ${account} on chain ${chainId}, with nonce ${nonce}\nto     ${to}`);
  for (const [asset, amount] of assets) console.log(`pays   ${describe(asset, amount)}`);
  console.log(`needs  ${await safe.getThreshold()} signatures\nhash   ${hash}`);
}

async function sign(reviewed, keyFile) {
  const { safe, transaction, hash } = await load(readKey(keyFile));
  check(hash === reviewed, "plan.json does not have the hash that you gave. Review it again.");
  console.log((await safe.signTransaction(transaction)).encodedSignatures());
}

async function send(keyFile, ...files) {
  const { account, assets, safe, transaction, hash } = await load(readKey(keyFile));
  const owners = await safe.getOwners();
  for (const file of files) transaction.addSignature(await readSignature(file, hash, owners));
  const sent = await safe.executeTransaction(transaction);
  console.log(`sent   ${sent.hash}`);
  const receipt = await chain().waitForTransactionReceipt({ hash: sent.hash, pollingInterval: 1000 });
  check(receipt.status === "success", "The transaction reverted, and nothing was paid.");
  for (const [asset] of assets) console.log(`left   ${describe(asset, await balance(account, asset))}`);
}

const [name, ...words] = process.argv.slice(2);
const command = [plan, show, sign, send].find((it) => it.name === name);
if (!command || !provider || words.length < command.length) {
  console.error(USAGE);
  process.exit(name === "--help" ? 0 : 2);
}
try {
  await command(...words);
} catch (error) {
  // The full message of viem has the endpoint's URL, which may hold an API key.
  console.error("error:", error.shortMessage ?? error.message, error.details ?? "");
  process.exit(1);
}
