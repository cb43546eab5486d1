package dev.quorate.proof;

import com.google.protobuf.ByteString;
import dev.quorate.v1.AbortReason;
import dev.quorate.v1.Choice;
import dev.quorate.v1.Reservation;
import dev.quorate.v1.ViolationType;
import java.util.Collections;
import java.util.List;
import java.util.Map;

/** What a valid proof proves. */
public abstract sealed class Fact {
  private final long epoch;

  private Fact(long epoch) {
    this.epoch = epoch;
  }

  /** Returns the epoch of the rules under which the proof was signed. */
  public long getEpoch() {
    return epoch;
  }

  /**
   * The trustees decided on a value. This does not say that the chain has executed it. Numbers are
   * unsigned, and the reservation is empty for a change of rules without a handover.
   */
  public static final class Decision extends Fact {
    private final String txId;
    private final Choice value;
    private final Reservation reservation;
    private final List<String> voters;
    private final ByteString calls;

    Decision(
        long epoch,
        String txId,
        Choice value,
        Reservation reservation,
        List<String> voters,
        ByteString calls) {
      super(epoch);
      this.txId = txId;
      this.value = value;
      this.reservation = reservation;
      this.voters = Collections.unmodifiableList(voters);
      this.calls = calls;
    }

    public String getTxId() {
      return txId;
    }

    public Choice getValue() {
      return value;
    }

    public Reservation getReservation() {
      return reservation;
    }

    public List<String> getVoters() {
      return voters;
    }

    /** Returns the calls of a batch, packed for MultiSendCallOnly. Any other value has none. */
    public ByteString getCalls() {
      return calls;
    }
  }

  /** The trustees aborted a ballot, each for its own reason. */
  public static final class Abort extends Fact {
    private final String txId;
    private final Map<String, AbortReason> reasons;

    Abort(long epoch, String txId, Map<String, AbortReason> reasons) {
      super(epoch);
      this.txId = txId;
      this.reasons = Collections.unmodifiableMap(reasons);
    }

    public String getTxId() {
      return txId;
    }

    public Map<String, AbortReason> getReasons() {
      return reasons;
    }
  }

  /** A trustee voted twice, or voted against a value that has t votes. */
  public static final class Misbehaviour extends Fact {
    private final String txId;
    private final String nodeId;
    private final ViolationType violation;

    Misbehaviour(long epoch, String txId, String nodeId, ViolationType violation) {
      super(epoch);
      this.txId = txId;
      this.nodeId = nodeId;
      this.violation = violation;
    }

    public String getTxId() {
      return txId;
    }

    public String getNodeId() {
      return nodeId;
    }

    public ViolationType getViolation() {
      return violation;
    }
  }

  /** A trustee is accused by t others. */
  public static final class Accusation extends Fact {
    private final String nodeId;
    private final List<String> accusers;

    Accusation(long epoch, String nodeId, List<String> accusers) {
      super(epoch);
      this.nodeId = nodeId;
      this.accusers = Collections.unmodifiableList(accusers);
    }

    public String getNodeId() {
      return nodeId;
    }

    public List<String> getAccusers() {
      return accusers;
    }
  }
}
