"""Checks what all chains with attempts share: Bitcoin, Cosmos and Solana."""

import re
from abc import abstractmethod
from itertools import pairwise
from typing import ClassVar

from quorate._verify.checks import require, within
from quorate._verify.settlement import Epoch, Settlement
from quorate.v1.rules_pb2 import ChainTarget
from quorate.v1.statement_pb2 import Choice, Reservation


class Multisig(Settlement):
    """Settles from an account that follows from the members of each epoch."""

    encoding: ClassVar[int]
    most_members: ClassVar[int]

    def __init__(self, epoch: Epoch, previous: Multisig | None) -> None:
        self._epoch = epoch
        self.chain: ChainTarget = epoch.document.chain
        chain, old = self.chain, (previous or self).chain
        within("the number of members", len(epoch.chain_keys), 1, self.most_members)
        require(chain.encoding == self.encoding, "the encoding is not valid")
        foreign = (chain.first_nonce, chain.call_gas, chain.destination, chain.function)
        require(not any(foreign), "the chain has settings that it does not use")
        require(chain.account == self.derive(epoch), "the account is not derived from the members")
        is_same = chain.chain_id == old.chain_id and chain.cosmos == old.cosmos
        require(is_same, "the network has changed")
        if self.follow(old):
            destination = " ".join([chain.account, *chain.handover_assets])
            self.handover = epoch.payload("", destination, Choice(data=epoch.digest))

    @abstractmethod
    def derive(self, epoch: Epoch) -> str:
        """Validates the settings that only this chain has, and returns the account's address."""

    def follow(self, old: ChainTarget) -> bool:
        """Validates the starting point, and returns whether the epoch begins with a handover.

        A genesis follows itself. Only Bitcoin, which has a root coin, overrides this method.
        """
        chain = self.chain
        within("confirmations", chain.confirmations, 1, 1)
        start = re.fullmatch(r"(0|[1-9][0-9]{0,19})/(0|[1-9][0-9]{0,19})", chain.start)
        require(start and max(map(int, start.groups())) < 2**64, "start must be EPOCH/NUMBER")
        assets = chain.handover_assets
        require(all(a < b for a, b in pairwise(assets)), "the assets of a handover must ascend")
        if chain.account == old.account:
            require(not assets, "a handover needs another account")
        else:
            require(chain.start != old.start, "start must change with the account")
        return bool(assets)

    def payload(self, tx_id: str, value: Choice) -> bytes:
        return self._epoch.payload(tx_id, "", value)

    def allows_change(self, digest: bytes, reservation: Reservation | None) -> bool:
        return reservation is None or reservation.payload.endswith(digest)
