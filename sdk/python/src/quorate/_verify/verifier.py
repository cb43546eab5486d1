"""Follows a proof from the cluster id through every change of rules to its statements."""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import lru_cache

from quorate._errors import ProofError, ProofReason
from quorate._names import is_ballot_of, parse_cluster_id
from quorate._verify.checks import InvalidError, decode
from quorate._verify.decisions import verify_abort, verify_decision, verify_link
from quorate._verify.evidence import verify_accusation, verify_evidence
from quorate._verify.facts import Decision, Fact
from quorate._verify.rules import Rules, digest_of
from quorate.v1.proof_pb2 import Proof, RulesChain, RulesLink


class Verifier:
    """Verifies the proofs of one cluster, without a connection to any node.

    Take `cluster_id` from your own configuration, and never from the sender of the proof. Raise
    `min_epoch` after keys were replaced, because t old keys can still sign under the old rules.
    """

    def __init__(self, cluster_id: str, *, min_epoch: int = 1) -> None:
        self._cluster_id = parse_cluster_id(cluster_id)
        self._min_epoch = min_epoch

    def verify_certificate(self, proof: bytes, tx_id: str) -> Decision:
        """Returns the decision on this transaction. Any other proof raises `ProofError`.

        A later try of a request counts too, and the decision then has that try's id.
        """
        fact = self.verify(proof)
        if not isinstance(fact, Decision) or not is_ballot_of(fact.tx_id, tx_id):
            raise ProofError(ProofReason.NOT_PROVEN, f"the proof is not a certificate for {tx_id}")
        return fact

    def verify(self, proof: bytes) -> Fact:
        """Returns what a proof of any kind proves, or raises `ProofError`."""
        with _failing_as(ProofReason.MALFORMED):
            it = decode(Proof, proof)
        with _failing_as(ProofReason.NOT_PROVEN):
            match it.WhichOneof("kind"):
                case "certificate":
                    return verify_decision(it.certificate.proof, self._rules(it.certificate.rules))
                case "abort":
                    return verify_abort(it.abort, self._rules(it.abort.rules))
                case "evidence":
                    return verify_evidence(it.evidence, self._rules(it.evidence.rules))
                case "accusation":
                    return verify_accusation(it.accusation, self._rules(it.accusation.rules))
        raise ProofError(ProofReason.MALFORMED, "the proof is empty")

    def _rules(self, chain: RulesChain) -> Rules:
        rules = None
        for epoch, link in enumerate(chain.links, 1):
            if epoch == 1 and (found := digest_of(link.document)) != self._cluster_id:
                raise ProofError(ProofReason.WRONG_CLUSTER, f"the proof is from {found.hex()}")
            with _failing_as(ProofReason.BAD_RULES, f"epoch {epoch}: "):
                rules = _verified_link(link.SerializeToString(), rules)
        if rules is None:
            raise ProofError(ProofReason.NOT_PROVEN, "the proof contains no rules")
        if rules.epoch < self._min_epoch:
            problem = f"the proof is from epoch {rules.epoch}, but min_epoch is {self._min_epoch}"
            raise ProofError(ProofReason.OLD_EPOCH, problem)
        return rules


@lru_cache(maxsize=128)
def _verified_link(link: bytes, previous: Rules | None) -> Rules:
    """Every proof of a cluster repeats the same links, which hold most of its signatures."""
    return verify_link(RulesLink.FromString(link), previous)


@contextmanager
def _failing_as(reason: ProofReason, prefix: str = "") -> Iterator[None]:
    try:
        yield
    except InvalidError as error:
        raise ProofError(reason, f"{prefix}{error}") from None
