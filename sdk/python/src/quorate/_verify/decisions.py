"""Verifies how ballots ended, including the ballots that change the rules."""

import re

from quorate._names import is_rules
from quorate._verify.checks import require, same
from quorate._verify.facts import Abort, Decision
from quorate._verify.rules import Rules, digest_of
from quorate._verify.statements import open_quorum
from quorate.v1 import statement_pb2 as wire
from quorate.v1.proof_pb2 import AbortProof, DecisionProof, RulesLink


def verify_abort(proof: AbortProof, rules: Rules) -> Abort:
    aborts = open_quorum(wire.AbortStatement, proof.aborts, rules)
    tx_id = same("transaction", (it.tx_id for it in aborts))
    return Abort(rules.epoch, tx_id, {it.node_id: it.reason for it in aborts})


def verify_decision(proof: DecisionProof, rules: Rules) -> Decision:
    votes = open_quorum(wire.VoteStatement, proof.votes, rules)
    decisions = open_quorum(wire.DecisionStatement, proof.decisions, rules)
    tx_id = same("transaction", [it.tx_id for it in votes] + [it.tx_id for it in decisions])
    value = same("value", [it.choice for it in votes] + [it.value for it in decisions])
    reservation = same(
        "reservation", (it.reservation if it.HasField("reservation") else None for it in decisions)
    )
    _check_reservation(decisions[0], proof.calls, rules)
    voters = tuple(it.node_id for it in votes)
    return Decision(
        rules.epoch, tx_id, value.data or value.number, reservation, voters, proof.calls
    )


def verify_link(link: RulesLink, previous: Rules | None) -> Rules:
    """Returns the link's rules, if they are a genesis or the previous epoch has decided them."""
    if previous is None:
        require(link == RulesLink(document=link.document), "a genesis must have no justification")
        return Rules(link.document, None)
    decision = verify_decision(link.justification, previous)
    require(is_rules(decision.tx_id), f"{decision.tx_id} is not a change of rules")
    require(decision.value == digest_of(link.document), "the trustees decided on another document")
    rules = Rules(link.document, previous)
    handover = decision.reservation.payload if decision.reservation else None
    require(handover == rules.settlement.handover, "the handover does not follow from the document")
    if decision.reservation is None:
        require(not link.observations, "a change without a handover must have no observations")
        return rules
    # A handover that failed on the chain also has a certificate, so t members must have seen it.
    observations = open_quorum(wire.ObservationStatement, link.observations, previous)
    for observation in observations:
        observation.ClearField("node_id")
    seen = same("outcome", observations)
    confirmed = (decision.tx_id, decision.reservation.nonce, wire.CHAIN_OUTCOME_CONFIRMED)
    require((seen.tx_id, seen.nonce, seen.outcome) == confirmed, "the handover was not confirmed")
    return rules


def _check_reservation(decision: wire.DecisionStatement, calls: bytes, rules: Rules) -> None:
    chain, reservation = rules.document.chain, decision.reservation
    if is_rules(decision.tx_id):
        require(not calls, "a change of rules cannot have the calls of a batch")
        name, digest = f"rules:{rules.epoch + 1}", decision.value.data
        attempt = re.fullmatch(f"{name}:(0|[1-9][0-9]*)", decision.tx_id)
        require(attempt and int(attempt[1]) < 2**64, f"a change must be named {name}:TRY")
        require(len(digest) == 32, "the value of a change of rules must be a digest")
        handover = reservation if decision.HasField("reservation") else None
        require(
            rules.settlement.allows_change(digest, handover),
            "the reservation does not fit the change of rules",
        )
        if handover is None:
            return
    else:
        payload = rules.settlement.payload_with(decision.tx_id, decision.value, calls)
        require(reservation.payload == payload, "the payload does not follow from the value")
        require(reservation.nonce >= chain.first_nonce, "the nonce is below the first nonce")
    require(reservation.account == chain.account, "the reservation is for another account")
