"""Verifies the proofs against a trustee."""

from quorate._verify.checks import InvalidError, decode, require, same
from quorate._verify.facts import Accusation, Misbehaviour
from quorate._verify.rules import Rules
from quorate._verify.statements import is_value, open_one, open_quorum
from quorate.v1.board_pb2 import VIOLATION_TYPE_DOUBLE_VOTING, VIOLATION_TYPE_MINORITY_VOTE
from quorate.v1.pbft_pb2 import PBFT_PHASE_COMMIT, PBFT_PHASE_PREPARE, PbftVoteStatement
from quorate.v1.proof_pb2 import AccusationProof, DoubleVote, Evidence, MinorityVote
from quorate.v1.statement_pb2 import AccusationStatement, VoteStatement


def verify_accusation(proof: AccusationProof, rules: Rules) -> Accusation:
    accusations = open_quorum(AccusationStatement, proof.accusations, rules)
    accused = same("accused", (it.accused for it in accusations))
    accusers = tuple(it.node_id for it in accusations)
    require(accused in rules.members, "the accused is not a member")
    require(accused not in accusers, f"{accused} cannot accuse itself")
    return Accusation(rules.epoch, accused, accusers)


def verify_evidence(evidence: Evidence, rules: Rules) -> Misbehaviour:
    if evidence.misbehaviour.HasField("minority_vote"):
        return _minority_vote(evidence.misbehaviour.minority_vote, rules)
    pair = evidence.misbehaviour.double_vote
    try:
        decode(PbftVoteStatement, pair.first.statement)
    except InvalidError:
        return _double_vote(pair, rules)
    return _double_pbft_vote(pair, rules)


def _double_vote(pair: DoubleVote, rules: Rules) -> Misbehaviour:
    a, b = (open_one(VoteStatement, it, rules) for it in (pair.first, pair.second))
    same("trustee or transaction", ((it.node_id, it.tx_id) for it in (a, b)))
    require(a.choice != b.choice, "the two votes are for the same choice")
    # Further apart, the trustee may simply have lost its disk.
    lifetime = rules.document.vote_timeout_ms + 2 * rules.document.clock_skew_ms
    require(abs(a.time_ms - b.time_ms) <= lifetime, "the votes are more than a lifetime apart")
    return Misbehaviour(rules.epoch, a.tx_id, a.node_id, VIOLATION_TYPE_DOUBLE_VOTING)


def _double_pbft_vote(pair: DoubleVote, rules: Rules) -> Misbehaviour:
    a, b = (open_one(PbftVoteStatement, it, rules) for it in (pair.first, pair.second))
    same("trustee or place", ((it.node_id, it.base, it.phase, it.view, it.number) for it in (a, b)))
    is_binding = a.phase in (PBFT_PHASE_PREPARE, PBFT_PHASE_COMMIT)
    require(is_binding and a.digest != b.digest, "the two PBFT votes do not conflict")
    place = f"pbft:{a.view}:{a.number}"
    return Misbehaviour(rules.epoch, place, a.node_id, VIOLATION_TYPE_DOUBLE_VOTING)


def _minority_vote(proof: MinorityVote, rules: Rules) -> Misbehaviour:
    dissent = open_one(VoteStatement, proof.dissent, rules)
    majority = open_quorum(VoteStatement, proof.majority, rules)
    tx_id = same("transaction", (it.tx_id for it in (dissent, *majority)))
    value = same("value", (it.choice for it in majority))
    require(is_value(value) and is_value(dissent.choice), "an abstention is not a value")
    require(value != dissent.choice, "the dissent is a vote for the same value")
    require(all(it.node_id != dissent.node_id for it in majority), "the dissenter is among the t")
    return Misbehaviour(rules.epoch, tx_id, dissent.node_id, VIOLATION_TYPE_MINORITY_VOTE)
