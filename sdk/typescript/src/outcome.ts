/** Reads what has become of a payment. */

import { create } from "@bufbuild/protobuf";
import { bytesToHex, equalBytes } from "@noble/curves/utils.js";
import { NodeError } from "./errors.js";
import { BallotState } from "./gen/quorate/v1/board_pb.js";
import { ProspectKind } from "./gen/quorate/v1/prospect_pb.js";
import type { GetPaymentResponse, Payment } from "./gen/quorate/v1/request_service_pb.js";
import { PaymentOutcomeSchema } from "./gen/quorate/v1/vote_service_pb.js";
import type { PaymentOutcome, StatusResponse } from "./gen/quorate/v1/vote_service_pb.js";
import { present } from "./transport.js";

export type RequestName = Pick<Payment, "txId" | "digest">;

/**
 * What a program may book for its own payment.
 *
 * - `PAID`: the id is paid with this payment's value.
 * - `OTHER_VALUE_PAID`: the id is paid with another value.
 * - `NEVER_PAID`: the id has ended unpaid, and for good. Read `prospect.refund` before a refund.
 * - `NOT_FINAL`: the id can still be paid, or the node cannot say. Ask again later.
 */
export type Verdict = "PAID" | "OTHER_VALUE_PAID" | "NEVER_PAID" | "NOT_FINAL";

/** How a request has ended, and what has become of its id. */
export interface Ending {
  verdict: Verdict;
  /** The caller's own request. It can be CANCELLED although the id is paid. */
  payment: Payment;
  /** The id's outcome, with its prospect. */
  outcome: PaymentOutcome;
  /** The payment that was made under the id, which may have another value. */
  paid: Payment | undefined;
}

/** Reads an id's outcome for one of its payments. */
export function verdictOf(outcome: PaymentOutcome | undefined, own: RequestName): Verdict {
  if (!outcome) return "NOT_FINAL";
  const { prospect, status, digest } = outcome;
  // A node before release 0.4.0 can say that an id is paid, but not that it never will be.
  const isIdPaid = prospect ? prospect.kind === ProspectKind.PAID : status === "CONFIRMED";
  if (isIdPaid) return equalBytes(digest, own.digest) ? "PAID" : "OTHER_VALUE_PAID";
  return prospect?.kind === ProspectKind.NEVER ? "NEVER_PAID" : "NOT_FINAL";
}

/** A payment without a ballot has the first of these. A state from a later version may still pay. */
const NOT_UNDER_WAY = [
  BallotState.UNSPECIFIED,
  BallotState.CONFIRMED,
  BallotState.FAILED,
  BallotState.ABORTED_BYZANTINE,
  BallotState.ABORTED_SPLIT,
  BallotState.ABORTED_TIMEOUT,
];

const isPaid = ({ status }: Payment): boolean => status === "CONFIRMED";

const isRequested = ({ request }: Payment): boolean => request?.closed === false;

const isOpen = (payment: Payment): boolean =>
  isRequested(payment) || !NOT_UNDER_WAY.includes(payment.ballotState);

export const isUnknown = (error: unknown): error is NodeError =>
  error instanceof NodeError && error.reason === "UNKNOWN_TRANSACTION";

export function undecided(txId: string): NodeError {
  const message = `${txId} is not decided yet, and can still be paid`;
  return new NodeError("NO_PROOF", message, { retryable: true });
}

/** Returns the id of the ballot whose proof stands for the payment. */
export function decidingBallot({ ballot, outcome }: StatusResponse): string {
  if (!outcome) return present(ballot).continuedAs || present(ballot).txId;
  const { txId, status, ended, digest, ballotId } = outcome;
  // A try that is not yet SUBMITTED could abort before its proof is fetched.
  if (!ended && status !== "SUBMITTED") throw undecided(txId);
  if (ballotId) return ballotId;
  throw new NodeError(
    "UNKNOWN_TRANSACTION",
    `${txId} has no proof, because its request is ${status} and had no ballot`,
    { metadata: { status, ended: "true", digest: bytesToHex(digest) } },
  );
}

/** Whether an aborted ballot is the end of its payment. Older nodes do not say that. */
export function isLastTry(ballotId: string, { payments, ballots }: GetPaymentResponse): boolean {
  return !payments.some(isOpen) && ballots.at(-1)?.txId === ballotId;
}

/** Returns how the id and the payment with this digest have ended, or throws. */
export function ending(own: RequestName, found: GetPaymentResponse): Ending {
  // A value that was requested again, or got direct votes, has several entries with one digest.
  const same = found.payments.filter((it) => equalBytes(it.digest, own.digest));
  const [latest] = same;
  if (!latest)
    throw new NodeError("UNKNOWN_REQUEST", `${own.txId} has no request with this digest`);
  const outcome = found.outcome ?? outcomeOfOlderNode(found.payments);
  if (!outcome.ended) throw stillOpen(outcome.status);
  const decides = (it: Payment) =>
    equalBytes(it.digest, outcome.digest) && it.status === outcome.status;
  const payment = same.find(decides) ?? latest;
  // The other requests of an id close a moment after the id has ended.
  if (!isPaid(payment) && isRequested(payment)) throw stillOpen(payment.status);
  return { verdict: verdictOf(outcome, own), payment, outcome, paid: found.payments.find(isPaid) };
}

/** Returns the caller's payment, whose status must not hide that the id is paid. */
export function endedPayment({ verdict, payment }: Ending): Payment {
  if (verdict === "PAID") return { ...payment, status: "CONFIRMED" };
  return verdict === "OTHER_VALUE_PAID" ? { ...payment, status: "SUPERSEDED" } : payment;
}

/** Nodes before release 0.3.0 give no outcome. */
function outcomeOfOlderNode(payments: Payment[]): PaymentOutcome {
  const paid = payments.find(isPaid);
  const open = payments.find(isOpen);
  const { txId, status, digest, ballotId } = present(paid ?? open ?? payments[0]);
  const ended = paid !== undefined || open === undefined;
  return create(PaymentOutcomeSchema, { txId, status, ended, digest, ballotId });
}

function stillOpen(status: string): NodeError {
  return new NodeError("NOT_ENDED", `it is ${status}`, { retryable: true });
}

export function notEnded(txId: string, last: NodeError): NodeError {
  const cause = last.message.replace("NOT_ENDED: ", "");
  const advice = "The payment can still be made, so wait again and do not pay in another way";
  const message = `the wait for ${txId} has timed out (${cause}). ${advice}`;
  return new NodeError("NOT_ENDED", message, { retryable: true });
}
