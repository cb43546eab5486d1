"""The forms of identifiers."""

import re

from quorate._errors import InputError

TX_ID = re.compile(r"[A-Za-z0-9._:-]{1,128}")


def is_rules(tx_id: str) -> bool:
    return tx_id.startswith("rules:")


def parse_cluster_id(text: str) -> bytes:
    if not re.fullmatch(r"[0-9a-fA-F]{64}", text.strip()):
        raise InputError(f"the cluster id {text!r} is not 64 hexadecimal digits")
    return bytes.fromhex(text)
