"""Derives the multisig account on Bitcoin, and reads the payments from it."""

import re
from dataclasses import dataclass
from hashlib import sha256

from quorate._errors import InputError
from quorate._verify.addresses import BECH32, BECH32M, base58, bech32, five_bit_groups
from quorate._verify.checks import InvalidError, decode, require, within
from quorate._verify.multisig import Multisig
from quorate._verify.settlement import Epoch
from quorate.v1 import rules_pb2 as wire
from quorate.v1.statement_pb2 import Choice

_PREFIXES = {"bitcoin": "bc", "testnet4": "tb", "signet": "tb", "regtest": "bcrt"}
_DUST, _MAX_MONEY = 546, 21_000_000 * 100_000_000
_OP_CHECKMULTISIG = b"\xae"


@dataclass(frozen=True)
class BitcoinTransfer:
    """What a value pays. `payee` is an address, which is in lower case if it is a SegWit one."""

    network: str
    payee: str
    satoshis: int


def read_bitcoin_transfer(value: int | bytes) -> BitcoinTransfer:
    """Reads a value such as `Decision.value`. Raises `InputError` unless it can be paid."""
    if isinstance(value, int):
        raise InputError("the value is a number, and not a payment of bitcoin")
    try:
        return _read(value)
    except InvalidError as error:
        raise InputError(f"the value is not a payment of bitcoin: {error}") from None


class Bitcoin(Multisig):
    curve = "secp256k1"
    own_fields = ("start", "first_block")
    encoding = wire.PAYLOAD_ENCODING_BITCOIN_PAYMENT
    most_members = 20

    def derive(self, epoch: Epoch) -> str:
        """Returns the address of wsh(sortedmulti(t, keys))."""
        keys = [bytes([len(it)]) + it for it in sorted(epoch.chain_keys.values())]
        script = [_push(epoch.document.threshold), *keys, _push(len(keys)), _OP_CHECKMULTISIG]
        return _address(b"\x00\x20" + sha256(b"".join(script)).digest(), self.chain.chain_id)

    def follow(self, old: wire.ChainTarget) -> bool:
        chain = self.chain
        within("confirmations", chain.confirmations, 1, 100)
        root = re.fullmatch(r"[0-9a-f]{64}:(0|[1-9][0-9]{0,9})", chain.start)
        require(not chain.start or (root and int(root[1]) < 2**32), "the root is not a valid coin")
        # Without a root there is nothing to hand over, and a new root replaces the handover.
        return chain.account != old.account and chain.start != "" and chain.start == old.start

    def check_value(self, value: Choice) -> None:
        network = _read(value.data).network
        require(network == self.chain.chain_id, "the payment is for another network")
        require(self.chain.start, "the account has no root coin")


def _read(value: bytes) -> BitcoinTransfer:
    it = decode(wire.BitcoinPayment, value)
    within("the amount in satoshis", it.satoshis, _DUST, _MAX_MONEY)
    return BitcoinTransfer(it.network, _address(it.script, it.network), it.satoshis)


def _push(number: int) -> bytes:
    """Only the numbers up to 16 have opcodes of their own."""
    return bytes([0x50 + number] if number <= 16 else [1, number])


def _address(script: bytes, network: str) -> str:
    require(network in _PREFIXES, "the network is unknown")
    digits, is_main = script.hex(), network == "bitcoin"
    if re.fullmatch("76a914.{40}88ac", digits):  # P2PKH
        return _base58check(0x00 if is_main else 0x6F, script[3:23])
    if re.fullmatch("a914.{40}87", digits):  # P2SH
        return _base58check(0x05 if is_main else 0xC4, script[2:22])
    is_segwit = re.fullmatch("0014.{40}|0020.{64}|5120.{64}", digits)
    require(is_segwit, "the script is not P2PKH, P2SH, P2WPKH, P2WSH or P2TR")
    version, constant = (1, BECH32M) if script[0] else (0, BECH32)
    return bech32(_PREFIXES[network], [version, *five_bit_groups(script[2:])], constant)


def _base58check(version: int, digest: bytes) -> str:
    data = bytes([version]) + digest
    return base58(data + sha256(sha256(data).digest()).digest()[:4])
