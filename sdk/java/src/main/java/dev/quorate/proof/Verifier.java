package dev.quorate.proof;

import static dev.quorate.proof.Checks.require;

import com.google.protobuf.ByteString;
import dev.quorate.internal.Ids;
import dev.quorate.proof.ProofException.Reason;
import dev.quorate.v1.Proof;
import dev.quorate.v1.RulesChain;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;

/**
 * Verifies the proofs of one cluster, without a connection to any node. It is thread-safe. Reuse
 * it, because it remembers the rules that it has verified.
 */
public final class Verifier {
  private final ByteString clusterId;
  private final long minEpoch;
  private volatile List<Rules> known = Collections.emptyList();

  /** Pins a cluster id. Take it from your own configuration, and never from the proof's sender. */
  public Verifier(String clusterId) {
    this(clusterId, 1);
  }

  /**
   * Also refuses proofs under older rules. Raise the epoch after keys were replaced, because t old
   * keys can still sign under the old rules.
   */
  public Verifier(String clusterId, long minEpoch) {
    this.clusterId = Ids.parseClusterId(clusterId);
    this.minEpoch = minEpoch;
  }

  /**
   * Returns the decision on this transaction, and refuses any other proof. A later try of a request
   * counts too, and the decision then has that try's id.
   */
  public Fact.Decision verifyCertificate(byte[] proof, String txId) throws ProofException {
    Fact fact = verify(proof);
    if (fact instanceof Fact.Decision decision && Ids.isBallotOf(decision.getTxId(), txId)) {
      return decision;
    }
    throw new ProofException(Reason.NOT_PROVEN, "the proof is not a certificate for " + txId);
  }

  /** Returns what a proof of any kind proves. */
  public Fact verify(byte[] proof) throws ProofException {
    Proof it =
        Checks.tryDecode(Proof.parser(), ByteString.copyFrom(proof))
            .orElse(Proof.getDefaultInstance());
    try {
      return switch (it.getKindCase()) {
        case CERTIFICATE ->
            Decisions.verifyDecision(
                it.getCertificate().getProof(), lastRules(it.getCertificate().getRules()));
        case ABORT -> Decisions.verifyAbort(it.getAbort(), lastRules(it.getAbort().getRules()));
        case EVIDENCE ->
            Convictions.verifyEvidence(it.getEvidence(), lastRules(it.getEvidence().getRules()));
        case ACCUSATION ->
            Convictions.verifyAccusation(
                it.getAccusation(), lastRules(it.getAccusation().getRules()));
        default ->
            throw new ProofException(Reason.MALFORMED, "the bytes are not a canonical proof");
      };
    } catch (Checks.Invalid e) {
      throw new ProofException(Reason.NOT_PROVEN, e.getMessage());
    }
  }

  private Rules lastRules(RulesChain chain) throws ProofException {
    require(chain.getLinksCount() > 0, "the proof contains no rules");
    ByteString found = Rules.digestOf(chain.getLinks(0));
    if (!found.equals(clusterId)) {
      throw new ProofException(Reason.WRONG_CLUSTER, "the proof is from " + Ids.hex(found));
    }
    List<Rules> all = new ArrayList<>(known);
    for (int i = 0; i < chain.getLinksCount(); i++) {
      if (i == all.size() || !all.get(i).link.equals(chain.getLinks(i))) {
        all.subList(i, all.size()).clear();
        try {
          all.add(Decisions.verifyLink(chain.getLinks(i), i == 0 ? null : all.get(i - 1)));
        } catch (Checks.Invalid e) {
          throw new ProofException(Reason.BAD_RULES, "epoch " + (i + 1) + ": " + e.getMessage());
        }
      }
    }
    known = all;
    Rules last = all.get(chain.getLinksCount() - 1);
    if (last.epoch < minEpoch) {
      throw new ProofException(
          Reason.OLD_EPOCH,
          "the proof is from epoch " + last.epoch + ", but the minimum is " + minEpoch);
    }
    return last;
  }
}
