"""Opens signed statements: each must be canonical, well-formed and signed by a member."""

from collections.abc import Sequence

from quorate._names import TX_ID, is_rules
from quorate._verify.checks import ascending, decode, require
from quorate._verify.rules import Rules
from quorate._verify.signatures import approving_key, tagged, verifies
from quorate.v1 import statement_pb2 as wire
from quorate.v1.pbft_pb2 import PbftVoteStatement

_Statement = (
    wire.VoteStatement
    | wire.DecisionStatement
    | wire.AbortStatement
    | wire.ObservationStatement
    | wire.AccusationStatement
    | PbftVoteStatement
)

_DOMAINS = {
    wire.VoteStatement: "vote",
    wire.DecisionStatement: "decision",
    wire.AbortStatement: "abort",
    wire.ObservationStatement: "observation",
    wire.AccusationStatement: "accusation",
    PbftVoteStatement: "pbft.vote",
}


def open_quorum[S: _Statement](
    kind: type[S], signed: Sequence[wire.SignedStatement], rules: Rules
) -> list[S]:
    """Opens the statements of exactly t different members."""
    needed = rules.document.threshold
    require(len(signed) == needed, f"found {len(signed)} {_DOMAINS[kind]}s instead of {needed}")
    opened = [open_one(kind, it, rules) for it in signed]
    ascending(it.node_id for it in opened)
    return opened


def open_one[S: _Statement](kind: type[S], signed: wire.SignedStatement, rules: Rules) -> S:
    require(len(signed.statement) <= 16 * 1024, "a statement is too large")
    body = decode(kind, signed.statement)
    _check(body, signed, rules)
    return body


def is_value(choice: wire.Choice) -> bool:
    return choice.HasField("number") or 1 <= len(choice.data) <= 1024


def _check(body: _Statement, signed: wire.SignedStatement, rules: Rules) -> None:
    domain = _DOMAINS[type(body)]
    what = f"the {domain} of {body.node_id!r}"
    require(body.cluster_id == rules.cluster_id, f"{what} is for another cluster")
    require(body.rules_digest == rules.digest, f"{what} was signed under other rules")
    require(body.node_id in rules.members, f"{what} is not from a member")
    require(_is_well_formed(body), f"{what} has an invalid field")
    member = rules.members[body.node_id]
    key = member.node_key
    if isinstance(body, wire.VoteStatement):
        key = member.vote_key
        if is_value(body.choice) and not is_rules(body.tx_id):
            rules.settlement.check_value(body.choice)
    is_signed = verifies(key, tagged(domain, signed.statement), signed.signature)
    require(is_signed, f"{what} has an invalid signature")
    if isinstance(body, wire.DecisionStatement) and (
        message := rules.settlement.approval(body.reservation)
    ):
        require(
            approving_key(member.chain_address, message, signed.approval),
            f"{what} has no valid chain approval",
        )
    else:
        require(not signed.approval, f"{what} must not have a chain approval")


def _is_well_formed(body: _Statement) -> bool:
    if isinstance(body, PbftVoteStatement):
        return len(body.base) == len(body.digest) == 32
    has_id = TX_ID.fullmatch(body.tx_id) is not None
    match body:
        case wire.VoteStatement():
            return has_id and (is_value(body.choice) or body.choice.HasField("abstention"))
        case wire.DecisionStatement():
            return has_id and is_value(body.value)
        case wire.AbortStatement():
            return has_id and 1 <= body.reason <= wire.ABORT_REASON_TIMEOUT
        case wire.ObservationStatement():
            return has_id and len(body.tx_hash) <= 64 and len(body.block_hash) <= 64
        case wire.AccusationStatement():
            is_known = 1 <= body.kind <= wire.ACCUSATION_KIND_OPERATOR
            return (has_id or not body.tx_id) and is_known and len(body.subject_digest) == 32
