package dev.quorate;

import dev.quorate.v1.WaitFor;

/** The point at which a vote returns. A ballot that aborts or fails ends the wait too. */
public enum Wait {
  RECORDED(WaitFor.WAIT_FOR_RECORDED),
  DECIDED(WaitFor.WAIT_FOR_DECIDED),
  CONFIRMED(WaitFor.WAIT_FOR_CONFIRMED);

  final WaitFor wire;

  Wait(WaitFor wire) {
    this.wire = wire;
  }
}
