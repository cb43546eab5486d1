/** Reads what has become of a payment. */

import { bytesToHex, equalBytes } from "@noble/curves/utils.js";
import { NodeError } from "./errors.js";
import { BallotState } from "./gen/quorate/v1/board_pb.js";
import type { GetPaymentResponse, Payment } from "./gen/quorate/v1/request_service_pb.js";
import type { StatusResponse } from "./gen/quorate/v1/vote_service_pb.js";
import { present } from "./transport.js";

export type RequestName = Pick<Payment, "txId" | "digest">;

/** A payment without a ballot has the first of these. A state from a later version may still pay. */
const NOT_UNDER_WAY = [
  BallotState.UNSPECIFIED,
  BallotState.CONFIRMED,
  BallotState.FAILED,
  BallotState.ABORTED_BYZANTINE,
  BallotState.ABORTED_SPLIT,
  BallotState.ABORTED_TIMEOUT,
];

const isOpen = ({ request, ballotState }: Payment): boolean =>
  request?.closed === false || !NOT_UNDER_WAY.includes(ballotState);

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

/**
 * Returns how the payment with this digest has ended, or throws. A value that was requested again,
 * or got direct votes, has several entries with one digest.
 */
export function endedPayment(own: RequestName, { payments, outcome }: GetPaymentResponse): Payment {
  const same = payments.filter((it) => equalBytes(it.digest, own.digest));
  const [latest] = same;
  if (!latest)
    throw new NodeError("UNKNOWN_REQUEST", `${own.txId} has no request with this digest`);
  const paid = same.find((it) => it.ballotState === BallotState.CONFIRMED);
  if (paid) return paid;
  const open = same.find(isOpen);
  if (open) throw new NodeError("NOT_ENDED", `it is ${open.status}`, { retryable: true });
  if (!outcome || !equalBytes(outcome.digest, own.digest)) return latest;
  return same.find((it) => it.status === outcome.status) ?? latest;
}

export function notEnded(txId: string, last: NodeError): NodeError {
  const cause = last.message.replace("NOT_ENDED: ", "");
  const advice = "The payment can still be made, so wait again and do not pay in another way";
  const message = `the wait for ${txId} has timed out (${cause}). ${advice}`;
  return new NodeError("NOT_ENDED", message, { retryable: true });
}
