"""Turns gRPC statuses into `NodeError`."""

import re
from collections.abc import Iterable
from typing import cast

import grpc
from google.rpc import code_pb2, error_details_pb2, status_pb2

from quorate._errors import NodeError, Reason

# gRPC reports a broken connection with any of these codes.
_BROKEN = (code_pb2.UNAVAILABLE, code_pb2.UNKNOWN, code_pb2.INTERNAL, code_pb2.CANCELLED)

# gRPC reports the TLS alert with which a node refuses the client as corrupted data.
_REFUSED = re.compile(r"certificate|failed to connect.*TSI_DATA_CORRUPTED", re.IGNORECASE)


def from_rpc_error(error: grpc.RpcError) -> NodeError:
    trailers = cast("Iterable[tuple[str, bytes]]", error.trailing_metadata() or ())
    details = dict(iter(trailers)).get("grpc-status-details-bin", b"")
    return from_status(error.code().value[0], error.details() or "", details)


def from_status(code: int, message: str, details: bytes) -> NodeError:
    info, retry = error_details_pb2.ErrorInfo(), error_details_pb2.RetryInfo()
    for detail in status_pb2.Status.FromString(details).details:
        detail.Unpack(info)
        detail.Unpack(retry)
    if not info.reason and code in _BROKEN:
        if _REFUSED.search(message):
            return NodeError(Reason.TLS_REFUSED, f"check the TLS certificates: {message}")
        return NodeError(Reason.NODE_UNREACHABLE, message, retryable=True)
    is_unknown = code in (code_pb2.UNAVAILABLE, code_pb2.DEADLINE_EXCEEDED)
    return NodeError(
        info.reason or code_pb2.Code.Name(code),
        message,
        retryable=is_unknown or retry.HasField("retry_delay"),
        retry_after=retry.retry_delay.ToTimedelta().total_seconds(),
        metadata=info.metadata,
    )
