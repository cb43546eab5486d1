import { create, toBinary } from "@bufbuild/protobuf";
import { equalBytes, numberToBytesBE } from "@noble/curves/utils.js";
import { keccak_256 } from "@noble/hashes/sha3.js";
import { bytesToHex, concatBytes, hexToBytes, utf8ToBytes } from "@noble/hashes/utils.js";
import { checksum } from "ox/Address";
import { encodeFunction } from "../evm.js";
import * as wire from "../gen/quorate/v1/rules_pb.js";
import type { Reservation } from "../gen/quorate/v1/statement_pb.js";
import type { Value } from "../messages.js";
import { isRules, isTxId } from "../names.js";
import { checkBatch, checkCalls, reserve, reserved } from "./batch.js";
import { check, decode, startsWith, within } from "./checks.js";
import type { Epoch, Settlement } from "./settlement.js";

const COURIER = hexToBytes("1b636a92dae1a1e6ec2017cda357222b73a12774");
const FACTORY = hexToBytes("4e1dcf7ad4e460cfd30791ccc4f9c8a4f820ec67");
const MULTI_SEND = hexToBytes("9641d764fc13c8b624c04430c7356c1c7c8102e2");
const CREATION = hexToBytes("76733d705f71b79841c0ee960a0ca880f779cde7ef446c989e6d23efc0a4adfb");
const FALLBACK = "0xfd0732Dc9E303f09fCEf3a7388Ad10A83459Ec99";
const ZERO = "0x0000000000000000000000000000000000000000";
/** The head of the Safe's linked list of owners. */
const SENTINEL = "0x0000000000000000000000000000000000000001";

const SETUP = "setup(address[],uint256,address,bytes,address,address,uint256,address)";
const DOMAIN_TYPE = "EIP712Domain(uint256 chainId,address verifyingContract)";
const SAFE_TX_TYPE =
  "SafeTx(address to,uint256 value,bytes data,uint8 operation,uint256 safeTxGas," +
  "uint256 baseGas,uint256 gasPrice,address gasToken,address refundReceiver,uint256 nonce)";
const TEMPLATE = /^[A-Za-z_$][\w$]*\((uint64|uint128|uint256|int256)\)$/;
const MARKER_LENGTH = 149;
const MARKER_GAS = 50_000;
const HANDOVER_GAS_PER_BYTE = 400;

/** Derives what the owners of the paying account sign on Ethereum. */
export class Safe implements Settlement {
  static readonly curve = "secp256k1";
  static readonly ownFields = ["adopted"];
  readonly handover?: Uint8Array;
  readonly #epoch: bigint;
  readonly #chain: wire.ChainTarget;
  readonly #account: Uint8Array;
  /** The owners, in the order of the Safe's own list. */
  #owners: string[];

  constructor({ document, chain, digest, members }: Epoch, previous?: Settlement) {
    const isNumber = /^[1-9]\d{0,19}$/.test(chain.chainId);
    check(isNumber && BigInt(chain.chainId) < 1n << 64n, "the chain id is not valid");
    check(/^0x[0-9a-f]{40}$/.test(chain.account), "the account is not valid");
    if (chain.adopted) within("first_nonce", chain.firstNonce, 2, 2 ** 32 - 1);
    else check(!chain.firstNonce, "only an adopted Safe has a first nonce");
    check(!chain.confirmations, "the Safe has settings of a ledger");
    within("call_gas", chain.callGas, 100_000, 10_000_000);
    if (chain.encoding === wire.PayloadEncoding.EVM_TEMPLATE) {
      check(isAddress(chain.destination), "the destination is not valid");
      check(TEMPLATE.test(chain.function), "the function is not valid");
    } else {
      check(chain.encoding === wire.PayloadEncoding.EVM_CALL, "the encoding is not valid");
      check(!chain.destination && !chain.function, "calls need no template");
    }
    this.#chain = chain;
    this.#account = hexToBytes(chain.account.slice(2));
    this.#owners = [...members.values()].map((it) => checksum(`0x${bytesToHex(it.chainAddress)}`));
    this.#epoch = document.epoch;
    if (previous instanceof Safe) {
      const calls = this.#takeOver(previous, document.threshold);
      this.handover = concatBytes(this.#handoverMarker(this.#epoch, digest), calls);
    } else if (!chain.adopted) {
      this.#checkAccount(document);
    }
  }

  checkValue(value: Value): void {
    this.call(value);
  }

  allowsChange(digest: Uint8Array, reservation?: Reservation): boolean {
    const first = this.#handoverMarker(this.#epoch + 1n, digest);
    return reservation !== undefined && startsWith(reservation.payload, first);
  }

  /** An earlier cluster may have left its markers on an adopted Safe, so the key differs. */
  #handoverMarker(epoch: bigint, digest: Uint8Array): Uint8Array {
    const since = this.#chain.adopted ? ` from nonce ${this.#chain.firstNonce}` : "";
    return marker(`rules:${epoch}${since}`, digest);
  }

  #mayCall(to: Uint8Array): boolean {
    return to.some(Boolean) && !equalBytes(to, COURIER) && !equalBytes(to, this.#account);
  }

  /** Requires the CREATE2 address of the Safe that has these owners and no hidden ones. */
  #checkAccount(genesis: wire.RulesDocument): void {
    const unnamed = { ...genesis, chain: { ...this.#chain, account: "" } };
    const unused = [ZERO, new Uint8Array(), FALLBACK, ZERO, 0n, ZERO];
    const setup = encodeFunction(SETUP, this.#owners, BigInt(genesis.threshold), ...unused);
    const salt = keccak(keccak(setup), keccak(toBinary(wire.RulesDocumentSchema, unnamed)));
    const derived = keccak(Uint8Array.of(0xff), FACTORY, salt, CREATION).subarray(12);
    check(equalBytes(derived, this.#account), "the account is not derived from the genesis");
  }

  /** Returns the calls that replace the previous owners, and adopts the order that they leave. */
  #takeOver(previous: Safe, threshold: number): Uint8Array {
    check(this.#chain.chainId === previous.#chain.chainId, "the chain has changed");
    check(this.#chain.account === previous.#chain.account, "the account has changed");
    // Only an adopted Safe has a first nonce, so this also keeps `adopted` unchanged.
    check(this.#chain.firstNonce === previous.#chain.firstNonce, "the adoption has changed");
    const added = this.#owners.filter((it) => !previous.#owners.includes(it));
    const calls = added.map((it) =>
      encodeFunction("addOwnerWithThreshold(address,uint256)", it, 1n),
    );
    const kept = added.reverse();
    for (const owner of previous.#owners) {
      const before = kept.at(-1) ?? SENTINEL;
      if (this.#owners.includes(owner)) kept.push(owner);
      else calls.push(encodeFunction("removeOwner(address,address,uint256)", before, owner, 1n));
    }
    calls.push(encodeFunction("changeThreshold(uint256)", BigInt(threshold)));
    this.#owners = kept;
    return concatBytes(...calls.map((it) => pack(this.#account, 0, it)));
  }

  /** Returns the call or the batch that a value stands for. */
  call(value: Value): wire.EvmCall {
    const { destination, function: template } = this.#chain;
    check((typeof value === "bigint") === (template !== ""), "the value is of the wrong kind");
    const call =
      typeof value === "bigint"
        ? create(wire.EvmCallSchema, {
            to: hexToBytes(destination.slice(2)),
            data: encodeFunction(template, value),
          })
        : decode(wire.EvmCallSchema, value);
    const { to, amount, again } = call;
    if (call.callsHash.length) {
      checkBatch(call);
    } else {
      check(to.length === 20 && !call.gas, "the value is not a call");
      check(this.#mayCall(to), "the payee is forbidden");
    }
    check(amount.length <= 16 && amount[0] !== 0, "the amount is not valid");
    check(!again || (isTxId(again) && !isRules(again)), "again is not valid");
    return call;
  }

  payload(txId: string, value: Value): Uint8Array {
    const { to, amount, data, again } = this.call(value);
    const packed = pack(to, amount, data);
    return concatBytes(paymentMarker(txId, again, packed), packed);
  }

  batchPayload(txId: string, value: Value, calls: Uint8Array): Uint8Array | undefined {
    const batch = this.call(value);
    if (!batch.callsHash.length) return undefined;
    checkCalls(batch, calls, (to) => this.#mayCall(to));
    const first = paymentMarker(txId, batch.again, calls);
    const dataHash = multiSendHash(concatBytes(first, calls));
    return concatBytes(first, reserve({ gas: batch.gas, dataHash }));
  }

  /** Returns the EIP-712 message that an owner signs for a reservation. */
  approval({ payload, nonce }: Reservation): Uint8Array {
    const calls = payload.subarray(MARKER_LENGTH + 1);
    const extra = startsWith(calls, this.#account) ? HANDOVER_GAS_PER_BYTE * calls.length : 0;
    const batch = reserved(payload.subarray(MARKER_LENGTH));
    const callGas = batch ? Number(batch.gas) : Number(this.#chain.callGas) + extra;
    // A call gets only 63/64 of the gas (EIP-150).
    const gas = Math.ceil((callGas * 64) / 63) + MARKER_GAS;
    const data = batch?.dataHash ?? multiSendHash(payload);
    const domain = [keccak(DOMAIN_TYPE), BigInt(this.#chain.chainId), this.#account].map(word);
    const safeTx = [keccak(SAFE_TX_TYPE), MULTI_SEND, 0, data, 1, gas, 0, 0, 0, 0, nonce].map(word);
    return concatBytes(Uint8Array.of(0x19, 0x01), keccak(...domain), keccak(...safeTx));
  }
}

/** Returns the call that stores a payment marker, with which every payload begins. */
function marker(name: string, digest: Uint8Array): Uint8Array {
  return pack(COURIER, 0, concatBytes(keccak(name), digest.subarray(0, 24), new Uint8Array(8)));
}

function paymentMarker(txId: string, again: string, packed: Uint8Array): Uint8Array {
  return marker(again || txId, keccak(keccak(txId), packed));
}

function multiSendHash(packed: Uint8Array): Uint8Array {
  return keccak(encodeFunction("multiSend(bytes)", packed));
}

/** Encodes one call for the contract MultiSend. */
function pack(to: Uint8Array, amount: Uint8Array | 0, data: Uint8Array): Uint8Array {
  return concatBytes(Uint8Array.of(0), to, word(amount), word(data.length), data);
}

function word(value: number | bigint | Uint8Array): Uint8Array {
  return typeof value === "object"
    ? concatBytes(new Uint8Array(32 - value.length), value)
    : numberToBytesBE(value, 32);
}

function keccak(...parts: (string | Uint8Array)[]): Uint8Array {
  return keccak_256(
    concatBytes(...parts.map((it) => (typeof it === "string" ? utf8ToBytes(it) : it))),
  );
}

function isAddress(text: string): boolean {
  if (!/^0x[0-9a-f]{40}$/i.test(text)) return false;
  const forms = [text.toLowerCase(), text.toUpperCase(), checksum(text.toLowerCase())];
  return forms.some((it) => it.slice(2) === text.slice(2));
}
