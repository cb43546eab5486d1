import type {
  DescMessage,
  DescMethodUnary,
  MessageInitShape,
  MessageShape,
} from "@bufbuild/protobuf";
import { NodeError } from "./errors.js";
import type { BoardEvent } from "./gen/quorate/v1/board_pb.js";
import type {
  SubmitRequest,
  SubmitResponse,
  WatchRequest,
} from "./gen/quorate/v1/vote_service_pb.js";

/** Makes single attempts over gRPC or HTTP. Every failure is a {@link NodeError}. */
export interface Transport {
  /** `headers` become the metadata of a gRPC call. */
  unary<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>,
    request: MessageInitShape<I>,
    signal: AbortSignal,
    headers?: Record<string, string>,
  ): Promise<MessageShape<O>>;
  /** Yields the result of each vote, in any order. */
  submitMany(votes: SubmitRequest[], signal: AbortSignal): AsyncIterable<Submitted>;
  /** Yields the revision at which the stream starts, if the node names it, and then the events. */
  watch(request: WatchRequest, signal: AbortSignal): AsyncIterable<bigint | BoardEvent>;
  close(): void;
}

export type Submitted = [vote: SubmitRequest, result: SubmitResponse | NodeError];

/** The error for a connection that failed without an answer from the node. */
export function broken(message: string): NodeError {
  return /certificate|unknown ca/i.test(message)
    ? new NodeError("TLS_REFUSED", message)
    : new NodeError("NODE_UNREACHABLE", message, { retryable: true });
}

/** Returns a part of a response that a node always sends. */
export function present<T>(part: T | undefined): T {
  if (part === undefined) throw new NodeError("INTERNAL", "the node's answer is incomplete");
  return part;
}
