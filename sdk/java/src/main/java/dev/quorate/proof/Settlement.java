package dev.quorate.proof;

import com.google.protobuf.ByteString;
import dev.quorate.v1.Choice;
import dev.quorate.v1.Reservation;
import org.jspecify.annotations.Nullable;

/** How the decided values of one epoch take effect. Each kind of chain has a subclass. */
abstract class Settlement {
  /** Requires a value that the chain can use. */
  abstract void checkValue(Choice value);

  /** Returns the bytes that are reserved for a decided value that is not a batch. */
  abstract ByteString payload(String txId, Choice value);

  /** Checks the calls that came with a value, and returns the bytes that are reserved. */
  ByteString payloadWith(String txId, Choice value, ByteString calls) {
    Checks.require(calls.isEmpty(), "the value comes with calls, but is not a batch");
    return payload(txId, value);
  }

  /** Checks the payload of a change of rules, as far as the new document's digest allows. */
  abstract boolean allowsChange(ByteString digest, @Nullable Reservation reservation);

  /** Returns the payload that gave the account to these members, which is empty if none did. */
  abstract ByteString handover();

  /** Returns the message that a chain key signs together with a decision, if any. */
  byte @Nullable [] approval(Reservation reservation) {
    return null;
  }
}
