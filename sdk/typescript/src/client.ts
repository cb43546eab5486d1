import { create, toBinary } from "@bufbuild/protobuf";
import type {
  DescMessage,
  DescMethodUnary,
  MessageInitShape,
  MessageShape,
} from "@bufbuild/protobuf";
import { bytesToHex, equalBytes } from "@noble/curves/utils.js";
import { InputError, NodeError, QuorateError } from "./errors.js";
import type { BoardEvent } from "./gen/quorate/v1/board_pb.js";
import { ProofSchema } from "./gen/quorate/v1/proof_pb.js";
import { RequestAct } from "./gen/quorate/v1/request_pb.js";
import { PaymentScope, RequestService } from "./gen/quorate/v1/request_service_pb.js";
import type {
  AnswerResult,
  GetPaymentResponse,
  Payment,
  ReviewResponse,
} from "./gen/quorate/v1/request_service_pb.js";
import type { SignedStatement } from "./gen/quorate/v1/statement_pb.js";
import { VoteService, WatchRequestSchema } from "./gen/quorate/v1/vote_service_pb.js";
import type {
  Ballot,
  GetCertificateResponse,
  GetRulesResponse,
  PaymentOutcome,
  SubmitRequest,
} from "./gen/quorate/v1/vote_service_pb.js";
import { encodeChoice, encodeItem, encodeVote } from "./messages.js";
import type { Choice, Replacement, RequestItem, Vote, Wait } from "./messages.js";
import { isLaterTry, laterTries, parseClusterId } from "./names.js";
import { Operation } from "./operation.js";
import {
  decidingBallot,
  endedPayment,
  type Ending,
  ending,
  isLastTry,
  isUnknown,
  notEnded,
  type RequestName,
  undecided,
} from "./outcome.js";
import { type Signer, signVote } from "./signer.js";
import { broken, present, type Transport } from "./transport.js";

export interface ClientOptions {
  /** How long a call may take, with all of its retries. The default is 30 seconds. */
  timeoutMs?: number;
}

export interface CallOptions extends ClientOptions {
  signal?: AbortSignal;
}

/** Without `txId` and `fromRevision`, a watch starts when the iteration begins. */
export interface WatchOptions {
  /** Selects the events of one transaction, by default from its first event on. */
  txId?: string;
  fromRevision?: bigint;
  /** Ends the watch after the events that exist now. */
  pastOnly?: boolean;
  signal?: AbortSignal;
}

/** A node works on 1,024 votes of a stream at once. */
const BATCH = 1_000;

const votes = VoteService.method;
const requests = RequestService.method;

/**
 * A client of one trustee's node, from `connect` or `connectGateway`. Every method repeats its call
 * after a temporary failure, and throws a {@link NodeError} on a refusal or after the timeout.
 */
export class Client {
  readonly #transport: Transport;
  readonly #timeoutMs: number;
  readonly #running = new Set<Operation>();
  #closed?: QuorateError;

  constructor(transport: Transport, { timeoutMs = 30_000 }: ClientOptions = {}) {
    this.#transport = transport;
    this.#timeoutMs = timeoutMs;
  }

  /** Closes the connection, and ends the calls that are in progress. */
  close(): void {
    this.#closed = new QuorateError("the client is closed");
    for (const operation of this.#running) operation.end(this.#closed);
    this.#transport.close();
  }

  /** Casts a vote. Check the ballot's state, because an aborted ballot is not an error. */
  async vote(txId: string, vote: Vote, options?: CallOptions & { wait?: Wait }): Promise<Ballot> {
    const { ballot } = await this.call(
      votes.submit,
      encodeVote(txId, vote, options?.wait),
      options,
    );
    return present(ballot);
  }

  /** Streams votes, and returns their results in order. The timeout applies to each 1,000. */
  async voteMany(
    many: Iterable<readonly [txId: string, vote: Vote]>,
    options?: CallOptions,
  ): Promise<(Ballot | NodeError)[]> {
    const all = Array.from(many, ([txId, vote]) => encodeVote(txId, vote));
    const results = new Map<SubmitRequest, Ballot | NodeError>();
    let failure = broken("the stream ended early");
    const send = async (batch: SubmitRequest[], signal: AbortSignal) => {
      const pending = batch.filter((vote) => !results.has(vote));
      for await (const [vote, result] of this.#transport.submitMany(pending, signal)) {
        if (!(result instanceof NodeError)) results.set(vote, present(result.ballot));
        else if (result.retryable) failure = result;
        else results.set(vote, result);
      }
      if (pending.some((vote) => !results.has(vote))) throw failure;
    };
    try {
      for (let start = 0; start < all.length; start += BATCH) {
        await this.#retry((signal) => send(all.slice(start, start + BATCH), signal), options);
      }
    } catch (error) {
      if (!(error instanceof NodeError)) throw error;
      failure = error;
    }
    return all.map((vote) => results.get(vote) ?? failure);
  }

  /**
   * Signs a vote locally. Pass the result to `vote` or `voteMany` without delay.
   *
   * Never sign two choices for one transaction, because the two signatures get the trustee banned.
   * This method can refuse a second choice only if the ballot already shows the first.
   */
  async signVote(
    txId: string,
    choice: Choice,
    options: CallOptions & { signer: Signer; clusterId: string },
  ): Promise<SignedStatement> {
    const encoded = encodeChoice(choice);
    const pinned = parseClusterId(options.clusterId);
    const rules = await this.rules(options);
    if (!equalBytes(rules.clusterId, pinned)) {
      throw new NodeError("WRONG_CLUSTER", `the node is in cluster ${bytesToHex(rules.clusterId)}`);
    }
    const ballot = await this.status(txId, options).catch((error: unknown) => {
      if (isUnknown(error)) return undefined;
      throw error;
    });
    return signVote(options.signer, rules, ballot, txId, encoded);
  }

  /** Returns one ballot, which for a request is only its first try. See {@link outcome}. */
  async status(txId: string, options?: CallOptions): Promise<Ballot> {
    return present((await this.call(votes.status, { txId }, options)).ballot);
  }

  /** Returns the rules in force, as the node reports them. */
  rules(options?: CallOptions): Promise<GetRulesResponse> {
    return this.call(votes.getRules, {}, options);
  }

  /**
   * Waits for the certificate or abort proof of the deciding try, which a `Verifier` checks. It
   * waits while a request is open, and throws `UNKNOWN_TRANSACTION` if the request has ended without
   * a ballot. The id of a later try gives the proof of that try.
   */
  proof(txId: string, options?: CallOptions): Promise<Uint8Array> {
    if (isLaterTry(txId)) return this.ballotProof(txId, options);
    const transport = this.#transport;
    return this.#retry(async (signal) => {
      const status = await transport
        .unary(votes.status, { txId }, signal)
        .catch((error: unknown) => {
          throw isUnknown(error) && error.metadata.ended === "false" ? undecided(txId) : error;
        });
      const ballotId = decidingBallot(status);
      const response = await transport.unary(votes.getCertificate, { txId: ballotId }, signal);
      if (response.proof?.kind.case === "abort" && !status.outcome) {
        const found = await transport.unary(requests.getPayment, { txId }, signal);
        if (!isLastTry(ballotId, found)) throw undecided(txId);
      }
      return proofOf(response);
    }, options);
  }

  /** Waits for the proof of exactly one ballot. A request's own id names its first try. */
  ballotProof(ballotId: string, options?: CallOptions): Promise<Uint8Array> {
    const fetch = async (signal: AbortSignal) =>
      proofOf(await this.#transport.unary(votes.getCertificate, { txId: ballotId }, signal));
    return this.#retry(fetch, options);
  }

  /** Returns one proof for each lie that was found in a ballot or in its later tries. */
  async evidence(txId: string, options?: CallOptions): Promise<Uint8Array[]> {
    const { evidence } = await this.call(votes.getCertificate, { txId }, options);
    try {
      for (const ballotId of laterTries(txId)) {
        const later = await this.call(votes.getCertificate, { txId: ballotId }, options);
        evidence.push(...later.evidence);
      }
    } catch (error) {
      if (!isUnknown(error)) throw error;
    }
    return evidence.map((value) =>
      toBinary(ProofSchema, create(ProofSchema, { kind: { case: "evidence", value } })),
    );
  }

  /** Yields each event of the replicated log once, and reconnects without a time limit. */
  async *watch({ signal, ...selection }: WatchOptions = {}): AsyncGenerator<BoardEvent, void> {
    const request = create(WatchRequestSchema, selection);
    const operation = this.#begin(Infinity, signal);
    // A stream can break between two events of one revision. The next stream therefore starts at
    // that same revision, and the events that were already delivered are skipped.
    let delivered = 0;
    try {
      for (;;) {
        operation.throwIfEnded();
        let received = 0;
        try {
          for await (const item of this.#transport.watch({ ...request }, operation.signal)) {
            const revision = typeof item === "bigint" ? item : item.revision;
            if (revision !== request.fromRevision) delivered = received = 0;
            request.fromRevision = revision;
            if (typeof item === "bigint" || ++received <= delivered) continue;
            delivered = received;
            operation.madeProgress();
            yield item;
          }
          if (request.pastOnly) return;
          throw broken("the stream ended early");
        } catch (error) {
          await operation.pauseAfter(error);
        }
      }
    } finally {
      operation.end();
    }
  }

  /** Says what the items would do, with their digests and warnings. Nothing is signed. */
  async review(
    items: (RequestItem | Replacement)[],
    options?: CallOptions,
  ): Promise<ReviewResponse> {
    return this.call(requests.review, { items: items.map(encodeItem) }, options);
  }

  /** Asks the trustees to approve up to 1,000 items, by default within 7 days. */
  async request(
    items: (RequestItem | Replacement)[],
    { lifetimeMs = 0, ...options }: CallOptions & { lifetimeMs?: number } = {},
  ): Promise<Payment[]> {
    if (!Number.isSafeInteger(lifetimeMs) || lifetimeMs < 0) {
      throw new InputError(`the lifetime must be a positive whole number, not ${lifetimeMs}`);
    }
    const request = { items: items.map(encodeItem), lifetimeMs: BigInt(lifetimeMs) };
    return (await this.call(requests.createRequests, request, options)).payments;
  }

  /** Returns everything that waits for this trustee. */
  async inbox(options?: CallOptions): Promise<Payment[]> {
    const request = { scope: PaymentScope.INBOX, pageSize: 1000, pageToken: "" };
    const payments: Payment[] = [];
    do {
      const page = await this.call(requests.listPayments, request, options);
      payments.push(...page.payments);
      request.pageToken = page.nextPageToken;
    } while (request.pageToken);
    return payments;
  }

  /** Returns the requests and the ballots of a transaction id. */
  payment(txId: string, options?: CallOptions): Promise<GetPaymentResponse> {
    return this.call(requests.getPayment, { txId }, options);
  }

  /** Says what has become of an id, and in its prospect what will. See `verdictOf`. */
  async outcome(txId: string, options?: CallOptions): Promise<PaymentOutcome> {
    const { outcome } = await this.payment(txId, options);
    if (outcome) return outcome;
    throw new NodeError("UNIMPLEMENTED", "this node reports no outcome: upgrade it to 0.3.0");
  }

  /**
   * Waits until nothing is open under the payment's id, and returns both ends. Book only what the
   * `verdict` says, because anybody can request a cancelled or expired id again. A timeout throws
   * `NOT_ENDED`, and the payment can then still be made.
   */
  async waitForOutcome(payment: RequestName, options?: CallOptions): Promise<Ending> {
    const { txId } = payment;
    const look = async (signal: AbortSignal) =>
      ending(payment, await this.#transport.unary(requests.getPayment, { txId }, signal));
    try {
      return await this.#retry(look, options);
    } catch (error) {
      throw error instanceof NodeError && error.retryable ? notEnded(txId, error) : error;
    }
  }

  /**
   * Waits as {@link waitForOutcome} does, and returns only the caller's payment. Its status is
   * `CONFIRMED` if it is paid, and `SUPERSEDED` if the id is paid with another value. No other
   * status says that the id stays unpaid.
   */
  async waitForEnd(payment: RequestName, options?: CallOptions): Promise<Payment> {
    return endedPayment(await this.waitForOutcome(payment, options));
  }

  /** Ends the caller's own request before its nonce. `outcome` has the id's prospect. */
  async cancel({ txId, digest }: RequestName, options?: CallOptions): Promise<AnswerResult> {
    const request = { requests: [{ txId, digest }] };
    return onlyResult(await this.call(requests.cancelRequests, request, options));
  }

  /** Approves exactly this value. `held` says what the trustee's policy still waits for. */
  approve(payment: RequestName, options?: CallOptions): Promise<AnswerResult> {
    return this.#answer(RequestAct.APPROVE, payment, "", options);
  }

  /**
   * Approves in spite of `payment.stops`, which a person must have seen. Any other stop of a
   * colleague stays in force, and the call fails with `DECLINED`.
   */
  async overrule(
    payment: RequestName & Pick<Payment, "stops">,
    options?: CallOptions,
  ): Promise<AnswerResult> {
    const request = { txId: payment.txId, digest: payment.digest };
    const overrules = [{ request, stopIds: payment.stops.map((stop) => stop.id) }];
    return onlyResult(await this.call(requests.overruleStops, { overrules }, options));
  }

  /**
   * Declines a request. The other trustees see the reason. They may still pay it, so read the
   * prospect in the result's `outcome`.
   */
  decline(payment: RequestName, reason: string, options?: CallOptions): Promise<AnswerResult> {
    return this.#answer(RequestAct.DECLINE, payment, reason, options);
  }

  /** Takes back this trustee's approval, or the caller's own decline. */
  withdraw(payment: RequestName, options?: CallOptions): Promise<AnswerResult> {
    return this.#answer(RequestAct.WITHDRAW, payment, "", options);
  }

  /** Calls any unary method of `@quorate/sdk/v1/*`, with the same retries. */
  call<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>,
    request: MessageInitShape<I>,
    options?: CallOptions,
  ): Promise<MessageShape<O>> {
    let began: number | undefined;
    return this.#retry((signal) => {
      // A repeated approval must not end a stop that was made since its first attempt.
      const headers =
        began === undefined
          ? undefined
          : { "quorate-queued-ms": String(Math.floor(performance.now() - began)) };
      began ??= performance.now();
      return this.#transport.unary(method, request, signal, headers);
    }, options);
  }

  async #answer(
    act: RequestAct,
    { txId, digest }: RequestName,
    reason: string,
    options?: CallOptions,
  ): Promise<AnswerResult> {
    const request = { act, requests: [{ txId, digest }], reason };
    return onlyResult(await this.call(requests.answerRequests, request, options));
  }

  async #retry<T>(attempt: (signal: AbortSignal) => Promise<T>, options?: CallOptions): Promise<T> {
    const operation = this.#begin(options?.timeoutMs ?? this.#timeoutMs, options?.signal);
    try {
      for (;;) {
        operation.throwIfEnded();
        try {
          return await attempt(operation.signal);
        } catch (error) {
          await operation.pauseAfter(error);
        }
      }
    } finally {
      operation.end();
    }
  }

  #begin(timeoutMs: number, signal?: AbortSignal): Operation {
    if (this.#closed) throw this.#closed;
    const operation = new Operation(timeoutMs, signal);
    operation.throwIfEnded();
    this.#running.add(operation);
    operation.signal.addEventListener("abort", () => this.#running.delete(operation));
    return operation;
  }
}

function proofOf({ proof }: GetCertificateResponse): Uint8Array {
  if (proof) return toBinary(ProofSchema, proof);
  throw new NodeError("NO_PROOF", "the ballot has no proof yet", { retryable: true });
}

function onlyResult(response: { results: AnswerResult[] }): AnswerResult {
  const result = present(response.results[0]);
  const { error, outcome } = result;
  if (error) throw new NodeError(error.reason, error.message, { outcome });
  return result;
}
