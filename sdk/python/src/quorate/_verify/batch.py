"""Validates a batch of calls on Ethereum, and reads and writes the end of its payload."""

from collections.abc import Container

from eth_hash.auto import keccak

from quorate._verify.checks import require, within
from quorate.v1.rules_pb2 import EvmCall

_GAS = range(100_000, 10_000_001)
_TAG = b"\x02"  # Every other payload has 0 after its marker, which begins a packed call.
_HEAD = 85  # A packed call begins with a zero byte, the address, the wei and the data's length.


def check_batch(batch: EvmCall) -> None:
    require(len(batch.calls_hash) == 32, "the hash of a batch must have 32 bytes")
    require(not (batch.to or batch.amount or batch.data), "a batch has the fields of a single call")
    require(batch.gas in _GAS, "the gas of the batch is out of range")


def check_calls(batch: EvmCall, calls: bytes, forbidden: Container[bytes]) -> None:
    """Requires the calls that the batch names, and that none of them calls a forbidden address."""
    within("the size of the calls", len(calls), 1, 48 * 1024)
    require(keccak(calls) == batch.calls_hash, "the calls do not have the hash in the value")
    start = count = 0
    while start < len(calls):
        head = calls[start : start + _HEAD]
        start, count = start + _HEAD + int.from_bytes(head[53:], "big"), count + 1
        require(start <= len(calls), f"call {count} is cut off")
        require(head[0] == 0, f"call {count} is not a plain call")
        require(head[1:21] not in forbidden, f"the payee of call {count} is forbidden")
        require(not any(head[21:37]), f"call {count} sends 2^128 wei or more")
    within("the number of calls", count, 1, 256)


def reserve(gas: int, data_hash: bytes) -> bytes:
    """Returns what follows the marker in the payload of a batch."""
    return _TAG + gas.to_bytes(8, "big") + data_hash


def reserved(rest: bytes) -> tuple[int, bytes] | None:
    """Returns the arguments of `reserve`, if what follows a marker has that form."""
    gas = int.from_bytes(rest[1:9], "big")
    return (gas, rest[9:]) if len(rest) == 41 and rest[:1] == _TAG and gas in _GAS else None
