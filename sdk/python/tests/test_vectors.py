"""The conformance vectors, and the random ones that `tools/sdk` names in QUORATE_VECTORS."""

import base64
import json
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from eth_hash.auto import keccak

import quorate
from quorate import evm
from quorate.v1.rules_pb2 import EvmCall

FIXED = Path(__file__).parents[3] / "proto/vectors"
DIRECTORIES = [str(it) for it in (FIXED, os.environ.get("QUORATE_VECTORS")) if it]


def verdict(case: dict[str, Any]) -> str:
    verifier = quorate.Verifier(case["cluster_id"], min_epoch=case["min_epoch"])
    try:
        fact = verifier.verify(base64.b64decode(case["proof"]))
    except quorate.ProofError as error:
        return error.reason.value
    match fact:
        case quorate.Decision(epoch, tx_id, value, reservation, voters):
            shown = value if isinstance(value, int) else f"0x{value.hex()}"
            nonce = reservation.nonce if reservation else 0
            return f"decided {epoch} {tx_id} {shown} {nonce} {','.join(voters)}"
        case quorate.Abort(epoch, tx_id, reasons):
            return f"aborted {epoch} {tx_id} {','.join(reasons)}"
        case quorate.Misbehaviour(epoch, tx_id, node_id, violation):
            return f"lied {epoch} {tx_id} {node_id} {violation}"
        case quorate.Accusation(epoch, node_id, accusers):
            return f"accused {epoch} {node_id} {','.join(accusers)}"


def built(case: dict[str, Any]) -> str:
    try:
        data = evm.encode_function(case["function"], *case["args"]) if case["function"] else b""
        return evm.call(
            case["to"], data, wei=evm.parse_amount(case["amount"]), again=case["again"]
        ).hex()
    except quorate.InputError:
        return "REFUSED"


def on_bitcoin(value: bytes) -> str:
    it = quorate.read_bitcoin_transfer(value)
    return f"{it.network} {it.payee} {it.satoshis}"


def on_solana(value: bytes) -> str:
    it = quorate.read_solana_transfer(value)
    return f"{it.network} {it.payee} {it.amount} {it.mint or 'SOL'}"


def untag(value: dict[str, str]) -> object:
    if "int" in value:
        return int(value["int"])
    return bytes.fromhex(value["bytes"]) if "bytes" in value else value


def read(directory: str | Path, name: str) -> list[dict[str, Any]]:
    cases: list[dict[str, Any]] = json.loads(Path(directory, name).read_bytes(), object_hook=untag)
    assert cases
    return cases


@pytest.mark.parametrize("directory", DIRECTORIES)
def test_proofs(directory: str) -> None:
    for case in read(directory, "proofs.json"):
        assert verdict(case) == case["expected"], case["case"]


@pytest.mark.parametrize("directory", DIRECTORIES)
def test_calls(directory: str) -> None:
    for case in read(directory, "calls.json"):
        assert built(case) == case["expected"], case["case"]


@pytest.mark.parametrize("directory", DIRECTORIES)
@pytest.mark.parametrize(("chain", "describe"), [("bitcoin", on_bitcoin), ("solana", on_solana)])
def test_values(directory: str, chain: str, describe: Callable[[bytes], str]) -> None:
    for case in read(directory, f"{chain}_values.json"):
        try:
            found = describe(bytes.fromhex(case["value"]))
        except quorate.InputError:
            found = "REFUSED"
        assert found == case["expected"], case["case"]


@pytest.mark.parametrize(
    ("name", "tx_id"), [("a certificate", "inv-2"), ("an abort proof", "inv-1")]
)
def test_another_valid_proof_is_not_the_certificate(name: str, tx_id: str) -> None:
    [case] = [it for it in read(FIXED, "proofs.json") if it["case"] == name]
    with pytest.raises(quorate.ProofError, match="not a certificate"):
        quorate.Verifier(case["cluster_id"]).verify_certificate(
            base64.b64decode(case["proof"]), tx_id
        )


def test_a_decision_has_the_calls_of_its_batch() -> None:
    [case] = [it for it in read(FIXED, "proofs.json") if it["case"] == "a batch of two calls"]
    proof = base64.b64decode(case["proof"])
    decision = quorate.Verifier(case["cluster_id"]).verify_certificate(proof, "inv-1")
    batch = EvmCall(calls_hash=keccak(decision.calls), gas=250_000)
    assert decision.value == batch.SerializeToString()


def test_payments() -> None:
    payee, token = "11" * 20, "22" * 20
    assert evm.payment(f"0x{payee}", 256).hex() == f"0a14{payee}12020100"
    transfer = f"0a14{token}1a44a9059cbb{payee:0>64}{7:064}"
    assert evm.token_payment(f"0x{token}", f"0x{payee}", 7).hex() == transfer
