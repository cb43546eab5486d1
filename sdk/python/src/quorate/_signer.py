"""Signs votes with a key that the node does not hold."""

import time
from typing import Protocol

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from quorate._config import StrPath, read_text
from quorate._errors import ConfigError, NodeError, Reason
from quorate._names import parse_cluster_id
from quorate.v1.statement_pb2 import Choice, SignedStatement, VoteStatement
from quorate.v1.vote_service_pb2 import Ballot, GetRulesResponse


class Signer(Protocol):
    """Signs with the trustee's vote key, for example in an HSM."""

    def sign(self, message: bytes, /) -> bytes:
        """Returns the Ed25519 signature, followed by the ML-DSA-87 signature for a hybrid key."""


class KeySigner:
    """Signs with an Ed25519 key file from `quorate keygen`."""

    def __init__(self, path: StrPath) -> None:
        pem = read_text(path)
        if pem.count("-----BEGIN") > 1:
            raise ConfigError(f"{path} is a hybrid key, which needs a Signer of your own")
        try:
            key = load_pem_private_key(pem.encode(), password=None)
        except (TypeError, ValueError) as error:
            raise ConfigError(f"{path} has no unencrypted private key in PEM format") from error
        if not isinstance(key, Ed25519PrivateKey):
            raise ConfigError(f"{path} is not an Ed25519 key")
        self._key = key

    def sign(self, message: bytes, /) -> bytes:
        return self._key.sign(message)


def sign_vote(
    signer: Signer,
    cluster_id: str,
    rules: GetRulesResponse,
    ballot: Ballot,
    tx_id: str,
    choice: Choice,
) -> SignedStatement:
    if rules.cluster_id != parse_cluster_id(cluster_id):
        raise NodeError(Reason.WRONG_CLUSTER, f"the node is in cluster {rules.cluster_id.hex()}")
    for own in ballot.trustees:
        if own.node_id == rules.node_id and own.HasField("choice") and own.choice != choice:
            raise NodeError(Reason.SECOND_CHOICE, f"{own.node_id} voted differently on {tx_id}")
    statement = VoteStatement(
        cluster_id=rules.cluster_id,
        # A ballot keeps the rules under which it was opened.
        rules_digest=ballot.rules.digest or rules.rules_digest,
        tx_id=tx_id,
        node_id=rules.node_id,
        choice=choice,
        time_ms=time.time_ns() // 1_000_000,
    ).SerializeToString()
    return SignedStatement(
        statement=statement, signature=signer.sign(b"quorate.vote.v1\0" + statement)
    )
