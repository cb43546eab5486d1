package dev.quorate;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.protobuf.ByteString;
import com.sun.net.httpserver.HttpServer;
import dev.quorate.callback.Answer;
import dev.quorate.callback.Callback;
import dev.quorate.proof.Fact;
import dev.quorate.proof.ProofException;
import dev.quorate.proof.Verifier;
import dev.quorate.testing.DevCluster;
import dev.quorate.v1.BallotState;
import dev.quorate.v1.BoardEvent;
import dev.quorate.v1.Payment;
import dev.quorate.v1.ProspectKind;
import dev.quorate.v1.RequestChange;
import dev.quorate.v1.WatchRequest;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorCompletionService;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.MethodOrderer;
import org.junit.jupiter.api.Order;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestMethodOrder;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;

/** The scenario that sdk/README.md describes, on a real cluster. */
@Timeout(240)
@TestMethodOrder(MethodOrderer.OrderAnnotation.class)
class ClusterTest {
  private static final BallotState CONFIRMED = BallotState.BALLOT_STATE_CONFIRMED;

  @AutoClose private static DevCluster cluster;
  @AutoClose private final QuorateClient one = connect(cluster.config("node1"));
  @AutoClose private final QuorateClient two = connect(cluster.config("node2"));

  @AutoClose("shutdownNow")
  private final ExecutorService background = Executors.newCachedThreadPool();

  private final Verifier verifier = new Verifier(cluster.getClusterId());

  @BeforeAll
  static void start() throws Exception {
    cluster = DevCluster.start("--nodes", "3", "--processes");
  }

  /** Runs first, because a node with few ballots starts sooner. */
  @Test
  @Order(1)
  void paymentIsMadeInItsSecondTry() throws Exception {
    Payment payment = request(one, "inv-30", 30);
    one.approve(payment);
    final var ended = background.submit(() -> one.waitForEnd(payment));
    final var proof = background.submit(() -> one.proof("inv-30"));
    cluster.control("kill", "node1");
    two.approve(payment);
    awaitChange("inv-30", RequestChange.REQUEST_CHANGE_RELEASED);
    two.withdraw(payment);
    awaitChange("inv-30", RequestChange.REQUEST_CHANGE_LAPSED);
    assertNotEnded(payment);
    two.approve(payment);
    cluster.control("start", "node1");

    String second = "request-try:2:inv-30";
    assertEquals("CONFIRMED", ended.get().getStatus());
    assertEquals(second, one.outcome("inv-30").getBallotId());
    assertEquals(second, verifier.verifyCertificate(proof.get(), "inv-30").getTxId());
    assertEquals(second, verifier.verifyCertificate(one.proof(second), second).getTxId());
    assertThrows(ProofException.class, () -> verifier.verifyCertificate(proof.get(), "inv-3"));
    assertInstanceOf(Fact.Abort.class, verifier.verify(one.ballotProof("inv-30")));
    assertEquals(List.of(), one.evidence("inv-30"));
  }

  @Test
  void tooManyWatchesAreReportedAndDeclineArrives() throws Exception {
    final Payment payment = request(two, "crowded", 1);
    var ended = new ExecutorCompletionService<Boolean>(background);
    List<Watch> watches = IntStream.range(0, 1025).mapToObj(at -> two.watch("silent")).toList();
    watches.forEach(watch -> ended.submit(watch::hasNext));
    Throwable refusal = assertThrows(ExecutionException.class, ended.take()::get).getCause();
    assertTrue(refusal.getMessage().contains("TOO_MANY_WATCHES"), refusal.getMessage());
    assertEquals(1, two.decline(payment, "no").getPayment().getRequest().getDeclinesCount());
    watches.forEach(Watch::close);
  }

  @Test
  void paidRivalIsNotOnesOwnPayment() {
    Payment own = request(two, "contested", 1);
    two.cancel(own);
    assertEquals("CANCELLED", two.waitForEnd(own).getStatus());
    assertRefused(Reason.UNKNOWN_TRANSACTION, () -> two.proof("contested"));

    // A repeated request returns when that node has seen it, so neither decline comes too early.
    request(two, "contested", 1);
    request(one, "contested", 1);
    one.decline(own, "no");
    assertEquals("DECLINED", two.decline(own, "no").getPayment().getStatus());
    assertNotEnded(own);

    Payment rival = request(one, "contested", 2);
    one.approve(rival);
    two.approve(rival);
    assertEquals("SUPERSEDED", two.waitForEnd(own).getStatus());
    assertEquals("CONFIRMED", two.waitForEnd(rival).getStatus());
  }

  @Test
  void correctedRequestIsNotBookedAsCancelled() {
    Payment own = request(two, "po-7", 120_500);
    assertEquals(
        ProspectKind.PROSPECT_KIND_NOT_NOW, two.cancel(own).getOutcome().getProspect().getKind());
    assertEquals(Verdict.NOT_FINAL, two.waitForOutcome(own).getVerdict());

    Payment corrected = request(two, "po-7", 12_050);
    assertNotEnded(own);
    one.approve(corrected);
    two.approve(corrected);
    assertEquals("SUPERSEDED", two.waitForEnd(own).getStatus());
    assertEquals(Verdict.PAID, two.waitForOutcome(corrected).getVerdict());
    Ending ending = two.waitForOutcome(own);
    assertEquals("CANCELLED", ending.getPayment().getStatus());
    assertEquals(Verdict.OTHER_VALUE_PAID, ending.getVerdict());
    assertEquals(12_050, ending.getOutcome().getProspect().getValue().getNumber());
    assertEquals(corrected.getDigest(), ending.getPaid().orElseThrow().getDigest());
    var refusal = assertThrows(NodeException.class, () -> two.decline(corrected, "too late"));
    assertEquals(Verdict.PAID, Verdict.of(refusal.getOutcome().orElseThrow(), corrected));
  }

  @Test
  void nodeIsKilled() throws Exception {
    WatchRequest fromStart = WatchRequest.newBuilder().setFromRevision(1).build();
    Watch events = one.watch(fromStart);
    Vote vote = Vote.number("pallets", 42);
    final var waiting = background.submit(() -> one.vote(vote, Wait.CONFIRMED));
    final var seen = until(events, "pallets", BallotState.BALLOT_STATE_COLLECTING);

    cluster.control("kill", "node1");
    var votes =
        IntStream.rangeClosed(0, 1100)
            .mapToObj(i -> Vote.number(i == 0 ? "pallets" : "many-" + i, i))
            .toList();
    final var many = background.submit(() -> one.voteMany(votes));
    Signer signer = Signer.fromKeyFile(cluster.voteKey("node2"));
    two.vote(two.signVote(vote, signer, cluster.getClusterId()), Wait.RECORDED);
    cluster.control("start", "node1");

    assertEquals(CONFIRMED, waiting.get().getState());
    assertRefused(Reason.SECOND_CHOICE, many.get().get(0)::getOrThrow);
    for (int i = 1; i < votes.size(); i++) {
      assertEquals("many-" + i, many.get().get(i).getOrThrow().getTxId());
    }
    assertEquals(
        42, verifier.verifyCertificate(one.proof("pallets"), "pallets").getValue().getNumber());
    seen.addAll(until(events, "pallets", CONFIRMED));
    assertEquals(until(one.watch(fromStart), "pallets", CONFIRMED), seen);
    assertRefused(Reason.SECOND_CHOICE, () -> one.vote(Vote.abstain("pallets"), Wait.RECORDED));
    assertRefused(
        Reason.SECOND_CHOICE, () -> two.signVote(votes.get(0), signer, cluster.getClusterId()));
    assertRefused(Reason.WRONG_CLUSTER, () -> two.signVote(vote, signer, "0".repeat(64)));
  }

  @Test
  void personAndCallbackApproveRequest() throws Exception {
    var items = List.of(Vote.number("rent", 7).toItem("March"));
    Payment payment = two.request(items, Duration.ofDays(1)).get(0);
    assertEquals(payment.getDigest(), two.review(items).getReviews(0).getPayment().getDigest());
    assertTrue(two.inbox().stream().anyMatch(it -> it.getTxId().equals("rent")));
    assertEquals(
        "late", two.decline(payment, "late").getPayment().getRequest().getDeclines(0).getReason());
    assertEquals(0, two.withdraw(payment).getPayment().getRequest().getDeclinesCount());
    Payment other = payment.toBuilder().setDigest(ByteString.copyFrom(new byte[32])).build();
    assertThrows(NodeException.class, () -> two.approve(other));
    two.approve(payment);

    HttpServer server = startCallback();
    try {
      until(two.watch("rent"), "rent", CONFIRMED);
    } finally {
      server.stop(0);
    }
    assertEquals(List.of("node2", "node3"), two.payment("rent").getPayments(0).getApprovedByList());
  }

  @Test
  void repeatedJobDoesNotOverruleColleague() {
    Config own = cluster.config("node2");
    Path cert = own.getCert().resolveSibling("operator.crt");
    Path key = own.getKey().resolveSibling("operator.key");
    try (var colleague = connect(new Config(own.getEndpoint(), own.getCacert(), cert, key))) {
      var items = List.of(Vote.number("payout", 901).toItem(""));
      Payment payment = two.request(items, Duration.ofDays(1)).get(0);
      two.approve(payment);
      Payment seen = colleague.decline(payment, "fraud").getPayment();
      assertRefused(Reason.DECLINED, () -> two.approve(seen));
      assertEquals(List.of("node2"), two.overrule(seen).getPayment().getApprovedByList());
      colleague.decline(payment, "fraud");
      assertRefused(Reason.DECLINED, () -> two.overrule(seen));
    }
  }

  @Test
  void certificateIsReplaced() throws Exception {
    Config own = cluster.config("node1");
    try (var idle = connect(own)) {
      idle.vote(Vote.number("renewed", 1), Wait.RECORDED);
      Watch events = one.watch("renewed");
      events.next();
      Process script =
          new ProcessBuilder(
                  "../replace-certificate", cluster.getDirectory().toString(), own.getEndpoint())
              .start();
      assertEquals(0, script.waitFor(), new String(script.getErrorStream().readAllBytes()));
      two.vote(Vote.number("renewed", 1), Wait.RECORDED);
      until(events, "renewed", CONFIRMED);
      assertEquals(CONFIRMED, idle.status("renewed").getState());
    }
  }

  @Test
  void clientOutlivesItsFilesAndTakesNewCa() throws IOException {
    Config own = cluster.config("node1");
    Path link = cluster.getDirectory().resolve("link");
    Files.createSymbolicLink(link, Path.of("node1/node1-clients-ca.crt"));
    try (var client = connect(new Config(own.getEndpoint(), link, own.getCert(), own.getKey()))) {
      Files.delete(link);
      assertRefused(Reason.TLS_REFUSED, client::rules);
      Files.createSymbolicLink(link, own.getCacert());
      client.rules();
    }
  }

  @Test
  void mistakesFailWithoutRetries() {
    Config own = cluster.config("node1");
    Path otherKey = cluster.config("node2").getKey();
    assertThrows(
        ConfigException.class,
        () -> connect(new Config(own.getEndpoint(), own.getCacert(), own.getCert(), otherKey)));
    Path otherCa = cluster.getDirectory().resolve("node1/node1-clients-ca.crt");
    try (var client =
        connect(new Config(own.getEndpoint(), otherCa, own.getCert(), own.getKey()))) {
      assertRefused(Reason.TLS_REFUSED, client::rules);
    }
    assertThrows(IllegalArgumentException.class, () -> Vote.number("negative", -1));
  }

  @Test
  void callForAnotherClusterIsRefused() {
    Config own = cluster.config("node1");
    assertEquals(cluster.getClusterId(), own.getClusterId());
    var other =
        new Config(own.getEndpoint(), own.getCacert(), own.getCert(), own.getKey(), "0".repeat(64));
    try (var client = connect(other)) {
      assertRefused(
          Reason.WRONG_CLUSTER, () -> client.vote(Vote.number("astray", 1), Wait.RECORDED));
      assertRefused(Reason.WRONG_CLUSTER, () -> client.watch("astray").next());
    }
  }

  /** Runs last, because it gets node3 banned. */
  @Test
  @Order(Integer.MAX_VALUE)
  void dissenterIsConvicted() throws Exception {
    try (var three = connect(cluster.config("node3"))) {
      three.vote(Vote.data("split", new byte[] {2}), Wait.RECORDED);
    }
    one.vote(Vote.number("split", 1), Wait.RECORDED);
    two.vote(Vote.number("split", 1), Wait.RECORDED);
    cluster.control("kill", "node3");
    Config own = cluster.config("node1");
    String deadFirst = cluster.config("node3").getEndpoint() + ", " + own.getEndpoint();
    try (var client =
        connect(new Config(deadFirst, own.getCacert(), own.getCert(), own.getKey()))) {
      assertInstanceOf(Fact.Abort.class, verifier.verify(client.proof("split")));
      Fact fact = verifier.verify(client.evidence("split").get(0));
      assertEquals("node3", assertInstanceOf(Fact.Misbehaviour.class, fact).getNodeId());
    }
  }

  /** Gives node3 a policy with a callback that approves the value 7. */
  private static HttpServer startCallback() throws IOException {
    String secret = "whsec_" + "abcd".repeat(11);
    var callback =
        new Callback(
            secret, it -> it.getValue().equals("7") ? Answer.approve() : Answer.hold("unknown"));
    HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
    server.createContext(
        "/",
        exchange -> {
          var reply =
              callback.handle(
                  exchange.getRequestHeaders()::getFirst, exchange.getRequestBody().readAllBytes());
          reply.getHeaders().forEach(exchange.getResponseHeaders()::add);
          exchange.sendResponseHeaders(reply.getStatus(), reply.getBody().length);
          exchange.getResponseBody().write(reply.getBody());
          exchange.close();
        });
    server.start();
    Path data = cluster.getDirectory().resolve("node3/data");
    Path secretFile = Files.writeString(Files.createTempFile(data, "secret", ""), secret);
    String policy =
        String.format(
            "rule = [{ name = 'all', kind = 'any', result = 'allow' }]%n"
                + "callback.accounts = { url = 'http://127.0.0.1:%d', secret_path = '%s' }",
            server.getAddress().getPort(), secretFile);
    Files.move(Files.writeString(data.resolve("draft"), policy), data.resolve("policy.toml"));
    return server;
  }

  private static Payment request(QuorateClient client, String txId, long number) {
    return client.request(List.of(Vote.number(txId, number).toItem("")), Duration.ofDays(1)).get(0);
  }

  private void awaitChange(String txId, RequestChange change) {
    try (Watch events = two.watch(txId)) {
      BoardEvent event = events.next();
      while (event.getRequestChanged().getChange() != change) {
        event = events.next();
      }
    }
  }

  private void assertNotEnded(Payment payment) {
    QuorateClient brief = two.withTimeout(Duration.ofMillis(300));
    assertRefused(Reason.NOT_ENDED, () -> brief.waitForEnd(payment));
    assertTrue(
        assertThrows(NodeException.class, () -> brief.proof(payment.getTxId())).isRetryable());
  }

  private static QuorateClient connect(Config config) {
    return QuorateClient.connect(config).withTimeout(Duration.ofMinutes(2));
  }

  private static List<BoardEvent> until(Watch events, String txId, BallotState state) {
    List<BoardEvent> seen = new ArrayList<>();
    while (true) {
      BoardEvent event = events.next();
      seen.add(event);
      if (event.getTxId().equals(txId) && event.getStateChanged().getTo() == state) {
        return seen;
      }
    }
  }

  private static void assertRefused(Reason reason, Executable call) {
    NodeException error = assertThrows(NodeException.class, call);
    assertEquals(reason, error.getReason(), error.getMessage());
  }
}
