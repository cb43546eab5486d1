import Foundation

extension Client {
  /// Asks the trustees to approve up to 1,000 items, by default within 7 days. If one item is
  /// refused, nothing is requested. A request is not an approval.
  @discardableResult
  public func request(_ items: [RequestItem], lifetime: Duration? = nil) async throws -> [Payment] {
    let seconds = lifetime?.components.seconds
    guard seconds ?? 1 > 0 else {
      throw QuorateError.invalidInput("a request's lifetime must be at least 1 s")
    }
    let query = ["lifetime_ms": seconds.map { "\($0)000" }]
    return try await (call("requests", query, body: ["items": items]) as Page).payments
  }

  /// Returns everything that waits for this trustee on this account.
  public func inbox() async throws -> [Payment] {
    var payments: [Payment] = []
    var token = ""
    repeat {
      let query = ["scope": "inbox", "page_size": "1000", "page_token": token]
      let page: Page = try await call("payments", query)
      payments += page.payments
      token = page.nextPageToken ?? ""
    } while !token.isEmpty
    return payments
  }

  /// Returns the requests of a transaction id, of any age, with the open ones first.
  public func payments(_ txId: String) async throws -> [Payment] {
    try await (call("payment", ["tx_id": txId]) as Page).payments
  }

  /// Says what an item would do, and what speaks against it. Nothing is signed.
  public func review(_ item: RequestItem) async throws -> Review {
    struct Answer: Decodable {
      let reviews: [ItemResult]
      let warnings: [Warning]
    }
    let answer: Answer = try await call("requests/review", body: ["items": [item]])
    guard let result = answer.reviews.first, let payment = result.payment else {
      throw failure(of: answer.reviews)
    }
    return Review(
      payment: payment, warnings: payment.warnings + answer.warnings + payment.signals,
      others: result.others ?? [], refusal: result.error)
  }

  /// Reviews exactly the value of a payment, such as one from the inbox.
  public func review(_ payment: Payment) async throws -> Review {
    guard let value = payment.value else {
      throw QuorateError.invalidInput("\(payment.txId) has no value to review")
    }
    let review = try await review(.value(payment.txId, value, memo: payment.request?.memo ?? ""))
    guard review.payment.digest == payment.digest else {
      throw QuorateError.badResponse(
        "the review of \(payment.txId) is for another request. Use the client of its account")
    }
    return review
  }

  /// Approves exactly what was reviewed. The node refuses with `REVIEW_OUTDATED` if it has found a
  /// further decisive warning, and with `DECLINED` after a decline or a colleague's withdrawal.
  public func approve(_ review: Review) async throws -> Approval {
    try await approval("requests/approvals", Answers(requests: [name(of: review)]))
  }

  /// Approves in spite of `review.payment.stops`, which a person must have seen. Any other stop of
  /// a colleague stays in force, and the node refuses.
  public func overrule(_ review: Review) async throws -> Approval {
    let stopIds = (review.payment.stops ?? []).map(\.id)
    let overrule = Overrule(request: name(of: review), stopIds: stopIds)
    return try await approval("requests/overrules", ["overrules": [overrule]])
  }

  private func name(of review: Review) -> RequestName {
    let shown = ["reasons": review.warnings.map(\.reason)]
    return RequestName(txId: review.payment.txId, digest: review.payment.digest, shown: shown)
  }

  private func approval(_ route: String, _ body: some Encodable & Sendable) async throws -> Approval
  {
    let (payment, held) = try await answer(route, body)
    if held.isEmpty { return .approved(payment) }
    return payment.needsPasskeys
      ? .needsPasskey(try page(payment.txId), waitsFor: held) : .held(payment, waitsFor: held)
  }

  /// Declines a request. The other trustees see the reason, which is one line of up to 256 bytes.
  /// They may still pay it, so read the prospect in the result's `outcome`.
  @discardableResult
  public func decline(_ payment: Payment, reason: String) async throws -> Payment {
    let name = RequestName(txId: payment.txId, digest: payment.digest)
    let body = Answers(requests: [name], act: "REQUEST_ACT_DECLINE", reason: reason)
    return try await answer("requests/answers", body).0
  }

  /// Ends the caller's own request before its nonce. The result's `outcome` has the id's prospect.
  @discardableResult
  public func cancel(_ payment: Payment) async throws -> Payment {
    let name = RequestName(txId: payment.txId, digest: payment.digest)
    return try await answer("requests/cancellations", Answers(requests: [name])).0
  }

  /// Waits as ``waitForOutcome(_:)`` does, and returns the caller's payment. Its status is
  /// `CONFIRMED` if it is paid, and `SUPERSEDED` if the id is paid with another value. No other
  /// status says that the id stays unpaid.
  public func waitForEnd(_ payment: Payment) async throws -> Payment {
    let ending = try await waitForOutcome(payment)
    var ended = ending.payment
    ended.outcome = ending.outcome
    switch ending.verdict {
    case .paid: ended.status = "CONFIRMED"
    case .otherValuePaid: ended.status = "SUPERSEDED"
    case .neverPaid, .notFinal: break
    }
    return ended
  }

  /// Waits until nothing is open under the payment's id, and returns both ends. Book only what the
  /// verdict says, because anybody can request a cancelled or expired id again. After a timeout,
  /// whose reason is `NOT_ENDED`, the payment can still be made.
  public func waitForOutcome(_ payment: Payment) async throws -> Ending {
    do {
      return try await retrying(for: timeout) {
        try await (decode(attempt("payment", ["tx_id": payment.txId])) as UnderId).end(of: payment)
      }
    } catch QuorateError.unavailable(let last) {
      throw QuorateError.unavailable(
        Problem(
          reason: "NOT_ENDED",
          message:
            "the wait for \(payment.txId) has timed out (\(last.message)). The payment can still be made",
          advice: "wait again, and do not pay in another way"))
    }
  }

  /// Returns the link to a payment's page on the gateway. The link contains no token.
  public func page(_ txId: String) throws -> URL { try link("payment", ["tx_id": txId]) }

  private func answer(_ route: String, _ body: some Encodable & Sendable) async throws -> (
    Payment, held: String
  ) {
    let results = try await (call(route, body: body) as Results).results
    guard let result = results.first, result.error == nil, var payment = result.payment,
      let held = result.held
    else { throw failure(of: results) }
    payment.outcome = result.outcome
    return (payment, held)
  }

  private func failure(of results: [ItemResult]) -> QuorateError {
    guard let result = results.first, var problem = result.error else {
      return .badResponse("the answer has no result")
    }
    problem.outcome = result.outcome
    return .refused(problem)
  }
}

private struct Page: Decodable {
  let payments: [Payment]
  let nextPageToken: String?
}

private struct UnderId: Decodable {
  let payments: [Payment]
  let outcome: Outcome?

  func end(of own: Payment) throws -> Ending {
    guard let outcome else { throw noOutcome() }
    // A value that was requested again, or got direct votes, has several entries with one digest.
    let same = payments.filter { $0.digest == own.digest }
    let decides = outcome.digest == own.digest
    guard let found = same.first(where: { decides && $0.status == outcome.status }) ?? same.first
    else {
      let message = "\(own.txId) has no request with this digest"
      throw QuorateError.refused(Problem(reason: "UNKNOWN_REQUEST", message: message))
    }
    guard outcome.ended else { throw stillOpen(outcome.status) }
    // The other requests of an id close a moment after the id has ended.
    if found.request?.closed == false && found.status != "CONFIRMED" {
      throw stillOpen(found.status)
    }
    let paid = payments.first { $0.status == "CONFIRMED" }
    return Ending(payment: found, outcome: outcome, paid: paid)
  }

  private func stillOpen(_ status: String) -> QuorateError {
    .unavailable(Problem(reason: "NOT_ENDED", message: "it is \(status)"))
  }
}

private struct RequestName: Encodable {
  let txId: String
  let digest: Data
  var shown: [String: [String]]?
}

private struct Overrule: Encodable {
  let request: RequestName
  let stopIds: [String]
}

private struct Answers: Encodable {
  let requests: [RequestName]
  var act, reason: String?
}

private struct Results: Decodable { let results: [ItemResult] }

private struct ItemResult: Decodable {
  let payment: Payment?
  let error: Problem?
  let others: [Payment]?
  let held: String?
  let outcome: Outcome?
}
