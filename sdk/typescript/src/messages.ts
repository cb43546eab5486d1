import { create, isMessage } from "@bufbuild/protobuf";
import { isBytes } from "@noble/hashes/utils.js";
import { InputError } from "./errors.js";
import * as requests from "./gen/quorate/v1/request_service_pb.js";
import * as wire from "./gen/quorate/v1/statement_pb.js";
import {
  type SubmitRequest,
  SubmitRequestSchema,
  WaitFor,
} from "./gen/quorate/v1/vote_service_pb.js";

/** A number from 0 to 2^64 − 1, or 1 to 1,024 bytes. */
export type Value = bigint | Uint8Array;

export type Choice = Value | "abstain";

/** A choice for the node to sign, or the result of `signVote`. */
export type Vote = Choice | wire.SignedStatement;

/** The point at which `vote` returns. A ballot that aborts or fails ends the wait too. */
export type Wait = "recorded" | "decided" | "confirmed";

/**
 * An exact value, or a payment that the node encodes with its trustee's address book.
 * `chainMemo` is the public memo of the transaction on Cosmos. Other chains refuse it.
 *
 * On Ethereum, `calls` is one contract call or a batch of calls, and `builderFile` is the content
 * of a file from Safe's Transaction Builder. Without `gas`, the node estimates the gas of a batch.
 */
export type RequestItem = { txId: string; memo?: string } & (
  | { value: Value }
  | { order: { payee: string; amount: string; asset: string; chainMemo?: string } }
  | { calls: CallOrder[]; gas?: bigint }
  | { builderFile: Uint8Array; gas?: bigint }
);

/** One contract call, which the node encodes. */
export interface CallOrder {
  /** A name or a token's symbol from the address book, or an address. */
  to: string;
  /** The ether that is sent with the call, such as `0.1 ETH`. */
  amount?: string;
  /** The function with its parameter types, such as `deposit(uint256,address)`. */
  function?: string;
  /** Its arguments, separated by commas. Write an array as `[a,b]`, and a tuple as `(a,b)`. */
  args?: string;
  /** The encoded call, instead of `args`. */
  data?: Uint8Array;
}

/**
 * Repeats the FAILED payment with this id as `replace:ID`, on a chain without payment markers.
 * Check the failure at an independent endpoint first. If it was faked, both payments are made.
 */
export type Replacement = { replace: string; memo?: string };

const WAITS = {
  recorded: WaitFor.RECORDED,
  decided: WaitFor.DECIDED,
  confirmed: WaitFor.CONFIRMED,
};

export function encodeChoice(value: Choice): wire.Choice {
  if (value === "abstain") {
    return create(wire.ChoiceSchema, { kind: { case: "abstention", value: {} } });
  }
  if (typeof value === "bigint" && BigInt.asUintN(64, value) === value) {
    return create(wire.ChoiceSchema, { kind: { case: "number", value } });
  }
  if (isBytes(value) && value.length >= 1 && value.length <= 1024) {
    // A retry must send the same bytes, even if the caller reuses its buffer.
    return create(wire.ChoiceSchema, { kind: { case: "data", value: Uint8Array.from(value) } });
  }
  throw new InputError("a value is a bigint from 0n to 2^64 - 1, or 1 to 1,024 bytes");
}

export function encodeVote(txId: string, vote: Vote, wait: Wait = "recorded"): SubmitRequest {
  if (!(wait in WAITS))
    throw new InputError(`wait must be one of ${Object.keys(WAITS).join(", ")}`);
  return create(SubmitRequestSchema, {
    txId,
    wait: WAITS[wait],
    vote: isMessage(vote, wire.SignedStatementSchema)
      ? { case: "statement", value: vote }
      : encodeChoice(vote).kind,
  });
}

export function encodeItem(item: RequestItem | Replacement): requests.RequestItem {
  if ("replace" in item) {
    const what = { case: "replace", value: item.replace } as const;
    return create(requests.RequestItemSchema, { what, memo: item.memo });
  }
  return create(requests.RequestItemSchema, {
    txId: item.txId,
    memo: item.memo,
    what:
      "order" in item
        ? { case: "order", value: item.order }
        : "calls" in item || "builderFile" in item
          ? { case: "calls", value: item }
          : { case: "value", value: encodeChoice(item.value) },
  });
}
