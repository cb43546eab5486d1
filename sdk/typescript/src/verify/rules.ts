import { create, toBinary } from "@bufbuild/protobuf";
import { equalBytes } from "@noble/curves/utils.js";
import { blake3 } from "@noble/hashes/blake3.js";
import { bytesToHex, concatBytes, utf8ToBytes } from "@noble/hashes/utils.js";
import * as wire from "../gen/quorate/v1/rules_pb.js";
import { encodeChoice, type Value } from "../messages.js";
import { ascending, check, decode, within } from "./checks.js";
import { marker, Safe } from "./safe.js";
import { approves, isSoundKey, tagged, verifies } from "./signatures.js";

export function digestOf(document: Uint8Array): Uint8Array {
  return blake3(tagged("rules", document));
}

/** The validated rules of one epoch. `verifyLink` checks that the previous epoch decided them. */
export class Rules {
  readonly document: wire.RulesDocument;
  readonly chain: wire.ChainTarget;
  readonly digest: Uint8Array;
  readonly clusterId: Uint8Array;
  readonly members: Map<string, wire.MemberRecord>;
  readonly safe?: Safe;
  /** The payload that gave the Safe to these members. */
  readonly handover?: Uint8Array;

  constructor(encoded: Uint8Array, previous?: Rules) {
    check(encoded.length <= 256 * 1024, "the document is too large");
    const document = decode(wire.RulesDocumentSchema, encoded);
    check(document.chain, "the chain is missing");
    checkSettings(document);
    const members = readMembers(document);
    this.document = document;
    this.chain = document.chain;
    this.digest = digestOf(encoded);
    this.clusterId = previous?.clusterId ?? this.digest;
    this.members = new Map(members.map((it) => [it.nodeId, it]));
    if (this.chain.kind === wire.ChainKind.ETHEREUM) this.safe = new Safe(this.chain, members);
    else checkPlainChain(this.chain);
    checkAssets(this.chain);

    if (!previous) {
      check(this.epoch === 1n && !document.predecessor.length, "the document is not a genesis");
      this.safe?.checkAccount(document);
      return;
    }
    check(this.epoch === previous.epoch + 1n, "the document has another epoch");
    check(equalBytes(document.predecessor, previous.digest), "the predecessor is another one");
    check(document.clusterName === previous.document.clusterName, "the cluster's name has changed");
    check(this.chain.kind === previous.chain.kind, "the kind of chain has changed");
    if (this.safe && previous.safe) {
      const calls = this.safe.takeOver(previous.safe, document.threshold);
      this.handover = concatBytes(marker(`rules:${this.epoch}`, this.digest), calls);
    }
  }

  get epoch(): bigint {
    return this.document.epoch;
  }

  /** Returns the bytes that are sent to the chain for a decided value. */
  payload(txId: string, value: Value): Uint8Array {
    if (this.safe) return this.safe.payload(txId, value);
    const { destination } = this.chain;
    const payload = { clusterId: this.clusterId, txId, destination, value: encodeChoice(value) };
    return toBinary(wire.PayloadSchema, create(wire.PayloadSchema, payload));
  }
}

function checkSettings(document: wire.RulesDocument): void {
  check(/^[a-z0-9-]{1,63}$/.test(document.clusterName), "the name is not valid");
  within("the number of members", document.members.length, 1, 200);
  within("threshold", document.threshold, 1, document.members.length);
  within("dissent", document.dissent, 1, wire.DissentPolicy.OUTVOTE);
  within("silence", document.silence, 1, wire.SilencePolicy.BAN);
  within("vote_timeout_ms", document.voteTimeoutMs, 100, 86_400_000);
  within("settle_window_ms", document.settleWindowMs, 0, 60_000);
  within("clock_skew_ms", document.clockSkewMs, 100, 300_000);
  const first = document.firstProtocol;
  check(first === 0 || first >= 9, "first_protocol must be absent or at least 9");
}

function checkAssets({ kind, ledgerAssets: assets }: wire.ChainTarget): void {
  within("the number of assets", assets.length, 0, kind === wire.ChainKind.LEDGER ? 16 : 0);
  check(new Set(assets.map((it) => it.symbol)).size === assets.length, "an asset is named twice");
  for (const asset of assets) {
    check(/^[A-Z]{1,8}$/.test(asset.symbol), "an asset's symbol is not valid");
    check(/^(0|[1-9][0-9]{0,35})$/.test(asset.balance), "a balance is not valid");
    within("decimals", asset.decimals, 0, 18);
  }
}

function checkPlainChain(chain: wire.ChainTarget): void {
  if (chain.kind === wire.ChainKind.LEDGER) {
    within("confirmations", chain.confirmations, 1, 1000);
  } else {
    check(chain.kind === wire.ChainKind.NONE, "the kind of chain is unknown");
    within("confirmations", chain.confirmations, 0, 0);
  }
  check(chain.encoding === wire.PayloadEncoding.QUORATE_V1, "the encoding is not valid");
  check(!chain.callGas && !chain.function, "the chain has settings of Ethereum");
  within("the length of chain_id", utf8ToBytes(chain.chainId).length, 1, 64);
  within("the length of account", utf8ToBytes(chain.account).length, 1, 128);
  within("the length of destination", utf8ToBytes(chain.destination).length, 0, 128);
}

function readMembers(document: wire.RulesDocument): wire.MemberRecord[] {
  const members = document.members.map((signed) => readMember(signed, document));
  ascending(members);
  const keys = members
    .flatMap((it) => [it.voteKey, it.nodeKey, it.chainAddress])
    .map(bytesToHex)
    .filter(Boolean);
  check(new Set(keys).size === keys.length, "a key occurs twice");
  return members;
}

function readMember(
  signed: wire.SignedMemberRecord,
  document: wire.RulesDocument,
): wire.MemberRecord {
  const member = decode(wire.MemberRecordSchema, signed.record);
  const { nodeId, chainAddress } = member;
  const message = tagged("member", signed.record);
  const checkKey = (key: Uint8Array, signature: Uint8Array) => {
    check(isSoundKey(member.scheme, key), `a key of ${nodeId} is weak or malformed`);
    check(verifies(key, message, signature), `a key of ${nodeId} has not signed its record`);
  };
  check(/^[a-z0-9_-]{1,63}$/.test(nodeId), "a member's name is not valid");
  check(member.clusterName === document.clusterName, `${nodeId} belongs to another cluster`);
  checkKey(member.voteKey, signed.voteSignature);
  checkKey(member.nodeKey, signed.nodeSignature);
  if (document.chain?.kind === wire.ChainKind.ETHEREUM) {
    const isOwner = approves(chainAddress, message, signed.chainSignature);
    check(isOwner, `the chain key of ${nodeId} has not signed its record`);
  } else {
    check(!chainAddress.length && !signed.chainSignature.length, `${nodeId} has a chain key`);
  }
  return member;
}
