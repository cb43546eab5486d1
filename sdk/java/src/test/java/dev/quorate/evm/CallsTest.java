package dev.quorate.evm;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;

import dev.quorate.v1.CallOrder;
import java.util.List;
import org.junit.jupiter.api.Test;

class CallsTest {
  @Test
  void callsKeepTheirOrder() {
    var first = CallOrder.newBuilder().setTo("vault").setFunction("f()").build();
    var second = CallOrder.newBuilder().setTo("bob").build();
    var item = Calls.of(first, second).withGas(200_000).toItem("inv-1", "March");
    assertEquals(List.of("inv-1", "March"), List.of(item.getTxId(), item.getMemo()));
    assertEquals(List.of(first, second), item.getCalls().getCallsList());
    assertEquals(200_000, item.getCalls().getGas());
  }

  @Test
  void builderFileIsSentUnchanged() {
    var item = Calls.fromBuilderFile("{}\n".getBytes(UTF_8)).toItem("inv-1", "");
    assertEquals("{}\n", item.getCalls().getBuilderFile().toStringUtf8());
  }
}
