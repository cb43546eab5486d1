package dev.quorate.evm;

import com.google.protobuf.ByteString;
import dev.quorate.v1.CallOrder;
import dev.quorate.v1.CallsOrder;
import dev.quorate.v1.RequestItem;
import java.util.Arrays;

/** An immutable order of contract calls, which the node encodes when it is requested. */
public final class Calls {
  private final CallsOrder order;

  private Calls(CallsOrder.Builder order) {
    this.order = order.build();
  }

  /** Returns one call, or a batch that makes several calls in this order. */
  public static Calls of(CallOrder... calls) {
    return new Calls(CallsOrder.newBuilder().addAllCalls(Arrays.asList(calls)));
  }

  /** Returns the batch in the content of a file from Safe's Transaction Builder. */
  public static Calls fromBuilderFile(byte[] content) {
    return new Calls(CallsOrder.newBuilder().setBuilderFile(ByteString.copyFrom(content)));
  }

  /** Returns these calls as a batch with this much gas. Otherwise the node estimates the gas. */
  public Calls withGas(long gas) {
    return new Calls(order.toBuilder().setGas(gas));
  }

  /** Returns the item to request or to review. */
  public RequestItem toItem(String txId, String memo) {
    return RequestItem.newBuilder().setTxId(txId).setCalls(order).setMemo(memo).build();
  }
}
