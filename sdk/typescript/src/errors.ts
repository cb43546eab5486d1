import type { PaymentOutcome } from "./gen/quorate/v1/vote_service_pb.js";

/** The common reasons. The last four come from this client, and newer nodes can send others. */
export type Reason =
  | "FIELD_INVALID"
  | "MALFORMED_REQUEST"
  | "REQUEST_TOO_LARGE"
  | "WRONG_CLUSTER"
  | "WRONG_RULES"
  | "UNKNOWN_MEMBER"
  | "BAD_SIGNATURE"
  | "CLOCK_OFF"
  | "UNKNOWN_TRANSACTION"
  | "SECOND_CHOICE"
  | "BALLOT_CLOSED"
  | "BALLOT_EXPIRED"
  | "DECLINED"
  | "NOT_RECORDED"
  | "POLICY_REFUSED"
  | "POLICY_UNUSABLE"
  | "WRONG_DECIMALS"
  | "PAUSED"
  | "TOO_LATE"
  | "CLUSTER_NOT_NAMED"
  | "OTHER_ACCOUNT"
  | "OTHER_TRUSTEE"
  | "BANNED"
  | "NOT_A_MEMBER"
  | "WRONG_ROLE"
  | "OTHER_NODES_CLIENT"
  | "RATE_LIMITED"
  | "CLIENT_QUOTA"
  | "TOO_MANY_WATCHES"
  | "TOO_MANY_UNSTARTED"
  | "COORDINATOR_UNAVAILABLE"
  | "NO_ROOM"
  | "NODE_CLOCK_OFF"
  | "DECIMALS_UNVERIFIED"
  | "STARTING"
  | "SHUTTING_DOWN"
  | "QUARANTINE"
  | "SIGNING_STOPPED"
  | "VOTE_KEY_AWAY"
  | "VOTE_TOO_OLD"
  | "VOTE_NOT_DUE"
  | "OVERLOADED"
  | "TOO_FEW_TRUSTEES"
  | "IDS_UNCHECKED"
  | "DEADLINE_EXCEEDED"
  | "STORE_TAMPERING"
  | "INTERNAL"
  | "NODE_UNREACHABLE"
  | "TLS_REFUSED"
  | "NO_PROOF"
  | "NOT_ENDED"
  | (string & {});

/** The step at which the verification of a proof failed. */
export type ProofReason = "MALFORMED" | "WRONG_CLUSTER" | "BAD_RULES" | "OLD_EPOCH" | "NOT_PROVEN";

/** The base class of all errors of this package. */
export class QuorateError extends Error {}

/** A setting is missing, or a file cannot be used. */
export class ConfigError extends QuorateError {
  override name = "ConfigError";
}

/** An argument is not valid. Nothing was sent. */
export class InputError extends QuorateError {
  override name = "InputError";
}

/** A proof is not valid. */
export class ProofError extends QuorateError {
  override name = "ProofError";

  constructor(
    readonly reason: ProofReason,
    message: string,
  ) {
    super(`${reason}: ${message}`);
  }
}

/** A call failed. */
export class NodeError extends QuorateError {
  override name = "NodeError";
  /** The call may have taken effect, or may succeed later. Repeating it is safe. */
  readonly retryable: boolean;
  /** How long the node asks the client to wait. */
  readonly retryAfterMs: number;
  /** The node's details, such as the limit that was reached. */
  readonly metadata: Readonly<Record<string, string>>;
  /** After a refused decline, withdrawal or cancellation, what will become of the id. */
  readonly outcome: PaymentOutcome | undefined;

  constructor(
    readonly reason: Reason,
    message: string,
    details: Partial<Pick<NodeError, "retryable" | "retryAfterMs" | "metadata" | "outcome">> = {},
  ) {
    super(`${reason}: ${message}`);
    this.retryable = details.retryable ?? false;
    this.retryAfterMs = details.retryAfterMs ?? 0;
    this.metadata = details.metadata ?? {};
    this.outcome = details.outcome;
  }
}
