package dev.quorate;

import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.quorate.v1.AnswerRequestsResponse;
import dev.quorate.v1.AnswerResult;
import dev.quorate.v1.Payment;
import dev.quorate.v1.RequestServiceGrpc;
import io.grpc.Metadata;
import io.grpc.ServerCall;
import io.grpc.ServerServiceDefinition;
import io.grpc.Status;
import io.grpc.inprocess.InProcessChannelBuilder;
import io.grpc.inprocess.InProcessServerBuilder;
import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Refuses the first attempt of a call, which a real cluster does not do on demand. */
class RetryTest {
  private static final Metadata.Key<String> QUEUED =
      Metadata.Key.of("quorate-queued-ms", Metadata.ASCII_STRING_MARSHALLER);

  private final List<Long> waited = new ArrayList<>();

  @Test
  @Timeout(120)
  void repeatedApprovalSaysHowLongItHasWaited() throws IOException {
    var service =
        ServerServiceDefinition.builder(RequestServiceGrpc.SERVICE_NAME)
            .addMethod(RequestServiceGrpc.getAnswerRequestsMethod(), this::serve)
            .build();
    var server =
        InProcessServerBuilder.forName("busy").directExecutor().addService(service).build().start();
    try (var client = QuorateClient.connect(InProcessChannelBuilder.forName("busy").build())) {
      client.approve(Payment.newBuilder().setTxId("a").build());
    } finally {
      server.shutdownNow();
    }
    assertTrue(waited.get(1) >= waited.get(0) + 20, waited.toString());
  }

  private <Q> ServerCall.Listener<Q> serve(
      ServerCall<Q, AnswerRequestsResponse> call, Metadata headers) {
    waited.add(Long.valueOf(headers.get(QUEUED)));
    if (waited.size() == 1) {
      call.close(Status.UNAVAILABLE, new Metadata());
    } else {
      var result = AnswerResult.getDefaultInstance();
      call.sendHeaders(new Metadata());
      call.sendMessage(AnswerRequestsResponse.newBuilder().addResults(result).build());
      call.close(Status.OK, new Metadata());
    }
    return new ServerCall.Listener<>() {};
  }
}
