// Gives out SOL and tokens with real transactions. One key pays for them, and is every authority of
// every mint. That key is fixed, so it is not secret.
import { createPrivateKey, createPublicKey, randomBytes, sign } from "node:crypto";
import { getCreateAccountWithSeedInstruction, getTransferSolInstruction } from "@solana-program/system";
import * as token from "@solana-program/token";
import * as kit from "@solana/kit";
import { RpcError, describe, invalidParams } from "./errors.mjs";
import { addressOf, integerOf } from "./params.mjs";
import { fromBase58, parse, toBase58 } from "./transaction.mjs";

export const TOKEN_2022 = kit.address("TokenzQdBNbLqP5VEhdkAS6EPFLC1PHnBqCXEpPxuEb");
const MEMO = kit.address("MemoSq4gqABAXKb96qnH8TysNcWxMyWCqXgDLGmfcHr");
/** @type {string[]} */
export const TOKEN_PROGRAMS = [token.TOKEN_PROGRAM_ADDRESS, TOKEN_2022];

/** The PKCS #8 encoding of an Ed25519 key begins with these bytes. */
const PKCS8 = Buffer.from("302e020100300506032b657004220420", "hex");
const KEY = createPrivateKey({ key: Buffer.concat([PKCS8, Buffer.alloc(32, "faucet")]), format: "der", type: "pkcs8" });
/** A chain must give this address its SOL. */
export const FAUCET = kit.address(toBase58(createPublicKey(KEY).export({ format: "der", type: "spki" }).subarray(-32)));

/** @typedef {{basisPoints: number, maximum?: number | string}} TransferFee */
/**
 * @typedef {{decimals?: number, token2022?: boolean, transferFee?: TransferFee, transferHook?: string,
 *   scaledUiAmount?: number, defaultFrozen?: boolean}} MintOptions
 */

/**
 * Returns, for each extension of Token-2022, its size in the mint and the instruction that sets it.
 * @param {MintOptions} options @param {Uint8Array} authority
 */
function extensionsOf({ transferFee, transferHook, scaledUiAmount, defaultFrozen }, authority) {
  const all = [];
  if (transferFee) {
    const points = kit.getU16Encoder().encode(integerOf(transferFee.basisPoints, 10_000n));
    const maximum = kit.getU64Encoder().encode(integerOf(transferFee.maximum ?? `${2n ** 64n - 1n}`));
    all.push({ bytes: 108, data: [26, 0, 1, ...authority, 1, ...authority, ...points, ...maximum] });
  }
  if (transferHook) all.push({ bytes: 64, data: [36, 0, ...authority, ...fromBase58(addressOf(transferHook))] });
  if (scaledUiAmount) all.push({ bytes: 56, data: [43, 0, ...authority, ...kit.getF64Encoder().encode(scaledUiAmount)] });
  if (defaultFrozen) all.push({ bytes: 1, data: [28, 0, 2] });
  return all;
}

export class Faucet {
  #chain;
  #signer = kit.createNoopSigner(FAUCET);

  /** @param {import("./chain.mjs").Chain | import("./validator.mjs").Validator} chain */
  constructor(chain) {
    this.#chain = chain;
  }

  /** The transfer lands in the next slot, like any other. @param {kit.Address} destination @param {bigint} amount */
  async airdrop(destination, amount) {
    const transaction = parse(await this.#signed([getTransferSolInstruction({ source: this.#signer, destination, amount })]));
    await this.#chain.send(transaction, true);
    return transaction.signatures[0];
  }

  /** @param {MintOptions} options */
  async createMint(options) {
    const { address: authority } = this.#signer;
    const extensions = extensionsOf(options, fromBase58(authority));
    const programAddress = options.token2022 || extensions.length ? TOKEN_2022 : token.TOKEN_PROGRAM_ADDRESS;
    // Extensions follow the padding and the account's type, and each has a header of four bytes.
    const space = extensions.length ? extensions.reduce((sum, it) => sum + 4 + it.bytes, 166) : 82;
    const [seed, amount] = [randomBytes(16).toString("hex"), await this.#chain.rent(space)];
    const mint = await kit.createAddressWithSeed({ baseAddress: authority, seed, programAddress });
    const decimals = Number(integerOf(options.decimals ?? 6, 255n));
    const accounts = [{ address: mint, role: kit.AccountRole.WRITABLE }];
    await this.#finish([
      getCreateAccountWithSeedInstruction({ payer: this.#signer, newAccount: mint, base: authority, seed, amount, space, programAddress }),
      ...extensions.map((it) => ({ programAddress, accounts, data: Uint8Array.from(it.data) })),
      token.getInitializeMint2Instruction({ mint, decimals, mintAuthority: authority, freezeAuthority: authority }, { programAddress }),
    ]);
    return mint;
  }

  /** @param {kit.Address} mint @param {kit.Address} owner @param {bigint} amount */
  async mintTo(mint, owner, amount) {
    const { account, program, create } = await this.#find(mint, owner);
    await this.#finish([create, token.getMintToInstruction({ mint, token: account, mintAuthority: this.#signer, amount }, program)]);
    return account;
  }

  /** @param {kit.Address} mint @param {kit.Address} owner @param {boolean} freezes */
  async setFrozen(mint, owner, freezes) {
    const { account, program, create } = await this.#find(mint, owner);
    if (!(await this.#chain.account(account))?.data) await this.#finish([create]);
    const isFrozen = Buffer.from((await this.#chain.account(account))?.data ?? "", "base64")[108] === 2;
    const instruction = freezes ? token.getFreezeAccountInstruction : token.getThawAccountInstruction;
    if (isFrozen !== freezes) await this.#finish([instruction({ account, mint, owner: this.#signer }, program)]);
    return account;
  }

  /** Finds an owner's associated token account, and the instruction that creates it if necessary. @param {kit.Address} mint @param {kit.Address} owner */
  async #find(mint, owner) {
    const found = (await this.#chain.account(mint))?.owner ?? "";
    if (!TOKEN_PROGRAMS.includes(found)) throw invalidParams(`${mint} is not a mint: create one with test_createMint`);
    const tokenProgram = kit.address(found);
    const [ata] = await token.findAssociatedTokenPda({ mint, owner, tokenProgram });
    const create = token.getCreateAssociatedTokenIdempotentInstruction({ payer: this.#signer, ata, owner, mint, tokenProgram });
    return { account: ata, program: { programAddress: tokenProgram }, create };
  }

  /** @param {kit.Instruction[]} instructions */
  async #finish(instructions) {
    const landed = await this.#chain.finish(await this.#signed(instructions));
    if (!landed) throw new RpcError(-32603, "The faucet's transaction did not land.");
    if (landed.err) throw new RpcError(-32002, `The faucet's transaction failed: ${describe(landed.err)}`, { logs: landed.logs });
  }

  /** @param {kit.Instruction[]} instructions */
  async #signed(instructions) {
    const { address } = this.#signer;
    // A random memo keeps two equal requests in one slot from being duplicates.
    const memo = { programAddress: MEMO, data: Buffer.from(randomBytes(8).toString("hex")) };
    const lifetimeConstraint = { blockhash: kit.blockhash(await this.#chain.blockhash()), lastValidBlockHeight: 0n };
    const message = { version: /** @type {const} */ (0), feePayer: { address }, lifetimeConstraint, instructions: [...instructions, memo] };
    const bytes = Buffer.from(kit.compileTransaction(message).messageBytes);
    return Buffer.concat([Buffer.from([1]), sign(null, bytes, KEY), bytes]);
  }
}
