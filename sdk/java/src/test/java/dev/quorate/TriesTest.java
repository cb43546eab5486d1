package dev.quorate;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.google.protobuf.Any;
import com.google.protobuf.ByteString;
import com.google.protobuf.Message;
import com.google.rpc.ErrorInfo;
import com.google.rpc.Status;
import dev.quorate.v1.AbortProof;
import dev.quorate.v1.Ballot;
import dev.quorate.v1.BallotState;
import dev.quorate.v1.Evidence;
import dev.quorate.v1.GetCertificateResponse;
import dev.quorate.v1.GetPaymentResponse;
import dev.quorate.v1.Payment;
import dev.quorate.v1.PaymentOutcome;
import dev.quorate.v1.Proof;
import dev.quorate.v1.Prospect;
import dev.quorate.v1.ProspectKind;
import dev.quorate.v1.Request;
import dev.quorate.v1.RequestServiceGrpc;
import dev.quorate.v1.StatusResponse;
import dev.quorate.v1.VoteServiceGrpc;
import io.grpc.MethodDescriptor;
import io.grpc.Server;
import io.grpc.ServerMethodDefinition;
import io.grpc.ServerServiceDefinition;
import io.grpc.inprocess.InProcessChannelBuilder;
import io.grpc.inprocess.InProcessServerBuilder;
import io.grpc.protobuf.StatusProto;
import io.grpc.stub.ServerCalls;
import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** The tries that a real cluster of this release does not produce on demand. */
@Timeout(120)
class TriesTest {
  private static final String SECOND = "request-try:2:inv";
  private static final Message ABORT =
      GetCertificateResponse.newBuilder()
          .setProof(Proof.newBuilder().setAbort(AbortProof.getDefaultInstance()))
          .build();

  private final List<Object> asked = new ArrayList<>();

  @AutoClose("shutdownNow")
  private Server server;

  @Test
  void olderNodeIsFollowedToLastTry() throws IOException {
    Ballot first = Ballot.newBuilder().setTxId("inv").build();
    var found = GetPaymentResponse.newBuilder().addBallots(first);
    Message open =
        found
            .clone()
            .addPayments(Payment.newBuilder().setRequest(Request.getDefaultInstance()))
            .build();
    Message last = found.addBallots(Ballot.newBuilder().setTxId(SECOND)).build();
    Message early = StatusResponse.newBuilder().setBallot(first).build();
    Message late =
        StatusResponse.newBuilder().setBallot(first.toBuilder().setContinuedAs(SECOND)).build();
    try (var client = scripted(early, ABORT, open, early, ABORT, last, late, ABORT, last, last)) {
      client.proof("inv");
      assertEquals(List.of("inv", SECOND, "inv"), asked.subList(6, 9));
      var error = assertThrows(NodeException.class, () -> client.outcome("inv"));
      assertEquals("UNIMPLEMENTED", error.getReasonName());
    }
  }

  @Test
  void earlierAbortIsNotProofOfCancelledRequest() throws IOException {
    var outcome = PaymentOutcome.newBuilder().setStatus("CANCELLED").setEnded(true);
    try (var client = scripted(StatusResponse.newBuilder().setOutcome(outcome).build())) {
      var error = assertThrows(NodeException.class, () -> client.proof("inv"));
      assertEquals("CANCELLED", error.getMetadata().get("status"));
    }
  }

  @Test
  void liesOfEveryTryAreKept() throws IOException {
    Message lie =
        GetCertificateResponse.newBuilder().addEvidence(Evidence.getDefaultInstance()).build();
    var info = ErrorInfo.newBuilder().setReason("UNKNOWN_TRANSACTION").build();
    Message unknown = Status.newBuilder().setCode(5).addDetails(Any.pack(info)).build();
    try (var client = scripted(lie, ABORT, lie, unknown)) {
      assertEquals(2, client.evidence("inv").size());
      assertEquals("request-try:4:inv", asked.get(3));
    }
  }

  @Test
  void directVotesForCancelledRequestAreWaitedFor() throws IOException {
    Payment own = Payment.newBuilder().setRequest(Request.newBuilder().setClosed(true)).build();
    Message waiting = beside(own, "SUBMITTED");
    try (var client = scripted(waiting, beside(own, "CONFIRMED"), waiting, beside(own, "FAILED"))) {
      assertEquals("CONFIRMED", client.waitForEnd(own).getStatus());
      assertEquals("FAILED", client.waitForEnd(own).getStatus());
    }
  }

  @Test
  void onlyProspectNeverMakesUnpaidIdFinal() {
    Payment own = Payment.getDefaultInstance();
    var failed = PaymentOutcome.newBuilder().setStatus("FAILED").setEnded(true);
    assertEquals(Verdict.NOT_FINAL, Verdict.of(failed.build(), own));
    failed.setProspect(Prospect.newBuilder().setKindValue(99));
    assertEquals(Verdict.NOT_FINAL, Verdict.of(failed.build(), own));
    failed.setProspect(Prospect.newBuilder().setKind(ProspectKind.PROSPECT_KIND_NEVER));
    assertEquals(Verdict.NEVER_PAID, Verdict.of(failed.build(), own));
  }

  @Test
  void olderNodeShowsPaidCorrection() throws IOException {
    Payment own = Payment.newBuilder().setRequest(Request.newBuilder().setClosed(true)).build();
    var found = GetPaymentResponse.newBuilder().addPayments(own);
    var correction = Payment.newBuilder().setDigest(ByteString.copyFromUtf8("2"));
    Message open =
        found.clone().addPayments(correction.setRequest(Request.getDefaultInstance())).build();
    Message paid = found.addPayments(correction.setStatus("CONFIRMED")).build();
    try (var client = scripted(open, paid)) {
      assertEquals("SUPERSEDED", client.waitForEnd(own).getStatus());
    }
  }

  private static Message beside(Payment cancelled, String status) {
    var state = BallotState.valueOf("BALLOT_STATE_" + status);
    return GetPaymentResponse.newBuilder()
        .addPayments(cancelled)
        .addPayments(Payment.newBuilder().setStatus(status).setBallotState(state))
        .setOutcome(
            PaymentOutcome.newBuilder().setStatus(status).setEnded(!status.equals("SUBMITTED")))
        .build();
  }

  /** Returns a client that gets these responses in turn. A {@link Status} is sent as an error. */
  private QuorateClient scripted(Message... responses) throws IOException {
    var votes =
        ServerServiceDefinition.builder(VoteServiceGrpc.SERVICE_NAME)
            .addMethod(play(VoteServiceGrpc.getStatusMethod(), responses))
            .addMethod(play(VoteServiceGrpc.getGetCertificateMethod(), responses));
    var requests =
        ServerServiceDefinition.builder(RequestServiceGrpc.SERVICE_NAME)
            .addMethod(play(RequestServiceGrpc.getGetPaymentMethod(), responses));
    String name = InProcessServerBuilder.generateName();
    server =
        InProcessServerBuilder.forName(name)
            .directExecutor()
            .addServices(List.of(votes.build(), requests.build()))
            .build()
            .start();
    return QuorateClient.connect(InProcessChannelBuilder.forName(name).build());
  }

  @SuppressWarnings("unchecked")
  private <Q extends Message, A> ServerMethodDefinition<Q, A> play(
      MethodDescriptor<Q, A> method, Message[] responses) {
    ServerCalls.UnaryMethod<Q, A> answer =
        (request, observer) -> {
          Message response = responses[asked.size()];
          asked.add(request.getField(request.getDescriptorForType().findFieldByName("tx_id")));
          if (response instanceof Status status) {
            observer.onError(StatusProto.toStatusRuntimeException(status));
          } else {
            observer.onNext((A) response);
            observer.onCompleted();
          }
        };
    return ServerMethodDefinition.create(method, ServerCalls.asyncUnaryCall(answer));
  }
}
