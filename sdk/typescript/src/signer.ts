import { create, equals, toBinary } from "@bufbuild/protobuf";
import { concatBytes, utf8ToBytes } from "@noble/hashes/utils.js";
import { NodeError } from "./errors.js";
import * as wire from "./gen/quorate/v1/statement_pb.js";
import type { Ballot, GetRulesResponse } from "./gen/quorate/v1/vote_service_pb.js";

/** Signs with the trustee's vote key, for example with WebCrypto or in an HSM. */
export interface Signer {
  /** Returns the Ed25519 signature, followed by the ML-DSA-87 signature for a hybrid key. */
  sign(message: Uint8Array): Uint8Array | Promise<Uint8Array>;
}

export async function signVote(
  signer: Signer,
  { clusterId, nodeId, rulesDigest }: GetRulesResponse,
  ballot: Ballot | undefined,
  txId: string,
  choice: wire.Choice,
): Promise<wire.SignedStatement> {
  const earlier = ballot?.trustees.find((it) => it.nodeId === nodeId)?.choice;
  if (earlier && !equals(wire.ChoiceSchema, earlier, choice)) {
    throw new NodeError("SECOND_CHOICE", `${nodeId} voted differently on ${txId}`);
  }
  const vote = create(wire.VoteStatementSchema, {
    clusterId,
    // A ballot keeps the rules under which it was opened.
    rulesDigest: ballot?.rules?.digest ?? rulesDigest,
    txId,
    nodeId,
    choice,
    timeMs: BigInt(Date.now()),
  });
  const statement = toBinary(wire.VoteStatementSchema, vote);
  const signature = await signer.sign(concatBytes(utf8ToBytes("quorate.vote.v1\0"), statement));
  return create(wire.SignedStatementSchema, { statement, signature });
}
