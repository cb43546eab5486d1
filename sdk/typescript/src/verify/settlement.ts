import { create, toBinary } from "@bufbuild/protobuf";
import * as wire from "../gen/quorate/v1/rules_pb.js";
import type { Reservation } from "../gen/quorate/v1/statement_pb.js";
import { encodeChoice, type Value } from "../messages.js";

/** A document whose members are verified. */
export interface Epoch {
  readonly document: wire.RulesDocument;
  readonly chain: wire.ChainTarget;
  readonly digest: Uint8Array;
  readonly clusterId: Uint8Array;
  readonly members: Map<string, wire.MemberRecord>;
  /** The members' chain keys, which are compressed on secp256k1. */
  readonly chainKeys: Uint8Array[];
}

/** One kind of chain. `rules.ts` lists them. */
export interface Chain {
  /** The curve of the members' chain keys, if they have any. */
  readonly curve: "secp256k1" | "ed25519" | undefined;
  /** The fields of the chain target that this chain can have, of those that `rules.ts` reserves. */
  readonly ownFields?: readonly string[];
  /** Validates the chain target, and how it differs from the previous one of the same kind. */
  new (epoch: Epoch, previous?: Settlement): Settlement;
}

/** How the decided values of one epoch take effect. */
export interface Settlement {
  /** The payload that gave the account to this epoch's members, if that took a transaction. */
  readonly handover?: Uint8Array;
  /** Requires a value that the chain can use. */
  checkValue(value: Value): void;
  /** Returns the bytes that are reserved for a decided value that is not a batch. */
  payload(txId: string, value: Value): Uint8Array;
  /** If the value is a batch, checks its calls and returns the bytes that are reserved for it. */
  batchPayload?(txId: string, value: Value, calls: Uint8Array): Uint8Array | undefined;
  /** Checks the payload of a change of rules, as far as the new document's digest allows. */
  allowsChange(digest: Uint8Array, reservation?: Reservation): boolean;
  /** Returns the message that a chain key signs together with a decision, if the chain has one. */
  approval?(reservation: Reservation): Uint8Array;
}

export function encodePayload(
  { clusterId }: Epoch,
  txId: string,
  destination: string,
  value: Value,
): Uint8Array {
  const payload = { clusterId, txId, destination, value: encodeChoice(value) };
  return toBinary(wire.PayloadSchema, create(wire.PayloadSchema, payload));
}
