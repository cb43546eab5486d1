import type { ViolationType } from "../gen/quorate/v1/board_pb.js";
import type { AbortReason, Reservation } from "../gen/quorate/v1/statement_pb.js";

/** What a valid proof proves. `epoch` names the rules under which the proof was signed. */
export type Fact = Decision | Abort | Misbehaviour | Accusation;

/** t trustees decided on a value. This does not say that the chain has executed it. */
export interface Decision {
  kind: "decision";
  epoch: bigint;
  txId: string;
  value: bigint | Uint8Array;
  reservation: Reservation | undefined;
  voters: string[];
  /** The calls of a batch, packed for MultiSendCallOnly. They are empty for any other value. */
  calls: Uint8Array;
}

/** t trustees aborted a ballot. `reasons` has the reason of each. */
export interface Abort {
  kind: "abort";
  epoch: bigint;
  txId: string;
  reasons: Map<string, AbortReason>;
}

/** A trustee voted twice, or voted against a value that has t votes. */
export interface Misbehaviour {
  kind: "misbehaviour";
  epoch: bigint;
  txId: string;
  nodeId: string;
  violation: ViolationType;
}

/** t trustees accuse another one. */
export interface Accusation {
  kind: "accusation";
  epoch: bigint;
  nodeId: string;
  accusers: string[];
}
