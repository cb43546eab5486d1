import { equalBytes } from "@noble/curves/utils.js";
import { blake3 } from "@noble/hashes/blake3.js";
import { bytesToHex } from "@noble/hashes/utils.js";
import * as wire from "../gen/quorate/v1/rules_pb.js";
import { Bitcoin } from "./bitcoin.js";
import { ascending, check, decode, within } from "./checks.js";
import { Cosmos } from "./cosmos.js";
import { Ledger } from "./ledger.js";
import { Safe } from "./safe.js";
import type { Chain, Epoch, Settlement } from "./settlement.js";
import { approvingKey, ed25519Key, isSoundKey, tagged, verifies } from "./signatures.js";
import { Solana } from "./solana.js";

const CHAINS: Partial<Record<wire.ChainKind, Chain>> = {
  [wire.ChainKind.NONE]: Ledger,
  [wire.ChainKind.LEDGER]: Ledger,
  [wire.ChainKind.ETHEREUM]: Safe,
  [wire.ChainKind.BITCOIN]: Bitcoin,
  [wire.ChainKind.COSMOS]: Cosmos,
  [wire.ChainKind.SOLANA]: Solana,
};

export function digestOf(document: Uint8Array): Uint8Array {
  return blake3(tagged("rules", document));
}

/** The validated rules of one epoch. `verifyLink` checks that the previous epoch decided them. */
export class Rules implements Epoch {
  readonly document: wire.RulesDocument;
  readonly chain: wire.ChainTarget;
  readonly digest: Uint8Array;
  readonly clusterId: Uint8Array;
  readonly members: Map<string, wire.MemberRecord>;
  readonly chainKeys: Uint8Array[];
  readonly settlement: Settlement;

  constructor(encoded: Uint8Array, previous?: Rules) {
    check(encoded.length <= 256 * 1024, "the document is too large");
    const document = decode(wire.RulesDocumentSchema, encoded);
    check(document.chain, "the chain is missing");
    checkSettings(document);
    const kind = kindOf(document.chain);
    const members = readMembers(document, kind);
    this.document = document;
    this.chain = document.chain;
    this.digest = digestOf(encoded);
    this.clusterId = previous?.clusterId ?? this.digest;
    this.members = new Map(members.map((it) => [it.nodeId, it]));
    this.chainKeys = members.flatMap((it) => it.chainKey ?? []);
    if (previous) this.#follow(previous);
    else check(this.epoch === 1n && !document.predecessor.length, "the document is not a genesis");
    this.settlement = new kind(this, previous?.settlement);
  }

  #follow(previous: Rules): void {
    const { document } = this;
    check(this.epoch === previous.epoch + 1n, "the document has another epoch");
    check(equalBytes(document.predecessor, previous.digest), "the predecessor is another one");
    check(document.clusterName === previous.document.clusterName, "the cluster's name has changed");
    check(this.chain.kind === previous.chain.kind, "the kind of chain has changed");
  }

  get epoch(): bigint {
    return this.document.epoch;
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

function kindOf(chain: wire.ChainTarget): Chain {
  const kind = CHAINS[chain.kind];
  check(kind, "the kind of chain is unknown");
  check(
    chain.kind === wire.ChainKind.LEDGER || !chain.ledgerAssets.length,
    "only the ledger has assets",
  );
  const reserved = {
    start: chain.start,
    first_block: chain.firstBlock,
    handover_assets: chain.handoverAssets.length,
    cosmos: chain.cosmos,
    adopted: chain.adopted,
  };
  for (const [field, isSet] of Object.entries(reserved)) {
    check(!isSet || kind.ownFields?.includes(field), `this chain does not use ${field}`);
  }
  return kind;
}

type Member = wire.MemberRecord & { chainKey?: Uint8Array };

function readMembers(document: wire.RulesDocument, kind: Chain): Member[] {
  const members = document.members.map((signed) => readMember(signed, document, kind));
  ascending(members);
  const areDistinct = (keys: Uint8Array[]) => new Set(keys.map(bytesToHex)).size === keys.length;
  check(areDistinct(members.flatMap((it) => [it.voteKey, it.nodeKey])), "a key occurs twice");
  check(areDistinct(members.flatMap((it) => it.chainKey ?? [])), "a chain key occurs twice");
  return members;
}

function readMember(
  signed: wire.SignedMemberRecord,
  document: wire.RulesDocument,
  kind: Chain,
): Member {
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
  if (kind.curve) {
    const signer = kind.curve === "secp256k1" ? approvingKey : ed25519Key;
    const chainKey = signer(chainAddress, message, signed.chainSignature);
    check(chainKey, `the chain key of ${nodeId} has not signed its record`);
    return { ...member, chainKey };
  }
  check(!chainAddress.length && !signed.chainSignature.length, `${nodeId} has a chain key`);
  return member;
}
