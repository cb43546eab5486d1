"""The forms of identifiers."""

import re
from collections.abc import Iterator
from itertools import count

from quorate._errors import InputError

TX_ID = re.compile(r"[A-Za-z0-9._:-]{1,128}")


def is_rules(tx_id: str) -> bool:
    return tx_id.startswith("rules:")


def is_later_try(tx_id: str) -> bool:
    return tx_id.startswith("request-try:")


def is_ballot_of(ballot_id: str, tx_id: str) -> bool:
    """Whether a ballot has this id, or is a later try of the request with this id."""
    later = re.fullmatch(r"request-try:([1-9][0-9]{0,9}):(.+)", ballot_id)
    if later and later[2] == tx_id:
        return 2 <= int(later[1]) < 2**32
    return ballot_id == tx_id


def later_tries(tx_id: str) -> Iterator[str]:
    """Yields the ids that the second and further tries of a request would have."""
    for number in count(2):
        ballot_id = f"request-try:{number}:{tx_id}"
        if is_later_try(tx_id) or len(ballot_id) > 128:
            return
        yield ballot_id


def parse_cluster_id(text: str) -> bytes:
    if not re.fullmatch(r"[0-9a-fA-F]{64}", text.strip()):
        raise InputError(f"the cluster id {text!r} is not 64 hexadecimal digits")
    return bytes.fromhex(text)
