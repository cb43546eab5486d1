"""The development ledger, and clusters without a chain."""

import re

from quorate._verify.checks import require, within
from quorate._verify.settlement import Epoch, Settlement
from quorate.v1 import rules_pb2 as wire
from quorate.v1.statement_pb2 import Choice, Reservation


class Ledger(Settlement):
    curve = None

    def __init__(self, epoch: Epoch, previous: Ledger | None) -> None:
        chain = epoch.document.chain
        least, most = (1, 1000) if chain.kind == wire.CHAIN_KIND_LEDGER else (0, 0)
        within("confirmations", chain.confirmations, least, most)
        require(chain.encoding == wire.PAYLOAD_ENCODING_QUORATE_V1, "the encoding is not valid")
        require(not chain.call_gas and not chain.function, "the chain has settings of Ethereum")
        within("the length of chain_id", len(chain.chain_id.encode()), 1, 64)
        within("the length of account", len(chain.account.encode()), 1, 128)
        within("the length of destination", len(chain.destination.encode()), 0, 128)
        _check_assets(chain)
        self._epoch = epoch

    def check_value(self, value: Choice) -> None:
        """The ledger records any value."""

    def payload(self, tx_id: str, value: Choice) -> bytes:
        return self._epoch.payload(tx_id, self._epoch.document.chain.destination, value)

    def allows_change(self, digest: bytes, reservation: Reservation | None) -> bool:
        return reservation is None


def _check_assets(chain: wire.ChainTarget) -> None:
    assets = chain.ledger_assets
    within("the number of assets", len(assets), 0, 16)
    require(len({it.symbol for it in assets}) == len(assets), "an asset is named twice")
    for asset in assets:
        require(re.fullmatch(r"[A-Z]{1,8}", asset.symbol), "an asset's symbol is not valid")
        require(re.fullmatch(r"0|[1-9][0-9]{0,35}", asset.balance), "a balance is not valid")
        within("decimals", asset.decimals, 0, 18)
