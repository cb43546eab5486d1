"""Vote in a Quorate cluster, and verify its decisions offline."""

from quorate import evm
from quorate._async_client import AsyncClient
from quorate._client import Client
from quorate._config import Config
from quorate._errors import (
    ConfigError,
    InputError,
    NodeError,
    ProofError,
    ProofReason,
    QuorateError,
    Reason,
)
from quorate._messages import (
    ABSTAIN,
    Vote,
    Wait,
    builder_file_item,
    calls_item,
    replacement_item,
    request_item,
)
from quorate._outcome import Ending, Verdict
from quorate._signer import KeySigner, Signer
from quorate._verify.bitcoin import BitcoinTransfer, read_bitcoin_transfer
from quorate._verify.facts import Abort, Accusation, Decision, Fact, Misbehaviour
from quorate._verify.solana import SolanaTransfer, read_solana_transfer
from quorate._verify.verifier import Verifier
from quorate.v1.board_pb2 import BallotState, BoardEvent
from quorate.v1.prospect_pb2 import Prospect, ProspectKind, Refund
from quorate.v1.request_service_pb2 import CallOrder, Payment, PaymentOrder
from quorate.v1.vote_service_pb2 import Ballot, PaymentOutcome

__all__ = [
    "ABSTAIN",
    "Abort",
    "Accusation",
    "AsyncClient",
    "Ballot",
    "BallotState",
    "BitcoinTransfer",
    "BoardEvent",
    "CallOrder",
    "Client",
    "Config",
    "ConfigError",
    "Decision",
    "Ending",
    "Fact",
    "InputError",
    "KeySigner",
    "Misbehaviour",
    "NodeError",
    "Payment",
    "PaymentOrder",
    "PaymentOutcome",
    "ProofError",
    "ProofReason",
    "Prospect",
    "ProspectKind",
    "QuorateError",
    "Reason",
    "Refund",
    "Signer",
    "SolanaTransfer",
    "Verdict",
    "Verifier",
    "Vote",
    "Wait",
    "builder_file_item",
    "calls_item",
    "evm",
    "read_bitcoin_transfer",
    "read_solana_transfer",
    "replacement_item",
    "request_item",
]
