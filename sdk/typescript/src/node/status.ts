import { fromBinary } from "@bufbuild/protobuf";
import { durationMs } from "@bufbuild/protobuf/wkt";
import { Code, ConnectError } from "@connectrpc/connect";
import { NodeError } from "../errors.js";
import type { SubmitError } from "../gen/quorate/v1/vote_service_pb.js";
import { ErrorInfoSchema, RetryInfoSchema, StatusSchema } from "../gen/status_pb.js";
import { broken } from "../transport.js";

/** Connect reports a broken connection with any of these codes. */
const BROKEN = [Code.Unavailable, Code.Unknown, Code.Internal, Code.Canceled, Code.Aborted];

export function fromConnectError(error: ConnectError): NodeError {
  const { code, rawMessage } = error;
  const [info] = error.findDetails(ErrorInfoSchema);
  // A connection that ends inside a message gives a "protocol error" with yet another code.
  if (!info && (BROKEN.includes(code) || rawMessage.startsWith("protocol error"))) {
    return broken(rawMessage);
  }
  const delay = error.findDetails(RetryInfoSchema)[0]?.retryDelay;
  const reason = info?.reason ?? Code[code].replace(/\B[A-Z]/g, "_$&").toUpperCase();
  return new NodeError(reason, rawMessage, {
    retryable: delay !== undefined || code === Code.Unavailable || code === Code.DeadlineExceeded,
    retryAfterMs: delay && durationMs(delay),
    metadata: info?.metadata,
  });
}

export function fromSubmitError({ code, message, details }: SubmitError): NodeError {
  const error = new ConnectError(message, code);
  error.details = fromBinary(StatusSchema, details).details.map(({ typeUrl, value }) => ({
    type: typeUrl.replace(/.*\//, ""),
    value,
  }));
  return fromConnectError(error);
}
