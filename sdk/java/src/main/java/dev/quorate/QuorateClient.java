package dev.quorate;

import static java.util.stream.Collectors.toList;

import com.google.protobuf.ByteString;
import dev.quorate.internal.Ids;
import dev.quorate.v1.AnswerRequestsRequest;
import dev.quorate.v1.AnswerResult;
import dev.quorate.v1.Ballot;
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
import dev.quorate.v1.PaymentScope;
import dev.quorate.v1.Proof;
import dev.quorate.v1.RequestAct;
import dev.quorate.v1.RequestItem;
import dev.quorate.v1.RequestName;
import dev.quorate.v1.RequestServiceGrpc;
import dev.quorate.v1.ReviewRequest;
import dev.quorate.v1.ReviewResponse;
import dev.quorate.v1.StatusRequest;
import dev.quorate.v1.VoteServiceGrpc;
import dev.quorate.v1.WatchRequest;
import io.grpc.ManagedChannel;
import io.grpc.MethodDescriptor;
import io.grpc.stub.ClientCalls;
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

  /** Returns the ballot of a transaction. */
  public Ballot status(String txId) {
    var request = StatusRequest.newBuilder().setTxId(txId).build();
    return call(VoteServiceGrpc.getStatusMethod(), request).getBallot();
  }

  /** Returns the rules in force, as the node reports them. */
  public GetRulesResponse rules() {
    return call(VoteServiceGrpc.getGetRulesMethod(), GetRulesRequest.getDefaultInstance());
  }

  /** Waits for a ballot's decision certificate or abort proof. It does not verify the proof. */
  public byte[] proof(String txId) {
    var method = VoteServiceGrpc.getGetCertificateMethod();
    var request = GetCertificateRequest.newBuilder().setTxId(txId).build();
    return connection.retry(
        timeout,
        (channel, options) -> {
          var response = ClientCalls.blockingUnaryCall(channel, method, options, request);
          if (!response.hasProof()) {
            throw NodeException.temporary(Reason.NO_PROOF, "the ballot has no proof yet");
          }
          return response.getProof().toByteArray();
        });
  }

  /** Returns one proof for each lie that was found in a ballot. */
  public List<byte[]> evidence(String txId) {
    var request = GetCertificateRequest.newBuilder().setTxId(txId).build();
    return call(VoteServiceGrpc.getGetCertificateMethod(), request).getEvidenceList().stream()
        .map(it -> Proof.newBuilder().setEvidence(it).build().toByteArray())
        .collect(toList());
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

  /** Declines a request. The other trustees see the reason. */
  public AnswerResult decline(Payment payment, String reason) {
    return answer(RequestAct.REQUEST_ACT_DECLINE, payment, reason);
  }

  /** Takes back this trustee's approval, or the caller's own decline. */
  public AnswerResult withdraw(Payment payment) {
    return answer(RequestAct.REQUEST_ACT_WITHDRAW, payment, "");
  }

  /** Calls any unary method of {@code dev.quorate.v1}, with the same retries. */
  public <Q, A> A call(MethodDescriptor<Q, A> method, Q request) {
    return connection.retry(
        timeout,
        (channel, options) -> ClientCalls.blockingUnaryCall(channel, method, options, request));
  }

  private AnswerResult answer(RequestAct act, Payment payment, String reason) {
    var name = RequestName.newBuilder().setTxId(payment.getTxId()).setDigest(payment.getDigest());
    var request =
        AnswerRequestsRequest.newBuilder().setAct(act).addRequests(name).setReason(reason).build();
    return accepted(call(RequestServiceGrpc.getAnswerRequestsMethod(), request).getResults(0));
  }

  private static AnswerResult accepted(AnswerResult result) {
    if (result.hasError()) {
      throw NodeException.refused(result.getError().getReason(), result.getError().getMessage());
    }
    return result;
  }
}
