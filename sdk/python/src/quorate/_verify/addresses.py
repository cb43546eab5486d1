"""Writes the encodings that addresses use."""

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
