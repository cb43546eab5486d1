import { equalBytes } from "@noble/curves/utils.js";
import { ViolationType } from "../gen/quorate/v1/board_pb.js";
import { PbftPhase, PbftVoteStatementSchema } from "../gen/quorate/v1/pbft_pb.js";
import type * as wire from "../gen/quorate/v1/proof_pb.js";
import { AccusationStatementSchema, VoteStatementSchema } from "../gen/quorate/v1/statement_pb.js";
import { check, tryDecode } from "./checks.js";
import type { Accusation, Misbehaviour } from "./facts.js";
import type { Rules } from "./rules.js";
import { isSameChoice, open, openQuorum, valueOf } from "./statements.js";

type Conviction = Pick<Misbehaviour, "txId" | "nodeId" | "violation">;

export function verifyAccusation(proof: wire.AccusationProof, rules: Rules): Accusation {
  const accusations = openQuorum(AccusationStatementSchema, proof.accusations, rules);
  const nodeId = accusations[0].accused;
  const accusers = accusations.map((it) => it.nodeId);
  for (const it of accusations) check(it.accused === nodeId, "different members are accused");
  check(rules.members.has(nodeId), "the accused is not a member");
  check(!accusers.includes(nodeId), `${nodeId} cannot accuse itself`);
  return { kind: "accusation", epoch: rules.epoch, nodeId, accusers };
}

export function verifyEvidence(evidence: wire.Evidence, rules: Rules): Misbehaviour {
  return { kind: "misbehaviour", epoch: rules.epoch, ...convict(evidence, rules) };
}

function convict({ misbehaviour }: wire.Evidence, rules: Rules): Conviction {
  const kind = misbehaviour?.kind;
  if (kind?.case === "minorityVote") return minorityVote(kind.value, rules);
  check(kind?.value?.first, "the evidence contains no vote");
  const isPbft = tryDecode(PbftVoteStatementSchema, kind.value.first.statement);
  return isPbft ? doublePbftVote(kind.value, rules) : doubleVote(kind.value, rules);
}

function doubleVote({ first, second }: wire.DoubleVote, rules: Rules): Conviction {
  const a = open(VoteStatementSchema, first, rules);
  const b = open(VoteStatementSchema, second, rules);
  check(a.nodeId === b.nodeId, "the votes are from two trustees");
  check(a.txId === b.txId && !isSameChoice(a.choice, b.choice), "the two votes do not conflict");
  // Further apart, the trustee may simply have lost its disk.
  const lifetime = rules.document.voteTimeoutMs + 2n * rules.document.clockSkewMs;
  const apart = a.timeMs - b.timeMs;
  check(-lifetime <= apart && apart <= lifetime, "the votes are more than a lifetime apart");
  return { txId: a.txId, nodeId: a.nodeId, violation: ViolationType.DOUBLE_VOTING };
}

function doublePbftVote({ first, second }: wire.DoubleVote, rules: Rules): Conviction {
  const a = open(PbftVoteStatementSchema, first, rules);
  const b = open(PbftVoteStatementSchema, second, rules);
  const isBinding = a.phase === PbftPhase.PREPARE || a.phase === PbftPhase.COMMIT;
  const isSamePlace =
    equalBytes(a.base, b.base) && a.phase === b.phase && a.view === b.view && a.number === b.number;
  check(a.nodeId === b.nodeId, "the votes are from two trustees");
  check(isBinding && isSamePlace && !equalBytes(a.digest, b.digest), "the votes do not conflict");
  const txId = `pbft:${a.view}:${a.number}`;
  return { txId, nodeId: a.nodeId, violation: ViolationType.DOUBLE_VOTING };
}

function minorityVote(proof: wire.MinorityVote, rules: Rules): Conviction {
  const { txId, nodeId, choice } = open(VoteStatementSchema, proof.dissent, rules);
  const majority = openQuorum(VoteStatementSchema, proof.majority, rules);
  const value = majority[0].choice;
  for (const vote of majority) {
    check(vote.txId === txId && isSameChoice(vote.choice, value), "the t votes do not agree");
    check(vote.nodeId !== nodeId, "the dissenter is among the t");
  }
  for (const it of [value, choice]) check(valueOf(it) !== undefined, "a vote is an abstention");
  check(!isSameChoice(value, choice), "the dissent is a vote for the same value");
  return { txId, nodeId, violation: ViolationType.MINORITY_VOTE };
}
