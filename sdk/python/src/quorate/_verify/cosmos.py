"""Derives the multisig account on a Cosmos SDK chain, and checks the payments from it."""

import re
from hashlib import sha256

from quorate._verify.addresses import BECH32, bech32, five_bit_groups, is_bech32_account
from quorate._verify.checks import decode, require, within
from quorate._verify.multisig import Multisig
from quorate._verify.settlement import Epoch
from quorate.v1 import rules_pb2 as wire
from quorate.v1.statement_pb2 import Choice

_DENOM = re.compile(r"[A-Za-z][A-Za-z0-9/:._-]{2,127}")
# In Amino's encoding of a multisig key, these bytes come before t and before each member's key.
_BEFORE_THRESHOLD, _BEFORE_KEY = bytes.fromhex("22c1f7e208"), bytes.fromhex("1226eb5ae98721")


class Cosmos(Multisig):
    curve = "secp256k1"
    own_fields = ("start", "handover_assets", "cosmos")
    encoding = wire.PAYLOAD_ENCODING_COSMOS_PAYMENT
    most_members = 7

    def derive(self, epoch: Epoch) -> str:
        network, assets = self.chain.cosmos, self.chain.handover_assets
        threshold, keys = epoch.document.threshold, epoch.chain_keys.values()
        require(2 * threshold > len(keys), "the threshold must be more than half of the members")
        require(re.fullmatch(r"[A-Za-z0-9._-]{1,50}", self.chain.chain_id), "chain_id is not valid")
        require(re.fullmatch(r"[a-z0-9:@_-]{1,20}", network.prefix), "the prefix is not valid")
        require(re.fullmatch(r"[A-Za-z]{1,12}", network.symbol), "the symbol is not valid")
        within("decimals", network.decimals, 0, 18)
        within("the number of assets", len(assets), 0, 32)
        require(all(map(_DENOM.fullmatch, [network.denom, *assets])), "a denomination is not valid")
        require(not assets or network.denom in assets, "a handover must move the native asset")
        amino = _BEFORE_THRESHOLD + bytes([threshold]) + b"".join(_BEFORE_KEY + it for it in keys)
        return bech32(network.prefix, five_bit_groups(sha256(amino).digest()[:20]), BECH32)

    def check_value(self, value: Choice) -> None:
        it, network = decode(wire.CosmosPayment, value.data), self.chain.cosmos
        require(it.chain_id == self.chain.chain_id, "the payment is for another network")
        require(is_bech32_account(network.prefix, it.payee), "the payee is not valid")
        form = r"ibc/[0-9A-F]{64}" if it.denom.startswith("ibc/") else _DENOM.pattern
        is_denom = it.denom == network.denom or re.fullmatch(form, it.denom)
        require(is_denom, "the denomination is not valid")
        require(re.fullmatch(r"[1-9][0-9]{0,37}", it.amount), "the amount is not valid")
        require(re.fullmatch(r"([!-~]([ -~]{0,254}[!-~])?)?", it.memo), "the memo is not valid")
