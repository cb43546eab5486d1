package dev.quorate;

import static java.util.stream.Collectors.toList;

import com.google.protobuf.ByteString;
import dev.quorate.internal.Ids;
import dev.quorate.v1.AnswerRequestsRequest;
import dev.quorate.v1.AnswerResult;
import dev.quorate.v1.Ballot;
import dev.quorate.v1.CancelRequestsRequest;
import dev.quorate.v1.CreateRequestsRequest;
import dev.quorate.v1.GetCertificateRequest;
import dev.quorate.v1.GetPaymentRequest;
import dev.quorate.v1.GetPaymentResponse;
import dev.quorate.v1.GetRulesRequest;
import dev.quorate.v1.GetRulesResponse;
import dev.quorate.v1.ListPaymentsRequest;
import dev.quorate.v1.Overrule;
import dev.quorate.v1.OverruleStopsRequest;
import dev.quorate.v1.Payment;
import dev.quorate.v1.PaymentOutcome;
import dev.quorate.v1.PaymentScope;
import dev.quorate.v1.Proof;
import dev.quorate.v1.RequestAct;
import dev.quorate.v1.RequestItem;
import dev.quorate.v1.RequestName;
import dev.quorate.v1.RequestServiceGrpc;
import dev.quorate.v1.ReviewRequest;
import dev.quorate.v1.ReviewResponse;
import dev.quorate.v1.StatusRequest;
import dev.quorate.v1.StatusResponse;
import dev.quorate.v1.VoteServiceGrpc;
import dev.quorate.v1.WatchRequest;
import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ClientInterceptors;
import io.grpc.ManagedChannel;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.StatusRuntimeException;
import io.grpc.stub.ClientCalls;
import io.grpc.stub.MetadataUtils;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;

/**
 * A blocking, thread-safe client of one trustee's node.
 *
 * <p>Every method repeats its call after a temporary failure, and throws a {@link NodeException} on
 * a refusal or after the timeout. Interrupting the thread or closing the client ends a call with a
 * {@link java.util.concurrent.CancellationException}.
 */
public final class QuorateClient implements AutoCloseable {
  private static final Duration DEFAULT_TIMEOUT = Duration.ofSeconds(30);

  private final Connection connection;
  private final Duration timeout;

  private QuorateClient(Connection connection, Duration timeout) {
    this.connection = connection;
    this.timeout = timeout;
  }

  /** Connects with {@link Config#fromEnv()}. */
  public static QuorateClient connect() {
    return connect(Config.fromEnv());
  }

  /** Reads the TLS files. The first call makes the connection. */
  public static QuorateClient connect(Config config) {
    var channels = new Channels(config);
    return new QuorateClient(new Connection(channels.open(), channels::reopen), DEFAULT_TIMEOUT);
  }

  /**
   * Takes over a channel, such as one whose TLS key is in the Android keystore. To name the
   * expected cluster, give the channel an interceptor that adds the metadata {@code
   * quorate-cluster-id}.
   */
  public static QuorateClient connect(ManagedChannel channel) {
    return new QuorateClient(
        new Connection(Collections.singletonList(channel), Collections::emptyList),
        DEFAULT_TIMEOUT);
  }

  /** Returns a client on the same connection whose calls may take this long instead of 30 s. */
  public QuorateClient withTimeout(Duration timeout) {
    if (timeout.toMillis() <= 0) {
      throw new IllegalArgumentException("the timeout must be positive, not " + timeout);
    }
    return new QuorateClient(connection, timeout);
  }

  @Override
  public void close() {
    connection.close();
  }

  /** Casts a vote. Check the ballot's state, because an aborted ballot is not an error. */
  public Ballot vote(Vote vote, Wait wait) {
    return call(VoteServiceGrpc.getSubmitMethod(), vote.toRequest(wait)).getBallot();
  }

  /** Streams votes, and returns their results in order. The timeout applies to each 1,000. */
  public List<VoteResult> voteMany(List<Vote> votes) {
    List<VoteResult> results = new ArrayList<>();
    while (results.size() < votes.size()) {
      int end = Math.min(results.size() + Batch.SIZE, votes.size());
      var batch = new Batch(new ArrayList<>(votes.subList(results.size(), end)));
      try {
        results.addAll(connection.retry(timeout, batch::send));
      } catch (NodeException e) {
        results.addAll(batch.resultsOr(e));
        results.addAll(Collections.nCopies(votes.size() - end, new VoteResult(e)));
      }
    }
    return results;
  }

  /**
   * Signs a vote locally. Pass the result to {@link #vote} or {@link #voteMany} without delay.
   *
   * <p>Never sign two choices for one transaction, because the two signatures get the trustee
   * banned. This method can refuse a second choice only if the ballot already shows the first.
   */
  public Vote signVote(Vote vote, Signer signer, String clusterId) {
    ByteString pinned = Ids.parseClusterId(clusterId);
    GetRulesResponse rules = rules();
    if (!rules.getClusterId().equals(pinned)) {
      throw NodeException.refused(
          Reason.WRONG_CLUSTER.name(), "the node is in cluster " + Ids.hex(rules.getClusterId()));
    }
    Ballot ballot = Ballot.getDefaultInstance();
    try {
      ballot = status(vote.getTxId());
    } catch (NodeException e) {
      if (e.getReason() != Reason.UNKNOWN_TRANSACTION) {
        throw e;
      }
    }
    return vote.signed(signer, rules, ballot);
  }

  /** Returns one ballot, which for a request is only its first try. See {@link #outcome}. */
  public Ballot status(String txId) {
    var request = StatusRequest.newBuilder().setTxId(txId).build();
    return call(VoteServiceGrpc.getStatusMethod(), request).getBallot();
  }

  /** Returns the rules in force, as the node reports them. */
  public GetRulesResponse rules() {
    return call(VoteServiceGrpc.getGetRulesMethod(), GetRulesRequest.getDefaultInstance());
  }

  /**
   * Waits for the certificate or abort proof of the deciding try, and does not verify it. It waits
   * while a request is open, and fails with {@link Reason#UNKNOWN_TRANSACTION} if the request has
   * ended without a ballot. The id of a later try gives the proof of that try.
   */
  public byte[] proof(String txId) {
    if (Ids.isLaterTry(txId)) {
      return ballotProof(txId);
    }
    return connection.retry(
        timeout, (channel, options) -> fetchDecidingProof(channel, options, txId).toByteArray());
  }

  /** Waits for the proof of exactly one ballot. A request's own id names its first try. */
  public byte[] ballotProof(String ballotId) {
    return connection.retry(
        timeout, (channel, options) -> fetchProof(channel, options, ballotId).toByteArray());
  }

  /** Returns one proof for each lie that was found in a ballot or in its later tries. */
  public List<byte[]> evidence(String txId) {
    List<byte[]> proofs = new ArrayList<>(ballotEvidence(txId));
    try {
      for (int number = 2; ; number++) {
        String ballotId = "request-try:" + number + ":" + txId;
        if (Ids.isLaterTry(txId) || ballotId.length() > 128) {
          return proofs;
        }
        proofs.addAll(ballotEvidence(ballotId));
      }
    } catch (NodeException e) {
      if (e.getReason() != Reason.UNKNOWN_TRANSACTION) {
        throw e;
      }
      return proofs;
    }
  }

  /** Follows one transaction from its first event on. */
  public Watch watch(String txId) {
    return watch(WatchRequest.newBuilder().setTxId(txId).build());
  }

  /** Follows the selected events. An empty request selects all from when the iteration begins. */
  public Watch watch(WatchRequest request) {
    return new Watch(connection, request);
  }

  /** Says what the items would do, with their digests and warnings. Nothing is signed. */
  public ReviewResponse review(List<RequestItem> items) {
    var request = ReviewRequest.newBuilder().addAllItems(items).build();
    return call(RequestServiceGrpc.getReviewMethod(), request);
  }

  /** Asks the trustees to approve up to 1,000 items. A request is not an approval. */
  public List<Payment> request(List<RequestItem> items, Duration lifetime) {
    var request =
        CreateRequestsRequest.newBuilder().addAllItems(items).setLifetimeMs(lifetime.toMillis());
    return call(RequestServiceGrpc.getCreateRequestsMethod(), request.build()).getPaymentsList();
  }

  /** Returns everything that waits for this trustee. */
  public List<Payment> inbox() {
    var request =
        ListPaymentsRequest.newBuilder()
            .setScope(PaymentScope.PAYMENT_SCOPE_INBOX)
            .setPageSize(1000);
    List<Payment> payments = new ArrayList<>();
    do {
      var page = call(RequestServiceGrpc.getListPaymentsMethod(), request.build());
      payments.addAll(page.getPaymentsList());
      request.setPageToken(page.getNextPageToken());
    } while (!request.getPageToken().isEmpty());
    return payments;
  }

  /** Returns the requests and the ballots of a transaction id. */
  public GetPaymentResponse payment(String txId) {
    var request = GetPaymentRequest.newBuilder().setTxId(txId).build();
    return call(RequestServiceGrpc.getGetPaymentMethod(), request);
  }

  /** Says what has become of an id, and in its prospect what will. See {@link Verdict#of}. */
  public PaymentOutcome outcome(String txId) {
    GetPaymentResponse found = payment(txId);
    if (!found.hasOutcome()) {
      throw NodeException.refused(
          "UNIMPLEMENTED", "this node reports no outcome: upgrade it to 0.3.0");
    }
    return found.getOutcome();
  }

  /**
   * Waits until nothing is open under the payment's id, and returns both ends. Book only what the
   * verdict says, because anybody can request a cancelled or expired id again. A timeout has the
   * reason {@link Reason#NOT_ENDED}, and the payment can then still be made.
   */
  public Ending waitForOutcome(Payment payment) {
    try {
      return connection.retry(
          timeout,
          (channel, options) ->
              Outcomes.ending(payment, fetchPayment(channel, options, payment.getTxId())));
    } catch (NodeException e) {
      throw e.isRetryable() ? Outcomes.notEnded(payment.getTxId(), e) : e;
    }
  }

  /**
   * Waits as {@link #waitForOutcome} does, and returns only the caller's payment. Its status is
   * CONFIRMED if it is paid, and SUPERSEDED if the id is paid with another value. No other status
   * says that the id stays unpaid.
   */
  public Payment waitForEnd(Payment payment) {
    return Outcomes.endedPayment(waitForOutcome(payment));
  }

  /** Ends the caller's own request before its nonce. The result has the id's prospect. */
  public AnswerResult cancel(Payment payment) {
    var name = RequestName.newBuilder().setTxId(payment.getTxId()).setDigest(payment.getDigest());
    var request = CancelRequestsRequest.newBuilder().addRequests(name).build();
    return accepted(call(RequestServiceGrpc.getCancelRequestsMethod(), request).getResults(0));
  }

  /** Approves exactly this value. The result says what the trustee's policy still waits for. */
  public AnswerResult approve(Payment payment) {
    return answer(RequestAct.REQUEST_ACT_APPROVE, payment, "");
  }

  /**
   * Approves in spite of the payment's stops, which a person must have seen. Any other stop of a
   * colleague stays in force, and the call fails with {@link Reason#DECLINED}.
   */
  public AnswerResult overrule(Payment payment) {
    var name = RequestName.newBuilder().setTxId(payment.getTxId()).setDigest(payment.getDigest());
    var overrule = Overrule.newBuilder().setRequest(name);
    payment.getStopsList().forEach(stop -> overrule.addStopIds(stop.getId()));
    var request = OverruleStopsRequest.newBuilder().addOverrules(overrule).build();
    return accepted(call(RequestServiceGrpc.getOverruleStopsMethod(), request).getResults(0));
  }

  /**
   * Declines a request. The other trustees see the reason. They may still pay it, so read the
   * prospect in the result's outcome.
   */
  public AnswerResult decline(Payment payment, String reason) {
    return answer(RequestAct.REQUEST_ACT_DECLINE, payment, reason);
  }

  /** Takes back this trustee's approval, or the caller's own decline. */
  public AnswerResult withdraw(Payment payment) {
    return answer(RequestAct.REQUEST_ACT_WITHDRAW, payment, "");
  }

  /** Calls any unary method of {@code dev.quorate.v1}, with the same retries. */
  public <Q, A> A call(MethodDescriptor<Q, A> method, Q request) {
    long began = System.nanoTime();
    return connection.retry(
        timeout,
        (channel, options) ->
            ClientCalls.blockingUnaryCall(waitedSince(began, channel), method, options, request));
  }

  /** Keeps a repeated approval from ending a stop that was made since its first attempt. */
  private static Channel waitedSince(long beganNanos, Channel channel) {
    var headers = new Metadata();
    headers.put(
        Metadata.Key.of("quorate-queued-ms", Metadata.ASCII_STRING_MARSHALLER),
        Long.toString(Duration.ofNanos(System.nanoTime() - beganNanos).toMillis()));
    return ClientInterceptors.intercept(
        channel, MetadataUtils.newAttachHeadersInterceptor(headers));
  }

  private static Proof fetchDecidingProof(Channel channel, CallOptions options, String txId) {
    var method = VoteServiceGrpc.getStatusMethod();
    var request = StatusRequest.newBuilder().setTxId(txId).build();
    StatusResponse status;
    try {
      status = ClientCalls.blockingUnaryCall(channel, method, options, request);
    } catch (StatusRuntimeException e) {
      throw Outcomes.statusError(txId, NodeException.from(e));
    }
    String ballotId = Outcomes.decidingBallot(status);
    Proof proof = fetchProof(channel, options, ballotId);
    if (proof.hasAbort() && !status.hasOutcome()) {
      Outcomes.checkLastTry(ballotId, fetchPayment(channel, options, txId));
    }
    return proof;
  }

  private static Proof fetchProof(Channel channel, CallOptions options, String ballotId) {
    var method = VoteServiceGrpc.getGetCertificateMethod();
    var request = GetCertificateRequest.newBuilder().setTxId(ballotId).build();
    var response = ClientCalls.blockingUnaryCall(channel, method, options, request);
    if (!response.hasProof()) {
      throw NodeException.temporary(Reason.NO_PROOF, "the ballot has no proof yet");
    }
    return response.getProof();
  }

  private static GetPaymentResponse fetchPayment(
      Channel channel, CallOptions options, String txId) {
    var method = RequestServiceGrpc.getGetPaymentMethod();
    var request = GetPaymentRequest.newBuilder().setTxId(txId).build();
    return ClientCalls.blockingUnaryCall(channel, method, options, request);
  }

  private List<byte[]> ballotEvidence(String ballotId) {
    var request = GetCertificateRequest.newBuilder().setTxId(ballotId).build();
    return call(VoteServiceGrpc.getGetCertificateMethod(), request).getEvidenceList().stream()
        .map(it -> Proof.newBuilder().setEvidence(it).build().toByteArray())
        .collect(toList());
  }

  private AnswerResult answer(RequestAct act, Payment payment, String reason) {
    var name = RequestName.newBuilder().setTxId(payment.getTxId()).setDigest(payment.getDigest());
    var request =
        AnswerRequestsRequest.newBuilder().setAct(act).addRequests(name).setReason(reason).build();
    return accepted(call(RequestServiceGrpc.getAnswerRequestsMethod(), request).getResults(0));
  }

  private static AnswerResult accepted(AnswerResult result) {
    if (result.hasError()) {
      throw NodeException.refused(result);
    }
    return result;
  }
}
