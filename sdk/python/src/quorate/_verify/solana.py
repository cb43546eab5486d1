"""Derives the multisig account on Solana, and reads the payments from it."""

from dataclasses import dataclass
from hashlib import sha256

from blake3 import blake3

from quorate._errors import InputError
from quorate._verify.addresses import base58, is_base58_key
from quorate._verify.checks import InvalidError, decode, require, within
from quorate._verify.multisig import Multisig
from quorate._verify.settlement import Epoch
from quorate._verify.signatures import tagged
from quorate.v1 import rules_pb2 as wire
from quorate.v1.statement_pb2 import Choice

_CREATOR = bytes.fromhex("fe4499a7c23fbdd362793575040d486365f2b7d755915573c184a83e09d4528c")
_TOKEN_PROGRAM = bytes.fromhex("06ddf6e1d765a193d9cbe146ceeb79ac1cb485ed5f5b37913a8cf5857eff00a9")
_WRAPPED_SOL = "So11111111111111111111111111111111111111112"


@dataclass(frozen=True)
class SolanaTransfer:
    """What a value pays. The texts are in Base58, and `mint` is empty for SOL.

    `network` is the genesis hash, and `amount` is in lamports or in the token's smallest unit.
    """

    network: str
    payee: str
    amount: int
    mint: str


def read_solana_transfer(value: int | bytes) -> SolanaTransfer:
    """Reads a value such as `Decision.value`. Raises `InputError` unless it can be paid."""
    if isinstance(value, int):
        raise InputError("the value is a number, and not a payment on Solana")
    try:
        return _read(value)
    except InvalidError as error:
        raise InputError(f"the value is not a payment on Solana: {error}") from None


class Solana(Multisig):
    curve = "ed25519"
    own_fields = ("start", "handover_assets")
    encoding = wire.PAYLOAD_ENCODING_SOLANA_PAYMENT
    most_members = 11

    def derive(self, epoch: Epoch) -> str:
        chain, document, assets = self.chain, epoch.document, self.chain.handover_assets
        require(is_base58_key(chain.chain_id), "chain_id is not a genesis hash")
        within("the number of assets", len(assets), 0, 13)
        require(not assets or "SOL" in assets, "a handover must move SOL")
        require(all(it == "SOL" or _is_mint(it) for it in assets), "a mint is not valid")
        names = f"{chain.chain_id}\0{document.cluster_name}\0{chain.start}\0".encode()
        owners = bytes([document.threshold]) + b"".join(epoch.chain_keys.values())
        seed = blake3(tagged("solana.account", names + owners)).hexdigest()[:32]
        return base58(sha256(_CREATOR + seed.encode() + _TOKEN_PROGRAM).digest())

    def check_value(self, value: Choice) -> None:
        network = _read(value.data).network
        require(network == self.chain.chain_id, "the payment is for another network")


def _read(value: bytes) -> SolanaTransfer:
    it = decode(wire.SolanaPayment, value)
    require(is_base58_key(it.chain_id), "the network is not a genesis hash")
    require(len(it.payee) == 32 and len(it.mint) in (0, 32), "an address must have 32 bytes")
    require(it.amount > 0, "the amount is zero")
    mint = base58(it.mint)
    require(mint != _WRAPPED_SOL, "wrapped SOL cannot be paid")
    return SolanaTransfer(it.chain_id, base58(it.payee), it.amount, mint)


def _is_mint(text: str) -> bool:
    return is_base58_key(text) and text != _WRAPPED_SOL
