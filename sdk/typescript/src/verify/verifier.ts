import { equals } from "@bufbuild/protobuf";
import { bytesToHex, equalBytes } from "@noble/curves/utils.js";
import { ProofError, type ProofReason } from "../errors.js";
import { ProofSchema, type RulesLink, RulesLinkSchema } from "../gen/quorate/v1/proof_pb.js";
import { isBallotOf, parseClusterId } from "../names.js";
import { Invalid, tryDecode } from "./checks.js";
import { verifyAbort, verifyDecision, verifyLink } from "./decisions.js";
import { verifyAccusation, verifyEvidence } from "./evidence.js";
import type { Decision, Fact } from "./facts.js";
import { digestOf, type Rules } from "./rules.js";

/**
 * Verifies the proofs of one cluster, without a connection to any node. Reuse it, because it
 * remembers the rules that it has verified. It follows `crates/core/protocol/src/proof.rs` of the node.
 */
export class Verifier {
  readonly #clusterId: Uint8Array;
  readonly #minEpoch: bigint;
  readonly #known: { link: RulesLink; rules: Rules }[] = [];

  /**
   * Take `clusterId` from your own configuration, and never from the sender of the proof. Raise
   * `minEpoch` after keys were replaced, because t old keys can still sign under the old rules.
   */
  constructor(clusterId: string, { minEpoch = 1n }: { minEpoch?: bigint } = {}) {
    this.#clusterId = parseClusterId(clusterId);
    this.#minEpoch = minEpoch;
  }

  /**
   * Returns the decision on this transaction. Any other proof throws a {@link ProofError}. A later
   * try of a request counts too, and the decision then has that try's id.
   */
  verifyCertificate(proof: Uint8Array, txId: string): Decision {
    const fact = this.verify(proof);
    if (fact.kind === "decision" && isBallotOf(fact.txId, txId)) return fact;
    throw new ProofError("NOT_PROVEN", `the proof is not a certificate for ${txId}`);
  }

  /** Returns what a proof of any kind proves, or throws a {@link ProofError}. */
  verify(proof: Uint8Array): Fact {
    // The remembered keys are views of these bytes, so the caller must not be able to change them.
    const kind = tryDecode(ProofSchema, new Uint8Array(proof))?.kind;
    if (!kind?.case) throw new ProofError("MALFORMED", "the bytes are not a canonical proof");
    const rules = this.#lastRules(kind.value.rules?.links ?? []);
    if (rules.epoch < this.#minEpoch) {
      const problem = `the proof is from epoch ${rules.epoch}, but minEpoch is ${this.#minEpoch}`;
      throw new ProofError("OLD_EPOCH", problem);
    }
    return failingAs("NOT_PROVEN", "", () => {
      switch (kind.case) {
        case "certificate":
          return verifyDecision(kind.value.proof, rules);
        case "abort":
          return verifyAbort(kind.value, rules);
        case "evidence":
          return verifyEvidence(kind.value, rules);
        case "accusation":
          return verifyAccusation(kind.value, rules);
      }
    });
  }

  #lastRules(links: RulesLink[]): Rules {
    const found = links[0] && digestOf(links[0].document);
    if (found && !equalBytes(found, this.#clusterId)) {
      throw new ProofError("WRONG_CLUSTER", `the proof is from ${bytesToHex(found)}`);
    }
    let rules: Rules | undefined;
    for (const [i, link] of links.entries()) {
      const known = this.#known[i];
      if (known && equals(RulesLinkSchema, known.link, link)) {
        rules = known.rules;
      } else {
        rules = failingAs("BAD_RULES", `epoch ${i + 1}: `, () => verifyLink(link, rules));
        this.#known.splice(i, Infinity, { link, rules });
      }
    }
    if (!rules) throw new ProofError("NOT_PROVEN", "the proof contains no rules");
    return rules;
  }
}

function failingAs<T>(reason: ProofReason, prefix: string, step: () => T): T {
  try {
    return step();
  } catch (error) {
    throw error instanceof Invalid ? new ProofError(reason, prefix + error.message) : error;
  }
}
