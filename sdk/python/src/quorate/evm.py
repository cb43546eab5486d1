"""Builds the values for payments and calls on Ethereum, byte for byte as the command line does.

Every address needs its EIP-55 checksum. A mistake raises `InputError`.
"""

import re
from collections.abc import Sequence

from eth_abi.abi import encode
from eth_abi.exceptions import EncodingError, ParseError
from eth_abi.grammar import ABIType, BasicType, TupleType, parse
from eth_hash.auto import keccak
from eth_utils.address import to_checksum_address

from quorate._errors import InputError
from quorate._names import TX_ID, is_rules
from quorate.v1.rules_pb2 import EvmCall

__all__ = ["call", "encode_function", "parse_amount", "payment", "token_payment"]

_DECIMALS = {"ether": 18, "eth": 18, "gwei": 9, "wei": 0}


def payment(to: str, wei: int, *, again: str = "") -> bytes:
    """Returns the value that pays ether. `call` explains `again`."""
    return call(to, b"", wei=wei, again=again)


def token_payment(token: str, to: str, units: int, *, again: str = "") -> bytes:
    """Returns the value that transfers an ERC-20 token, counted in its smallest unit."""
    return call(token, encode_function("transfer(address,uint256)", to, units), again=again)


def call(to: str, data: bytes, *, wei: int = 0, again: str = "") -> bytes:
    """Returns the value that calls a contract.

    To repeat a failed payment safely, give the `tx_id` of the first attempt as `again`. The chain
    then executes at most one of the two.
    """
    if not any(payee := _address(to)):
        raise InputError("the zero address cannot be paid or called")
    if not isinstance(wei, int) or not 0 <= wei < 2**128:
        raise InputError(f"the amount must be a whole number from 0 to 2^128 - 1 wei, not {wei!r}")
    if again and (not TX_ID.fullmatch(again) or is_rules(again)):
        raise InputError(f"{again!r} is not the tx_id of a payment")
    amount = wei.to_bytes(16, "big").lstrip(b"\0")
    value = EvmCall(to=payee, amount=amount, data=data, again=again).SerializeToString()
    if len(value) > 1024:
        raise InputError(f"the call has {len(value)} bytes, but a value can have only 1,024")
    return value


def parse_amount(text: str) -> int:
    """Converts an amount such as `0.1ether` or `25 gwei` to wei. It never rounds."""
    found = re.fullmatch(r"([0-9]+)(?:\.([0-9]+))?\s*(ether|eth|gwei|wei)", text.strip().lower())
    if not found:
        raise InputError(f"the amount {text!r} is not a number with a unit, such as 0.1ether")
    fraction, decimals = (found[2] or "").rstrip("0"), _DECIMALS[found[3]]
    if len(fraction) > decimals:
        raise InputError(f"the amount {text!r} contains a fraction of a wei")
    return int(found[1] + fraction.ljust(decimals, "0"))


def encode_function(signature: str, *args: object) -> bytes:
    """ABI-encodes call data. The signature must be canonical, as `transfer(address,uint256)` is."""
    found = re.fullmatch(r"[A-Za-z_$][\w$]*(\(\S*\))", signature, re.ASCII)
    if not found:
        raise InputError(f"write {signature!r} with types only, as in transfer(address,uint256)")
    try:
        types = () if found[1] == "()" else parse(found[1]).components
        if len(types) != len(args):
            raise ValueError(f"it takes {len(types)} arguments, not {len(args)}")
        for kind, arg in zip(types, args, strict=True):
            kind.validate()
            _check(kind, arg)
        return keccak(signature.encode())[:4] + encode([it.to_type_str() for it in types], args)
    except (EncodingError, ParseError, ValueError) as error:
        raise InputError(f"cannot encode {signature}: {error}") from error


def _check(kind: ABIType, arg: object) -> None:
    """Refuses what eth-abi accepts but the command line does not."""
    match kind, arg:
        case ABIType(is_array=True), Sequence() as items:
            for item in items:
                _check(kind.item_type, item)
        case TupleType(components=components), Sequence() as items:
            for component, item in zip(components, items, strict=False):
                _check(component, item)
        case BasicType(base="address"), _:
            _address(str(arg))
        case BasicType(base="bytes", sub=int(size)), Sequence() as data if len(data) != size:
            raise InputError(f"bytes{size} needs {size} bytes, not {len(data)}")


def _address(text: str) -> bytes:
    if not re.fullmatch(r"0x[0-9a-fA-F]{40}", text) or to_checksum_address(text) != text:
        raise InputError(f"{text!r} is not an address with a valid checksum: copy it again")
    return bytes.fromhex(text[2:])
