"""Validates a rules document and its place after the previous one."""

import re

from blake3 import blake3

from quorate._verify.bitcoin import Bitcoin
from quorate._verify.checks import ascending, decode, require, within
from quorate._verify.cosmos import Cosmos
from quorate._verify.ledger import Ledger
from quorate._verify.safe import Safe
from quorate._verify.settlement import Epoch, Settlement
from quorate._verify.signatures import approving_key, ed25519_key, is_sound_key, tagged, verifies
from quorate._verify.solana import Solana
from quorate.v1 import rules_pb2 as wire

_CHAINS: dict[int, type[Settlement]] = {
    wire.CHAIN_KIND_NONE: Ledger,
    wire.CHAIN_KIND_LEDGER: Ledger,
    wire.CHAIN_KIND_ETHEREUM: Safe,
    wire.CHAIN_KIND_BITCOIN: Bitcoin,
    wire.CHAIN_KIND_COSMOS: Cosmos,
    wire.CHAIN_KIND_SOLANA: Solana,
}
_RESERVED_FIELDS = ("start", "first_block", "handover_assets", "cosmos", "adopted")


def digest_of(document: bytes) -> bytes:
    return blake3(tagged("rules", document)).digest()


class Rules:
    """The rules of one epoch. `Verifier` checks that the previous epoch has decided them."""

    def __init__(self, encoded: bytes, previous: Rules | None) -> None:
        require(len(encoded) <= 256 * 1024, "the document is too large")
        self.document = document = decode(wire.RulesDocument, encoded)
        self.epoch = document.epoch
        self.digest = digest_of(encoded)
        self.cluster_id: bytes = previous.cluster_id if previous else self.digest
        _check_settings(document)
        kind = _settlement_of(document.chain)
        self.members = _read_members(document)
        if previous:
            self._follow(previous)
        else:
            require(self.epoch == 1 and not document.predecessor, "the document is not a genesis")
        epoch = Epoch(document, self.digest, self.cluster_id, self._chain_keys(kind.curve))
        self.settlement: Settlement = kind(epoch, previous.settlement if previous else None)

    def _chain_keys(self, curve: str | None) -> dict[bytes, bytes]:
        keys = {}
        for member, signed in zip(self.members.values(), self.document.members, strict=True):
            name, address, signature = member.node_id, member.chain_address, signed.chain_signature
            if curve is None:
                require(not address and not signature, f"{name} has a chain key")
                continue
            require(address not in keys, "a chain key occurs twice")
            signer = approving_key if curve == "secp256k1" else ed25519_key
            keys[address] = signer(address, tagged("member", signed.record), signature)
            require(keys[address], f"the chain key of {name} has not signed its record")
        return keys

    def _follow(self, previous: Rules) -> None:
        old, new = previous.document, self.document
        require(new.epoch == old.epoch + 1, f"epoch {new.epoch} cannot follow epoch {old.epoch}")
        require(new.predecessor == previous.digest, "the document has another predecessor")
        require(new.cluster_name == old.cluster_name, "the cluster's name has changed")
        require(new.chain.kind == old.chain.kind, "the kind of chain has changed")


def _check_settings(document: wire.RulesDocument) -> None:
    require(re.fullmatch(r"[a-z0-9-]{1,63}", document.cluster_name), "the name is not valid")
    within("the number of members", len(document.members), 1, 200)
    within("threshold", document.threshold, 1, len(document.members))
    within("dissent", document.dissent, 1, wire.DISSENT_POLICY_OUTVOTE)
    within("silence", document.silence, 1, wire.SILENCE_POLICY_BAN)
    within("vote_timeout_ms", document.vote_timeout_ms, 100, 86_400_000)
    within("settle_window_ms", document.settle_window_ms, 0, 60_000)
    within("clock_skew_ms", document.clock_skew_ms, 100, 300_000)
    first = document.first_protocol
    require(first == 0 or first >= 9, "first_protocol must be absent or at least 9")


def _settlement_of(chain: wire.ChainTarget) -> type[Settlement]:
    require(chain.kind in _CHAINS, "the kind of chain is unknown")
    require(
        chain.kind == wire.CHAIN_KIND_LEDGER or not chain.ledger_assets,
        "only the ledger has assets",
    )
    kind = _CHAINS[chain.kind]
    for field, _ in chain.ListFields():
        is_foreign = field.name in _RESERVED_FIELDS and field.name not in kind.own_fields
        require(not is_foreign, f"this chain does not use {field.name}")
    return kind


def _read_members(document: wire.RulesDocument) -> dict[str, wire.MemberRecord]:
    members = [_read_member(signed, document) for signed in document.members]
    ascending(it.node_id for it in members)
    keys = [key for it in members for key in (it.vote_key, it.node_key)]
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
    return member
