import { equals } from "@bufbuild/protobuf";
import type { GenMessage } from "@bufbuild/protobuf/codegenv2";
import { equalBytes } from "@noble/curves/utils.js";
import type { PbftVoteStatement } from "../gen/quorate/v1/pbft_pb.js";
import * as wire from "../gen/quorate/v1/statement_pb.js";
import type { Value } from "../messages.js";
import { isRules, isTxId } from "../names.js";
import { ascending, check, decode } from "./checks.js";
import type { Rules } from "./rules.js";
import { approvingKey, tagged, verifies } from "./signatures.js";

type Statement =
  | wire.VoteStatement
  | wire.DecisionStatement
  | wire.AbortStatement
  | wire.ObservationStatement
  | wire.AccusationStatement
  | PbftVoteStatement;

/** Opens the statements of exactly t different members. */
export function openQuorum<S extends Statement>(
  schema: GenMessage<S>,
  signed: wire.SignedStatement[],
  rules: Rules,
): [S, ...S[]] {
  const needed = rules.document.threshold;
  check(signed.length === needed, `found ${signed.length} ${schema.name}s instead of ${needed}`);
  const opened = signed.map((it) => open(schema, it, rules));
  ascending(opened);
  return opened as [S, ...S[]]; // The threshold is at least 1.
}

/** Returns what exactly t different members all say. */
export function openUnanimous<S extends Statement>(
  schema: GenMessage<S>,
  signed: wire.SignedStatement[],
  rules: Rules,
): S {
  const [first, ...others] = openQuorum(schema, signed, rules);
  const agree = others.every((it) => equals(schema, { ...it, nodeId: first.nodeId }, first));
  check(agree, `the ${schema.name}s differ`);
  return first;
}

/** Requires a statement to be canonical, well-formed and signed by a member. */
export function open<S extends Statement>(
  schema: GenMessage<S>,
  signed: wire.SignedStatement | undefined,
  rules: Rules,
): S {
  check(signed && signed.statement.length <= 16 * 1024, "a statement is missing or too large");
  const body = decode(schema, signed.statement);
  checkStatement(body, signed, rules);
  return body;
}

/** Returns nothing for an abstention or an invalid value. */
export function valueOf(choice?: wire.Choice): Value | undefined {
  const kind = choice?.kind;
  const isData = kind?.case === "data" && kind.value.length >= 1 && kind.value.length <= 1024;
  return isData || kind?.case === "number" ? kind.value : undefined;
}

export function isSameChoice(a?: wire.Choice, b?: wire.Choice): boolean {
  return a !== undefined && b !== undefined && equals(wire.ChoiceSchema, a, b);
}

function checkStatement(body: Statement, signed: wire.SignedStatement, rules: Rules): void {
  const [domain, isWellFormed] = inspect(body);
  const what = `the ${domain} of ${JSON.stringify(body.nodeId)}`;
  const member = rules.members.get(body.nodeId);
  check(equalBytes(body.clusterId, rules.clusterId), `${what} is for another cluster`);
  check(equalBytes(body.rulesDigest, rules.digest), `${what} was signed under other rules`);
  check(member, `${what} is not from a member`);
  check(isWellFormed, `${what} has an invalid field`);
  let key = member.nodeKey;
  if (body.$typeName === "quorate.v1.VoteStatement") {
    key = member.voteKey;
    const value = valueOf(body.choice);
    if (value !== undefined && !isRules(body.txId)) rules.settlement.checkValue(value);
  }
  const isSigned = verifies(key, tagged(domain, signed.statement), signed.signature);
  check(isSigned, `${what} has an invalid signature`);
  if (
    rules.settlement.approval &&
    body.$typeName === "quorate.v1.DecisionStatement" &&
    body.reservation
  ) {
    const message = rules.settlement.approval(body.reservation);
    check(
      approvingKey(member.chainAddress, message, signed.approval),
      `${what} has no valid chain approval`,
    );
  } else {
    check(!signed.approval.length, `${what} must not have a chain approval`);
  }
}

function inspect(it: Statement): [domain: string, isWellFormed: boolean] {
  switch (it.$typeName) {
    case "quorate.v1.VoteStatement": {
      const isChoice = valueOf(it.choice) !== undefined || it.choice?.kind.case === "abstention";
      return ["vote", isTxId(it.txId) && isChoice];
    }
    case "quorate.v1.DecisionStatement":
      return ["decision", isTxId(it.txId)];
    case "quorate.v1.AbortStatement":
      return ["abort", isTxId(it.txId) && it.reason > 0 && it.reason in wire.AbortReason];
    case "quorate.v1.ObservationStatement":
      return ["observation", it.txHash.length <= 64 && it.blockHash.length <= 64];
    case "quorate.v1.AccusationStatement": {
      const isKnown = it.kind > 0 && it.kind in wire.AccusationKind;
      return [
        "accusation",
        (!it.txId || isTxId(it.txId)) && isKnown && it.subjectDigest.length === 32,
      ];
    }
    case "quorate.v1.PbftVoteStatement":
      return ["pbft.vote", it.base.length === 32 && it.digest.length === 32];
  }
}
