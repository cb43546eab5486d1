import { create, fromJson, fromJsonString, toJson } from "@bufbuild/protobuf";
import type {
  DescMessage,
  DescMethod,
  DescMethodUnary,
  JsonValue,
  MessageInitShape,
  MessageShape,
} from "@bufbuild/protobuf";
import { Client, type ClientOptions } from "./client.js";
import { ConfigError, InputError, NodeError, QuorateError } from "./errors.js";
import { type BoardEvent, BoardEventSchema } from "./gen/quorate/v1/board_pb.js";
import {
  type SubmitRequest,
  VoteService,
  type WatchRequest,
} from "./gen/quorate/v1/vote_service_pb.js";
import { broken, type Submitted, type Transport } from "./transport.js";

export interface GatewayOptions extends ClientOptions {
  /**
   * The address of `quorate gateway` or `quorate ui`, without `/v1`. Add `/accounts/NAME` to choose
   * an account other than the first.
   */
  url: string;
  /** The caller's token. A browser that has signed in to the gateway needs none. */
  token?: string;
  /** Replaces the global `fetch`. In React Native, `watch` needs one that streams responses. */
  fetch?: (url: string, init: RequestInit) => Promise<Response>;
}

/** Returns a client that reaches the node over the HTTP gateway. */
export function connectGateway(options: GatewayOptions): Client {
  if (!/^https?:\/\/\S+$/.test(options.url)) {
    throw new ConfigError(`the URL "${options.url}" must begin with https:// or http://`);
  }
  return new Client(new GatewayTransport(options), options);
}

const ROUTES: Record<string, ["GET" | "POST", string]> = {
  Submit: ["POST", "ballot/votes"],
  Status: ["GET", "ballot"],
  List: ["GET", "ballots"],
  Watch: ["GET", "events"],
  GetCertificate: ["GET", "ballot/certificate"],
  GetRules: ["GET", "rules"],
  Review: ["POST", "requests/review"],
  CreateRequests: ["POST", "requests"],
  AnswerRequests: ["POST", "requests/answers"],
  ApproveUnlessDeclined: ["POST", "requests/approvals"],
  OverruleStops: ["POST", "requests/overrules"],
  CancelRequests: ["POST", "requests/cancellations"],
  ListPayments: ["GET", "payments"],
  GetPayment: ["GET", "payment"],
  GetAddressBook: ["GET", "address-book"],
};

/** The gateway has no stream for votes, so this many requests run at once instead. */
const VOTES_AT_ONCE = 64;

/** The gateway writes to a quiet stream every 15 s, so a stream this quiet is broken. */
const SILENCE_MS = 45_000;

const LENIENT = { ignoreUnknownFields: true };

interface Problem {
  status: number;
  reason: string;
  message: string;
  metadata?: Record<string, string>;
}

class GatewayTransport implements Transport {
  readonly #options: GatewayOptions;

  constructor(options: GatewayOptions) {
    this.#options = options;
  }

  async unary<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>,
    request: MessageInitShape<I>,
    signal: AbortSignal,
    headers?: Record<string, string>,
  ): Promise<MessageShape<O>> {
    const response = await this.#fetch(method, request, signal, headers);
    const text = await response.text().catch(throwBroken);
    try {
      return fromJsonString(method.output, text, LENIENT);
    } catch (cause) {
      throw new ConfigError(`${this.#options.url} does not answer as a gateway does`, { cause });
    }
  }

  async *submitMany(votes: SubmitRequest[], signal: AbortSignal): AsyncIterable<Submitted> {
    const submit = async (vote: SubmitRequest): Promise<Submitted> => {
      try {
        return [vote, await this.unary(VoteService.method.submit, vote, signal)];
      } catch (error) {
        if (error instanceof NodeError) return [vote, error];
        throw error;
      }
    };
    for (let start = 0; start < votes.length; start += VOTES_AT_ONCE) {
      const results = await Promise.all(votes.slice(start, start + VOTES_AT_ONCE).map(submit));
      yield* results;
      if (results.every(([, result]) => result instanceof NodeError && result.retryable)) return;
    }
  }

  async *watch(request: WatchRequest, signal: AbortSignal): AsyncIterable<bigint | BoardEvent> {
    const { body } = await this.#fetch(VoteService.method.watch, request, signal);
    if (!body) throw new ConfigError("watch needs a fetch that streams, such as expo/fetch");
    // The gateway writes each server-sent event on one line. The id `N.0` names the start.
    for await (const line of lines(body)) {
      const start = /^id: ?(\d+)\.0$/.exec(line)?.[1];
      if (start) yield BigInt(start);
      if (!line.startsWith("data:")) continue;
      const { event, error } = JSON.parse(line.slice(5)) as { event?: JsonValue; error?: Problem };
      if (error) throw fromProblem(error);
      if (event) yield fromJson(BoardEventSchema, event, LENIENT);
    }
  }

  close(): void {}

  async #fetch(
    method: Pick<DescMethod, "name" | "input">,
    request: MessageInitShape<DescMessage>,
    signal: AbortSignal,
    headers?: Record<string, string>,
  ): Promise<Response> {
    const { url, token, fetch = globalThis.fetch } = this.#options;
    const [verb, path] = ROUTES[method.name] ?? [];
    if (!path) throw new InputError(`this client cannot call ${method.name} over the gateway`);
    const json = toJson(method.input, create(method.input, request));
    const response = await fetch(
      `${url.replace(/\/$/, "")}/v1/${path}${verb === "GET" ? query(json) : ""}`,
      {
        method: verb,
        headers: { ...headers, ...(token && { authorization: `Bearer ${token.trim()}` }) },
        body: verb === "POST" ? JSON.stringify(json) : undefined,
        signal,
      },
    ).catch(throwBroken);
    if (response.ok) return response;
    // A proxy in front of the gateway answers with a page of its own.
    const answer = (await response.json().catch(() => null)) as { error?: Problem } | null;
    const { status } = response;
    const other = { status, reason: "NODE_UNREACHABLE", message: `${url} answered with ${status}` };
    throw fromProblem(
      answer?.error?.reason ? answer.error : other,
      Number(response.headers.get("retry-after")) || 0,
    );
  }
}

function query(json: JsonValue): string {
  const pairs = Object.entries(json as Record<string, string | string[]>).flatMap(
    ([name, values]) => [values].flat().map((value) => `${name}=${encodeURIComponent(value)}`),
  );
  return `?${pairs.join("&")}`;
}

async function* lines(body: ReadableStream<Uint8Array>): AsyncIterable<string> {
  const reader = body.getReader();
  const decoder = new TextDecoder();
  let rest = "";
  try {
    for (;;) {
      const { done, value } = await unlessSilent(reader.read()).catch(throwBroken);
      if (done) return;
      const complete = (rest + decoder.decode(value, { stream: true })).split(/\r?\n/);
      rest = complete.pop() ?? "";
      yield* complete;
    }
  } finally {
    await reader.cancel().catch(() => {}); // Cancelling a broken stream repeats its error.
  }
}

function unlessSilent<T>(read: Promise<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(broken("the stream has gone silent")), SILENCE_MS);
    void read.then(resolve, reject).finally(() => clearTimeout(timer));
  });
}

function fromProblem(
  { status, reason, message, metadata }: Problem,
  retryAfterSeconds = 0,
): NodeError {
  const retryable = [429, 502, 503, 504].includes(status) && reason !== "TOO_MANY_UNSTARTED";
  return new NodeError(reason, message, {
    retryable,
    retryAfterMs: 1000 * retryAfterSeconds,
    metadata,
  });
}

function throwBroken(error: unknown): never {
  if (error instanceof QuorateError) throw error;
  throw broken(String(error instanceof Error ? (error.cause ?? error) : error));
}
