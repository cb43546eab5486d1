package dev.quorate;

import static org.junit.jupiter.api.Assertions.assertEquals;

import dev.quorate.v1.BoardEvent;
import dev.quorate.v1.VoteServiceGrpc;
import dev.quorate.v1.WatchRequest;
import dev.quorate.v1.WatchResponse;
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

/** Breaks a stream at points where a real cluster does not break it on demand. */
class WatchTest {
  private final List<Long> starts = new ArrayList<>();

  @Test
  @Timeout(120)
  void resumesInsideRevision() throws IOException {
    var service =
        ServerServiceDefinition.builder(VoteServiceGrpc.SERVICE_NAME)
            .addMethod(VoteServiceGrpc.getWatchMethod(), this::serve)
            .build();
    var server =
        InProcessServerBuilder.forName("flaky")
            .directExecutor()
            .addService(service)
            .build()
            .start();
    List<Long> got = new ArrayList<>();
    try (var client = QuorateClient.connect(InProcessChannelBuilder.forName("flaky").build())) {
      client
          .watch(WatchRequest.newBuilder().setPastOnly(true).build())
          .forEachRemaining(it -> got.add(it.getTimeMs()));
    } finally {
      server.shutdownNow();
    }
    assertEquals(List.of(0L, 1L, 2L, 3L), got);
    assertEquals(List.of(0L, 7L, 7L, 7L), starts);
  }

  private ServerCall.Listener<WatchRequest> serve(
      ServerCall<WatchRequest, WatchResponse> call, Metadata ignored) {
    var headers = new Metadata();
    headers.put(Metadata.Key.of("quorate-from-revision", Metadata.ASCII_STRING_MARSHALLER), "7");
    call.request(1);
    return new ServerCall.Listener<>() {
      @Override
      public void onMessage(WatchRequest request) {
        int count = List.of(0, 2, 1, 4).get(starts.size());
        starts.add(request.getFromRevision());
        call.sendHeaders(headers);
        for (int i = 0; i < count; i++) {
          var event = BoardEvent.newBuilder().setRevision(i < 3 ? 7 : 9).setTimeMs(i);
          call.sendMessage(WatchResponse.newBuilder().setEvent(event).build());
        }
        call.close(count < 4 ? Status.UNAVAILABLE : Status.OK, new Metadata());
      }
    };
  }
}
