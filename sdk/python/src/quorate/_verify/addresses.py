"""Writes and checks the encodings that addresses use."""

import re

_BASE58 = "123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz"
_BECH32 = "qpzry9x8gf2tvdw0s3jn54khce6mua7l"
_GENERATOR = (0x3B6A57B2, 0x26508E6D, 0x1EA119FA, 0x3D4233DD, 0x2A1462B3)

# The checksum constants of BIP 173 and BIP 350.
BECH32, BECH32M = 1, 0x2BC830A3


def base58(data: bytes) -> str:
    number, text = int.from_bytes(data, "big"), ""
    while number:
        number, digit = divmod(number, 58)
        text = _BASE58[digit] + text
    return "1" * (len(data) - len(data.lstrip(b"\0"))) + text


def is_base58_key(text: str) -> bool:
    """Returns whether the text is 32 bytes in Base58."""
    if not re.fullmatch(f"[{_BASE58}]{{32,44}}", text):
        return False
    number = sum(_BASE58.index(it) * 58**at for at, it in enumerate(reversed(text)))
    return len(text) - len(text.lstrip("1")) + (number.bit_length() + 7) // 8 == 32


def is_bech32_account(prefix: str, text: str) -> bool:
    """Returns whether the text is 20 or 32 bytes in Bech32, in lower case and with this prefix."""
    data = text[len(prefix) + 1 : -6]
    # The last digit of 32 bytes has four bits of padding, which are zero only in q and s.
    if not re.fullmatch(f"[{_BECH32}]{{32}}|[{_BECH32}]{{51}}[qs]", data):
        return False
    return text == bech32(prefix, [_BECH32.index(it) for it in data], BECH32)


def five_bit_groups(data: bytes) -> list[int]:
    bits = "".join(f"{it:08b}" for it in data)
    return [int(bits[at : at + 5].ljust(5, "0"), 2) for at in range(0, len(bits), 5)]


def bech32(prefix: str, groups: list[int], constant: int) -> str:
    expanded = [ord(it) >> 5 for it in prefix] + [0] + [ord(it) & 31 for it in prefix]
    residue = 1
    for group in expanded + groups + [0] * 6:
        top, residue = residue >> 25, (residue & 0x1FFFFFF) << 5 ^ group
        for bit, term in enumerate(_GENERATOR):
            residue ^= term * (top >> bit & 1)
    checksum = [(residue ^ constant) >> shift & 31 for shift in range(25, -1, -5)]
    return prefix + "1" + "".join(_BECH32[it] for it in groups + checksum)
