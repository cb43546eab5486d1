import { equalBytes } from "@noble/curves/utils.js";
import type { AbortProof, DecisionProof, RulesLink } from "../gen/quorate/v1/proof_pb.js";
import * as wire from "../gen/quorate/v1/statement_pb.js";
import { isRules } from "../names.js";
import { check } from "./checks.js";
import type { Abort, Decision } from "./facts.js";
import { digestOf, Rules } from "./rules.js";
import { isSameChoice, openQuorum, openUnanimous, valueOf } from "./statements.js";

export function verifyAbort(proof: AbortProof, rules: Rules): Abort {
  const aborts = openQuorum(wire.AbortStatementSchema, proof.aborts, rules);
  const { txId } = aborts[0];
  for (const it of aborts) check(it.txId === txId, "the aborts are for different transactions");
  const reasons = new Map(aborts.map((it) => [it.nodeId, it.reason]));
  return { kind: "abort", epoch: rules.epoch, txId, reasons };
}

export function verifyDecision(proof: DecisionProof | undefined, rules: Rules): Decision {
  check(proof, "the votes and decisions are missing");
  const votes = openQuorum(wire.VoteStatementSchema, proof.votes, rules);
  const decided = openUnanimous(wire.DecisionStatementSchema, proof.decisions, rules);
  const { txId, reservation } = decided;
  const value = valueOf(decided.value);
  check(value !== undefined, "the decisions have no valid value");
  for (const vote of votes) {
    check(vote.txId === txId, `the vote of ${vote.nodeId} is for another transaction`);
    check(isSameChoice(vote.choice, decided.value), `${vote.nodeId} voted for another value`);
  }
  const voters = votes.map((it) => it.nodeId);
  const fact: Decision = {
    kind: "decision",
    epoch: rules.epoch,
    txId,
    value,
    reservation,
    voters,
    calls: proof.calls,
  };
  checkReservation(fact, rules);
  return fact;
}

/** Returns the link's rules, if they are a genesis or the previous epoch has decided them. */
export function verifyLink(link: RulesLink, previous?: Rules): Rules {
  if (!previous) {
    check(!link.justification && !link.observations.length, "a genesis must have no justification");
    return new Rules(link.document);
  }
  const { txId, value, reservation } = verifyDecision(link.justification, previous);
  check(isRules(txId) && typeof value === "object", `${txId} is not a change of rules`);
  check(equalBytes(value, digestOf(link.document)), "the trustees decided on another document");
  const rules = new Rules(link.document, previous);
  const { handover } = rules.settlement;
  if (!handover) {
    check(!reservation, "a change without a handover must have no reservation");
    check(!link.observations.length, "a change without a handover must have no observations");
    return rules;
  }
  check(
    reservation && equalBytes(reservation.payload, handover),
    "the handover does not follow from the document",
  );
  // A handover that failed on the chain also has a certificate, so t members must have seen it.
  const seen = openUnanimous(wire.ObservationStatementSchema, link.observations, previous);
  check(seen.txId === txId && seen.nonce === reservation.nonce, "another ballot was observed");
  check(seen.outcome === wire.ChainOutcome.CONFIRMED, "the handover was not confirmed");
  return rules;
}

function checkReservation({ txId, value, reservation, calls }: Decision, rules: Rules): void {
  if (isRules(txId)) {
    check(!calls.length, "a change of rules cannot have the calls of a batch");
    const name = `rules:${rules.epoch + 1n}`;
    const attempt = new RegExp(`^${name}:(0|[1-9]\\d*)$`).exec(txId)?.[1];
    check(attempt && BigInt(attempt) < 1n << 64n, `a change must be named ${name}:TRY`);
    check(typeof value === "object" && value.length === 32, "the value must be a digest");
    check(
      rules.settlement.allowsChange(value, reservation),
      "the reservation does not fit the change of rules",
    );
    if (!reservation) return;
  } else {
    check(reservation, "the reservation is missing");
    const batch = rules.settlement.batchPayload?.(txId, value, calls);
    check(batch || !calls.length, "the value comes with calls, but is not a batch");
    const payload = batch ?? rules.settlement.payload(txId, value);
    check(equalBytes(reservation.payload, payload), "the payload does not follow from the value");
    check(reservation.nonce >= rules.chain.firstNonce, "the nonce is below the first nonce");
  }
  check(reservation.account === rules.chain.account, "the reservation is for another account");
}
