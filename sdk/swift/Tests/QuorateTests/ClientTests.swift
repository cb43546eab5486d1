import QuorateVerifier
import XCTest

@testable import Quorate

/// These tests use the real gateway of a cluster with one trustee.
final class GatewayTests: XCTestCase {
  func client(_ token: String = "QUORATE_TOKEN") throws -> Client {
    try connect(setting("QUORATE_GATEWAY"), token: setting(token))
  }

  func requested(_ txId: String, _ amount: String) async throws -> Review {
    try await client().request(
      [.payment(txId, payee: "acme", amount: amount, asset: "EUR", memo: "März")],
      lifetime: .seconds(3600))
    let inbox = try await client().inbox()
    return try await client().review(XCTUnwrap(inbox.first { $0.txId == txId }))
  }

  func testTheLargestNumberIsDecidedExactly() async throws {
    let (client, verifier) = try (client(), Verifier(clusterId: setting("CLUSTER_ID")))
    // This id is valid, although a path cannot hold it.
    expect(try await client.vote("..", .number(.max), wait: .confirmed).state, .confirmed)
    expect(try await client.status("..").value, .number(.max))
    let proof = try await client.proof("..")
    expect(try verifier.decision(proof, txId: "..").value, .number(.max))
    XCTAssertThrowsError(try verifier.decision(proof, txId: "other"))
    expect(await failure { try await client.vote("..", .abstain) }, "refused SECOND_CHOICE")

    let all = try await ids(client.events(txId: "..", pastOnly: true))
    let rest = try await ids(client.events(txId: "..", after: XCTUnwrap(all.first), pastOnly: true))
    XCTAssert(all.count > 3 && rest.starts(with: all.dropFirst()))
  }

  func testRefusalsHaveTheirReasons() async throws {
    let reader = try client("QUORATE_READER_TOKEN")
    expect(await failure { try await reader.vote("a", .number(1)) }, "refused WRONG_ROLE")
    expect(await failure { try await reader.status("none") }, "refused UNKNOWN_TRANSACTION")
    expect(await failure { try await reader.account("x").inbox() }, "refused UNKNOWN_ACCOUNT")
    expect(await failure { try await reader.pause() }, #"notPaused [""]"#)
    let stranger = try connect(setting("QUORATE_GATEWAY"))
    expect(await failure { try await stranger.inbox() }, "refused UNAUTHENTICATED")
    let untrusted = try connect(setting("QUORATE_TLS_GATEWAY"))
    expect(await failure { try await untrusted.inbox() }, "refused TLS_REFUSED")
  }

  func testAnApprovalCoversOnlyTheWarningsThatWereShown() async throws {
    let (client, old) = try await (client(), requested("hosting", "712.35"))
    expect(old.payment.amount, "712.35")
    expect(old.payment.request?.memo, "März")
    guard case .approved = try await client.approve(requested("twin", "712.35")) else {
      return XCTFail("the payment is not approved")
    }
    for try await event in client.events(txId: "twin") where event.state == .confirmed { break }
    let verifier = try Verifier(clusterId: setting("CLUSTER_ID"))
    expect(try await verifier.decision(client.proof("twin"), txId: "twin").payment?.units, "71235")

    expect(await failure { try await client.approve(old) }, "refused REVIEW_OUTDATED")
    guard case .approved = try await client.approve(client.review(old.payment)) else {
      return XCTFail("the payment is not approved after a new review")
    }
  }

  func testAnApprovalIsOnlyForTheReviewedValue() async throws {
    _ = try await requested("chairs", "603")
    let own = try await client().review(
      .payment("chairs", payee: "acme", amount: "6", asset: "EUR"))
    expect(own.others.count, 1)
    expect(await failure { try await client().approve(own) }, "refused UNKNOWN_REQUEST")
  }

  func testAPaidRivalIsNotOnesOwnPayment() async throws {
    let (client, own) = try await (client(), requested("contested", "31").payment)
    var brief = client
    brief.timeout = .milliseconds(300)
    try await client.cancel(own)
    expect(try await client.waitForEnd(own).status, "CANCELLED")
    expect(await failure { try await client.proof("contested") }, "refused UNKNOWN_TRANSACTION")
    try await client.decline(requested("contested", "31").payment, reason: "no")
    expect(await failure { try await brief.waitForEnd(own) }, "unavailable NOT_ENDED")
    let rival = RequestItem.payment("contested", payee: "acme", amount: "32", asset: "EUR")
    try await client.request([rival])
    expect(await failure { try await brief.waitForEnd(own) }, "unavailable NOT_ENDED")
    let review = try await client.review(rival)
    _ = try await client.approve(review)
    expect(try await client.waitForEnd(own).status, "SUPERSEDED")
    expect(try await client.outcome("contested").digest, review.payment.digest)
  }

  func testACorrectedRequestIsNotBookedAsCancelled() async throws {
    let (client, own) = try await (client(), requested("po-7", "125").payment)
    expect(try await client.cancel(own).outcome?.prospect?.kind, .notNow)
    expect(try await client.waitForOutcome(own).verdict, .notFinal)
    let corrected = try await requested("po-7", "12.50")
    _ = try await client.approve(corrected)
    expect(try await client.waitForEnd(own).status, "SUPERSEDED")
    let ending = try await client.waitForOutcome(own)
    expect(ending.payment.status, "CANCELLED")
    expect(ending.verdict, .otherValuePaid)
    expect(ending.outcome.prospect?.value, corrected.payment.value)
    expect(ending.paid?.amount, "12.50")
    do {
      try await client.decline(corrected.payment, reason: "too late")
      XCTFail("a paid request was declined")
    } catch QuorateError.refused(let problem) {
      expect(problem.outcome?.verdict(for: corrected.payment), .paid)
    }

    // Neither an older node nor a later one makes an unpaid id look final.
    let old = #"{"status":"FAILED","ended":true,"digest":"","ballotId":"","failure":""}"#
    expect(try (decode(Data(old.utf8)) as Outcome).verdict(for: own), .notFinal)
    expect(try decode(Data(#"["PROSPECT_KIND_LATER"]"#.utf8)), [Prospect.Kind.unknown])
  }

  func testAnApprovalDoesNotOverruleADecline() async throws {
    let review = try await requested("desks", "604")
    try await client("QUORATE_APPROVER_TOKEN").decline(review.payment, reason: "not ordered")
    expect(await failure { try await client().approve(review) }, "refused REVIEW_OUTDATED")
    let again = try await client().review(review.payment)
    expect(await failure { try await client().approve(again) }, "refused DECLINED")
    expect(again.payment.stops?.map(\.caller), ["ann"])
    try await client("QUORATE_APPROVER_TOKEN").decline(review.payment, reason: "fraud")
    expect(await failure { try await client().overrule(again) }, "refused DECLINED")
    guard case .approved = try await client().overrule(client().review(review.payment)) else {
      return XCTFail("the stop that was seen is not overruled")
    }
  }

  func testAHeldApprovalIsNoSuccess() async throws {
    let (ann, review) = try await (client("QUORATE_APPROVER_TOKEN"), requested("roof", "1500"))
    guard case .needsPasskey(let link, _) = try await ann.approve(review) else {
      return XCTFail("no passkey is asked for")
    }
    expect(link.absoluteString, try setting("QUORATE_GATEWAY") + "/payment?tx_id=roof")
    expect(try ann.account("base").page("roof").path, "/accounts/base/payment")
    expect(try await ann.payments("roof").first?.approvedBy, [])

    // The same payment, as a rule without passkeys would hold it.
    let chunks = try ann.transport.send(ann.link("v1/payments", ["scope": "open", "text": "roof"]))
    let page = String(decoding: try await chunks.reduce(Data(), +), as: UTF8.self)
    let payment = try page[XCTUnwrap(page.firstRange(of: "[{")).lowerBound...]
      .dropFirst().components(separatedBy: #"],"total""#)[0]
      .replacingOccurrences(of: #""needsPasskeys":true"#, with: #""needsPasskeys":false"#)
    let script = try await Script([
      "/v1/requests/approvals": [
        Reply(body: #"{"results":[{"held":"bob","payment":\#(payment)}]}"#)
      ]
    ])
    guard case .held(_, waitsFor: "bob") = try await script.client.approve(review) else {
      return XCTFail("the approval is not held")
    }
  }

  func testAPauseTakesAnyReason() async throws {
    try await client().pause(reason: "stolen\n\u{202e}" + String(repeating: "€", count: 200))
    expect(await failure { try await client().vote("paused", .number(1)) }, "refused PAUSED")
    let resumed: [String: Bool] = try await client("QUORATE_OPERATOR_TOKEN")
      .call("resume", body: [String: String]())
    expect(resumed, ["wasPaused": true])
  }
}

func ids(_ events: Events) async throws -> [String] {
  try await events.reduce(into: []) { $0.append($1.id) }
}

/// These tests use scripted answers.
final class FaultTests: XCTestCase {
  func event(_ id: String) -> String {
    let body = #"{"revision":"\#(UInt64.max)","timeMs":"1","txId":"ü"}"#
    return "id: \(id)\ndata: {\"id\":\"\(id)\",\"event\":\(body)}\n\n"
  }

  func testTheSameVoteIsRepeatedAsAdvised() async throws {
    let script = try await Script([
      "/v1/ballot/votes": [
        .error(429, "RATE_LIMITED", retryAfter: 1), Reply(status: 502, body: "<html>"),
        Reply(body: "{", end: "cut"), .error(504, "DEADLINE_EXCEEDED"),
      ]
    ])
    let start = ContinuousClock.now
    expect(try await script.client.vote("again", .number(7), wait: .decided).value, .number(7))
    XCTAssertGreaterThan(start.duration(to: .now), .seconds(1))
    let call = #"/v1/ballot/votes?tx_id=again&wait=decided {"number":"7"}"#
    expect(try await script.calls(), Array(repeating: call, count: 5))
  }

  func testOtherFailuresAreNeitherRepeatedNorFollowed() async throws {
    let target = try await Script([:])
    let moved = ["Location": target.url + "/v1/payments"]
    let cases: [(Reply, String)] = [
      (.error(429, "TOO_MANY_UNSTARTED"), "refused TOO_MANY_UNSTARTED"),
      (.error(500, "INTERNAL"), "refused INTERNAL"),
      (.error(503, "QUARANTINE", retryAfter: 86400), "unavailable QUARANTINE"),
      (Reply(body: "<html>"), "badResponse"),
      (
        Reply(status: 401, headers: ["WWW-Authenticate": "Basic realm=\"a\""]),
        "refused NODE_UNREACHABLE"
      ),
      (Reply(status: 302, headers: moved), "refused NODE_UNREACHABLE"),
      (Reply(status: 307, headers: moved, body: "moved"), "refused NODE_UNREACHABLE"),
    ]
    for (reply, wanted) in cases {
      let script = try await Script(["/v1/payments": [reply]])
      expect(await failure { try await script.client.inbox() }, wanted)
    }
    expect(try await target.calls(), [])
  }

  func testATimeoutAndACancellationEndACall() async throws {
    let hang = Reply(body: "half", end: "hang")
    var script = try await Script(["/v1/ballot/proof": [hang, hang]])
    let task = Task { [client = script.client] in try await client.ballotProof("a") }
    script.client.timeout = .milliseconds(200)
    expect(
      await failure { try await script.client.ballotProof("a") }, "unavailable DEADLINE_EXCEEDED")
    task.cancel()
    expect(await failure { try await task.value }, "CancellationError")
    _ = try await script.calls()
  }

  func testAProofIsThatOfTheDecidingTry() async throws {
    func outcome(_ status: String, _ ballotId: String) -> Reply {
      let rest = #""ended":false,"digest":"","failure":"""#
      return Reply(body: #"{"outcome":{"status":"\#(status)","ballotId":"\#(ballotId)",\#(rest)}}"#)
    }
    let script = try await Script([
      "/v1/payment": [
        outcome("COLLECTING", "a"), outcome("SUBMITTED", "a"),
        outcome("SUBMITTED", "request-try:2:a"),
      ],
      "/v1/ballot/proof": [.error(404, "NO_PROOF"), Reply(body: "proof")],
    ])
    expect(try await script.client.proof("a"), Data("proof".utf8))
    expect(try await script.calls().last, "/v1/ballot/proof?tx_id=request-try%3A2%3Aa ")
  }

  func testTheInboxHasAllPages() async throws {
    let pages = ["a+b=", ""].map { Reply(body: #"{"payments":[],"nextPageToken":"\#($0)"}"#) }
    let script = try await Script(["/v1/payments": pages])
    _ = try await script.client.inbox()
    expect(try await script.calls().map { $0.contains("token=a%2Bb%3D&") }, [false, true])
  }

  func testEventsResumeAfterACut() async throws {
    let script = try await Script([
      "/v1/events": [
        Reply(body: "id: 5.0\n\n"),
        Reply(body: event("5.1") + event("5.2").dropLast(9), end: "cut"),
        .error(502, "NODE_UNREACHABLE"),
        Reply(body: event("5.2") + "data: \(Reply.error(503, "SHUTTING_DOWN").body)\n\n"),
        Reply(body: ":\n\ndata: {\"message\":{}}\n\n" + event("6.1"), end: "hang"),
      ]
    ])
    var seen: [String] = []
    for try await event in script.client.events().prefix(3) {
      seen.append(event.id)
      expect(event.revision, .max)
    }
    expect(seen, ["5.1", "5.2", "6.1"])
    let again = ["5.0", "5.1", "5.1", "5.2"].map { "/v1/events?after=\($0) " }
    expect(try await script.calls(), ["/v1/events "] + again)
  }

  func testACutIsNotTheEndOfThePast() async throws {
    let refusal = Reply(body: "data: \(Reply.error(500, "STORE_TAMPERING").body)\n\n")
    let replies = [Reply(body: event("1.1"), end: "cut"), Reply(body: event("1.2")), refusal]
    let events = try await Script(["/v1/events": replies]).client.events(pastOnly: true)
    expect(try await ids(events), ["1.1", "1.2"])
    expect(await failure { try await ids(events) }, "refused STORE_TAMPERING")
  }

  func testAPauseCoversAllAccountsAndNamesTheUnconfirmedOnes() async throws {
    let (paused, down) = (Reply(body: #"{"paused":{}}"#), Reply.error(500, "INTERNAL"))
    let script = try await Script([
      "/v1/accounts": [Reply(body: #"{"accounts":["a","b","c"]}"#), down],
      "/v1/pause": [down], "/accounts/b/v1/pause": [paused, paused],
      "/accounts/c/v1/pause": [Reply(body: "{}")],
    ])
    expect(await failure { try await script.client.pause() }, #"notPaused ["a", "c"]"#)
    expect(await failure { try await script.client.account("b").pause() }, #"notPaused ["*"]"#)
    expect(try await script.calls().filter { $0.contains("/pause") }.count, 4)
  }

  /// No call is made here, because a client connects only when it is used.
  func testATokenIsKeptFromOthers() async throws {
    for url in ["http://pay.invalid", "http://127.0.0.1.invalid", "https://localhost/accounts/b"] {
      expect(await failure { try connect(url) }, "invalidInput")
    }
    expect(await failure { try connect("https://localhost", token: "a\r\nb") }, "invalidInput")
    XCTAssertFalse("\(try connect("http://[::1]:1"))".contains("secret"))
    let url = try XCTUnwrap(URL(string: "http://localhost"))
    var environment = ["http_proxy": "proxy.invalid"]
    XCTAssertThrowsError(try Transport(url: url, token: "a", environment: environment))
    environment["no_proxy"] = "other, localhost"
    XCTAssertNoThrow(try Transport(url: url, token: "a", environment: environment))
  }
}
