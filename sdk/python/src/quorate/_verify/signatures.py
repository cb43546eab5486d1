"""Verifies Ed25519 by ZIP-215, its hybrid with ML-DSA-87, and Ethereum's ECDSA."""

import ed25519_zebra
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.mldsa import MLDSA87PublicKey
from eth_hash.auto import keccak
from eth_keys.datatypes import Signature
from eth_keys.exceptions import BadSignature
from nacl.bindings import crypto_core_ed25519_is_valid_point

from quorate.v1.rules_pb2 import SignatureScheme

_KEY_LENGTHS = {
    SignatureScheme.SIGNATURE_SCHEME_ED25519: 32,
    SignatureScheme.SIGNATURE_SCHEME_ED25519_ML_DSA_87: 32 + 2592,
}
_SECP256K1_ORDER = 0xFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFEBAAEDCE6AF48A03BBFD25E8CD0364141


def tagged(domain: str, message: bytes) -> bytes:
    return f"quorate.{domain}.v1\0".encode() + message


def is_sound_key(scheme: SignatureScheme.ValueType, key: bytes) -> bool:
    """The Ed25519 part must be the canonical encoding of a point of prime order."""
    return len(key) == _KEY_LENGTHS.get(scheme) and crypto_core_ed25519_is_valid_point(key[:32])


def verifies(key: bytes, message: bytes, signature: bytes) -> bool:
    """The key must be sound, so its length tells whether it is a hybrid."""
    is_hybrid = len(key) > 32
    if len(signature) != (64 + 4627 if is_hybrid else 64):
        return False
    if is_hybrid:
        try:
            MLDSA87PublicKey.from_public_bytes(key[32:]).verify(signature[64:], message)
        except InvalidSignature:
            return False
    return bool(ed25519_zebra.ed_verify(signature[:64], message, key[:32]))


def ed25519_key(key: bytes, message: bytes, signature: bytes) -> bytes:
    """Returns a plain Ed25519 key if it is sound and has signed, and otherwise no bytes."""
    is_sound = is_sound_key(SignatureScheme.SIGNATURE_SCHEME_ED25519, key)
    return key if is_sound and verifies(key, message, signature) else b""


def approving_key(address: bytes, message: bytes, signature: bytes) -> bytes:
    """Returns the compressed key of the address if it has signed, and otherwise no bytes.

    Accepts only `r || s || v` with a low s, so that a signature has one form.
    """
    if len(signature) != 65 or signature[64] not in (27, 28):
        return b""
    if int.from_bytes(signature[32:64], "big") > _SECP256K1_ORDER // 2:
        return b""
    recoverable = signature[:64] + bytes([signature[64] - 27])
    try:
        key = Signature(recoverable).recover_public_key_from_msg_hash(keccak(message))
    except BadSignature:
        return b""
    return key.to_compressed_bytes() if key.to_canonical_address() == address else b""
