"""Derives what the owners of the paying Safe sign on Ethereum."""

import copy
import re

from eth_abi.abi import encode
from eth_hash.auto import keccak
from eth_utils.address import to_checksum_address

from quorate._names import TX_ID, is_rules
from quorate._verify.batch import check_batch, check_calls, reserve, reserved
from quorate._verify.checks import decode, require, within
from quorate._verify.settlement import Epoch, Settlement
from quorate.v1 import rules_pb2 as wire
from quorate.v1.statement_pb2 import Choice, Reservation

_COURIER = bytes.fromhex("1b636a92dae1a1e6ec2017cda357222b73a12774")
_FACTORY = bytes.fromhex("4e1dcf7ad4e460cfd30791ccc4f9c8a4f820ec67")
_FALLBACK = bytes.fromhex("fd0732dc9e303f09fcef3a7388ad10a83459ec99")
_MULTI_SEND = bytes.fromhex("9641d764fc13c8b624c04430c7356c1c7c8102e2")
_CREATION_HASH = bytes.fromhex("76733d705f71b79841c0ee960a0ca880f779cde7ef446c989e6d23efc0a4adfb")
_ZERO = bytes(20)
_SENTINEL = (1).to_bytes(20, "big")  # The head of the Safe's linked list of owners.

_SETUP = "setup(address[],uint256,address,bytes,address,address,uint256,address)"
_DOMAIN_TYPE = keccak(b"EIP712Domain(uint256 chainId,address verifyingContract)")
_SAFE_TX_TYPE = keccak(
    b"SafeTx(address to,uint256 value,bytes data,uint8 operation,uint256 safeTxGas,"
    b"uint256 baseGas,uint256 gasPrice,address gasToken,address refundReceiver,uint256 nonce)"
)
_TEMPLATE = re.compile(r"[A-Za-z_$][\w$]*\((uint64|uint128|uint256|int256)\)", re.ASCII)
_MARKER_LENGTH = 149
_MARKER_GAS = 50_000
_HANDOVER_GAS_PER_BYTE = 400


class Safe(Settlement):
    """A validated chain target of the kind Ethereum."""

    curve = "secp256k1"
    own_fields = ("adopted",)

    def __init__(self, epoch: Epoch, previous: Safe | None) -> None:
        document, chain = epoch.document, epoch.document.chain
        is_number = re.fullmatch(r"[1-9][0-9]{0,19}", chain.chain_id)
        require(is_number and int(chain.chain_id) < 2**64, "the chain id is not valid")
        require(re.fullmatch(r"0x[0-9a-f]{40}", chain.account), "the account is not valid")
        require(chain.confirmations == 0, "the Safe has settings of a ledger")
        least, most = (2, 2**32 - 1) if chain.adopted else (0, 0)
        within("first_nonce", chain.first_nonce, least, most)
        require(100_000 <= chain.call_gas <= 10_000_000, "the call gas is out of range")
        if chain.encoding == wire.PAYLOAD_ENCODING_EVM_TEMPLATE:
            require(_is_address(chain.destination), "the destination is not valid")
            require(_TEMPLATE.fullmatch(chain.function), "the function is not valid")
        else:
            require(chain.encoding == wire.PAYLOAD_ENCODING_EVM_CALL, "the encoding is not valid")
            require(not chain.destination and not chain.function, "calls need no template")
        self._chain: wire.ChainTarget = chain
        self.account = bytes.fromhex(chain.account[2:])
        self._forbidden = (_ZERO, _COURIER, self.account)
        self._epoch = document.epoch
        # The owners, in the order of the Safe's own list.
        self._owners: list[bytes] = list(epoch.chain_keys)
        if previous:
            require(chain.chain_id == previous._chain.chain_id, "the chain has changed")
            require(chain.account == previous._chain.account, "the account has changed")
            # Only an adopted Safe has a first nonce, so this also keeps `adopted` unchanged.
            require(chain.first_nonce == previous._chain.first_nonce, "the adoption has changed")
            calls, self._owners = self._take_over(
                previous._owners, self._owners, document.threshold
            )
            self.handover = self._handover_marker(self._epoch, epoch.digest) + calls
        elif not chain.adopted:
            derived = derive_account(document, self._owners)
            require(self.account == derived, "the account is not derived from the genesis")

    def check_value(self, value: Choice) -> None:
        self.call(value)

    def allows_change(self, digest: bytes, reservation: Reservation | None) -> bool:
        first = self._handover_marker(self._epoch + 1, digest)
        return reservation is not None and reservation.payload.startswith(first)

    def _handover_marker(self, epoch: int, digest: bytes) -> bytes:
        """An earlier cluster may have left its markers on an adopted Safe, so the key differs."""
        since = f" from nonce {self._chain.first_nonce}" if self._chain.adopted else ""
        return marker(f"rules:{epoch}{since}", digest)

    def call(self, value: Choice) -> wire.EvmCall:
        """Returns the call or the batch that a value stands for."""
        if self._chain.function:
            require(value.HasField("number"), "the value is not a number")
            to = bytes.fromhex(self._chain.destination[2:])
            call = wire.EvmCall(to=to, data=_abi(self._chain.function, value.number))
        else:
            call = decode(wire.EvmCall, value.data)
        if call.calls_hash:
            check_batch(call)
        else:
            require(len(call.to) == 20 and not call.gas, "the value is not a call")
        require(call.to not in self._forbidden, "the payee is forbidden")
        require(len(call.amount) <= 16 and call.amount[:1] != b"\0", "the amount is not valid")
        if call.again:
            require(TX_ID.fullmatch(call.again) and not is_rules(call.again), "again is not valid")
        return call

    def payload(self, tx_id: str, value: Choice) -> bytes:
        call = self.call(value)
        packed = _pack(call.to, call.data, call.amount)
        return _payment_marker(tx_id, call, packed) + packed

    def payload_with(self, tx_id: str, value: Choice, calls: bytes) -> bytes:
        batch = self.call(value)
        if not batch.calls_hash:
            return super().payload_with(tx_id, value, calls)
        check_calls(batch, calls, self._forbidden)
        first = _payment_marker(tx_id, batch, calls)
        return first + reserve(batch.gas, _multi_send_hash(first + calls))

    def _take_over(
        self, owners: list[bytes], wanted: list[bytes], threshold: int
    ) -> tuple[bytes, list[bytes]]:
        """Returns the calls that change the owners, and the Safe's list of owners after them."""
        added = [it for it in wanted if it not in owners]
        calls = [_abi("addOwnerWithThreshold(address,uint256)", it, 1) for it in added]
        kept = [_SENTINEL, *reversed(added)]
        for owner in owners:
            if owner in wanted:
                kept.append(owner)
            else:
                calls.append(_abi("removeOwner(address,address,uint256)", kept[-1], owner, 1))
        calls.append(_abi("changeThreshold(uint256)", threshold))
        return b"".join(_pack(self.account, it) for it in calls), kept[1:]

    def approval(self, reservation: Reservation) -> bytes:
        """Returns the EIP-712 message that an owner signs for a reservation."""
        gas, calls = self._chain.call_gas, reservation.payload[_MARKER_LENGTH + 1 :]
        data = _multi_send_hash(reservation.payload)
        if batch := reserved(reservation.payload[_MARKER_LENGTH:]):
            gas, data = batch
        elif calls.startswith(self.account):
            gas += _HANDOVER_GAS_PER_BYTE * len(calls)
        gas = (gas * 64 + 62) // 63 + _MARKER_GAS  # A call gets only 63/64 of the gas (EIP-150).
        domain = _words(_DOMAIN_TYPE, int(self._chain.chain_id), self.account)
        safe_tx = _words(_SAFE_TX_TYPE, _MULTI_SEND, 0, data, 1, gas, 0, 0, 0, 0, reservation.nonce)
        return b"\x19\x01" + keccak(domain) + keccak(safe_tx)


def marker(name: str, digest: bytes) -> bytes:
    """Returns the call that stores a payment marker, with which every payload begins."""
    return _pack(_COURIER, keccak(name.encode()) + digest[:24] + bytes(8))


def derive_account(genesis: wire.RulesDocument, owners: list[bytes]) -> bytes:
    """Returns the CREATE2 address of the Safe that has these owners and no hidden ones."""
    unnamed = copy.deepcopy(genesis)
    unnamed.chain.account = ""
    setup = _abi(_SETUP, owners, genesis.threshold, _ZERO, b"", _FALLBACK, _ZERO, 0, _ZERO)
    salt = keccak(keccak(setup) + keccak(unnamed.SerializeToString()))
    return keccak(b"\xff" + _FACTORY + salt + _CREATION_HASH)[12:]


def _payment_marker(tx_id: str, call: wire.EvmCall, packed: bytes) -> bytes:
    return marker(call.again or tx_id, keccak(keccak(tx_id.encode()) + packed))


def _multi_send_hash(packed: bytes) -> bytes:
    return keccak(_abi("multiSend(bytes)", packed))


def _is_address(text: str) -> bool:
    if not re.fullmatch(r"0[xX][0-9a-fA-F]{40}", text):
        return False
    return text[2:] in (text[2:].lower(), text[2:].upper(), to_checksum_address(text.lower())[2:])


def _pack(to: bytes, data: bytes, amount: bytes = b"") -> bytes:
    """Encodes one call for the contract MultiSend."""
    return b"\0" + to + _words(amount, len(data)) + data


def _words(*values: int | bytes) -> bytes:
    return b"".join(
        it.to_bytes(32, "big") if isinstance(it, int) else it.rjust(32, b"\0") for it in values
    )


def _abi(function: str, *args: object) -> bytes:
    types = function.partition("(")[2].removesuffix(")").split(",")
    return keccak(function.encode())[:4] + encode(types, args)
