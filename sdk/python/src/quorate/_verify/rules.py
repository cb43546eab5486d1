"""Validates a rules document and its place after the previous one."""

import re

from blake3 import blake3

from quorate._verify.checks import ascending, decode, require
from quorate._verify.safe import Safe, derive_account, marker
from quorate._verify.signatures import approves, is_sound_key, tagged, verifies
from quorate.v1 import rules_pb2 as wire
from quorate.v1.statement_pb2 import Choice


def digest_of(document: bytes) -> bytes:
    return blake3(tagged("rules", document)).digest()


class Rules:
    """The rules of one epoch. `Verifier` checks that the previous epoch has decided them."""

    def __init__(self, encoded: bytes, previous: "Rules | None") -> None:
        require(len(encoded) <= 256 * 1024, "the document is too large")
        self.document = document = decode(wire.RulesDocument, encoded)
        self.epoch = document.epoch
        self.digest = digest_of(encoded)
        self.cluster_id: bytes = previous.cluster_id if previous else self.digest
        _check_settings(document)
        self.safe = _read_chain(document.chain)
        self.members = _read_members(document)
        # The Safe's owners in its own order, and the payload that has made them its owners.
        self.owners = [it.chain_address for it in self.members.values()]
        self.handover: bytes | None = None
        if previous:
            self._follow(previous)
            return
        require(self.epoch == 1 and not document.predecessor, "the first document is not a genesis")
        if self.safe:
            derived = derive_account(document, self.owners)
            require(self.safe.account == derived, "the account is not derived from the genesis")

    def payload(self, tx_id: str, value: Choice) -> bytes:
        """Returns the bytes that are sent to the chain for a decided value."""
        if self.safe:
            return self.safe.payload(tx_id, value)
        return wire.Payload(
            cluster_id=self.cluster_id,
            tx_id=tx_id,
            destination=self.document.chain.destination,
            value=value,
        ).SerializeToString()

    def _follow(self, previous: "Rules") -> None:
        old, new = previous.document, self.document
        require(new.epoch == old.epoch + 1, f"epoch {new.epoch} cannot follow epoch {old.epoch}")
        require(new.predecessor == previous.digest, "the document has another predecessor")
        require(new.cluster_name == old.cluster_name, "the cluster's name has changed")
        require(new.chain.kind == old.chain.kind, "the kind of chain has changed")
        if self.safe:
            require(new.chain.chain_id == old.chain.chain_id, "the chain has changed")
            require(new.chain.account == old.chain.account, "the account has changed")
            calls, self.owners = self.safe.handover(previous.owners, self.owners, new.threshold)
            self.handover = marker(f"rules:{self.epoch}", self.digest) + calls


def _check_settings(document: wire.RulesDocument) -> None:
    require(re.fullmatch(r"[a-z0-9-]{1,63}", document.cluster_name), "the name is not valid")
    _within("the number of members", len(document.members), 1, 200)
    _within("threshold", document.threshold, 1, len(document.members))
    _within("dissent", document.dissent, 1, wire.DISSENT_POLICY_OUTVOTE)
    _within("silence", document.silence, 1, wire.SILENCE_POLICY_BAN)
    _within("vote_timeout_ms", document.vote_timeout_ms, 100, 86_400_000)
    _within("settle_window_ms", document.settle_window_ms, 0, 60_000)
    _within("clock_skew_ms", document.clock_skew_ms, 100, 300_000)
    first = document.first_protocol
    require(first == 0 or first >= 9, "first_protocol must be absent or at least 9")


def _check_assets(chain: wire.ChainTarget) -> None:
    assets, most = chain.ledger_assets, 16 if chain.kind == wire.CHAIN_KIND_LEDGER else 0
    _within("the number of assets", len(assets), 0, most)
    require(len({it.symbol for it in assets}) == len(assets), "an asset is named twice")
    for asset in assets:
        require(re.fullmatch(r"[A-Z]{1,8}", asset.symbol), "an asset's symbol is not valid")
        require(re.fullmatch(r"0|[1-9][0-9]{0,35}", asset.balance), "a balance is not valid")
        _within("decimals", asset.decimals, 0, 18)


def _read_chain(chain: wire.ChainTarget) -> Safe | None:
    _check_assets(chain)
    if chain.kind == wire.CHAIN_KIND_ETHEREUM:
        return Safe(chain)
    if chain.kind == wire.CHAIN_KIND_LEDGER:
        _within("confirmations", chain.confirmations, 1, 1000)
    else:
        require(chain.kind == wire.CHAIN_KIND_NONE, "the kind of chain is unknown")
        _within("confirmations", chain.confirmations, 0, 0)
    require(chain.encoding == wire.PAYLOAD_ENCODING_QUORATE_V1, "the encoding is not valid")
    require(not chain.call_gas and not chain.function, "the chain has settings of Ethereum")
    _within("the length of chain_id", len(chain.chain_id.encode()), 1, 64)
    _within("the length of account", len(chain.account.encode()), 1, 128)
    _within("the length of destination", len(chain.destination.encode()), 0, 128)
    return None


def _read_members(document: wire.RulesDocument) -> dict[str, wire.MemberRecord]:
    members = [_read_member(signed, document) for signed in document.members]
    ascending(it.node_id for it in members)
    keys = [key for it in members for key in (it.vote_key, it.node_key, it.chain_address) if key]
    require(len(set(keys)) == len(keys), "a key occurs twice")
    return {it.node_id: it for it in members}


def _read_member(
    signed: wire.SignedMemberRecord, document: wire.RulesDocument
) -> wire.MemberRecord:
    member, message = decode(wire.MemberRecord, signed.record), tagged("member", signed.record)
    name = member.node_id
    require(re.fullmatch(r"[a-z0-9_-]{1,63}", name), "a member's name is not valid")
    require(member.cluster_name == document.cluster_name, f"{name} belongs to another cluster")
    for key, signature in (
        (member.vote_key, signed.vote_signature),
        (member.node_key, signed.node_signature),
    ):
        require(is_sound_key(member.scheme, key), f"a key of {name} is weak or malformed")
        require(verifies(key, message, signature), f"a key of {name} has not signed its record")
    if document.chain.kind == wire.CHAIN_KIND_ETHEREUM:
        is_owner = approves(member.chain_address, message, signed.chain_signature)
        require(is_owner, f"the chain key of {name} has not signed its record")
    else:
        require(not member.chain_address and not signed.chain_signature, f"{name} has a chain key")
    return member


def _within(name: str, value: int, least: int, most: int) -> None:
    require(least <= value <= most, f"{name} must be {least} to {most}, not {value}")
