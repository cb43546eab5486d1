import Foundation

/// A client of one account on a trustee's HTTP gateway. Every call is repeated after a temporary
/// failure until ``timeout`` has passed, and ends when its task is cancelled.
public struct Client: Sendable {
  /// How long a call may take, with all of its retries.
  public var timeout: Duration
  let transport: Transport
  private var accountName = ""

  /// Makes a client of the first account. The URL has no `/v1`, and must use HTTPS unless it names
  /// this machine.
  public init(url: URL, token: String, timeout: Duration = .seconds(30)) throws {
    self.transport = try Transport(url: url, token: token)
    self.timeout = timeout
  }

  /// Returns a client of another account of the same trustee.
  public func account(_ name: String) -> Client {
    var client = self
    client.accountName = name
    return client
  }

  /// Returns the names of the accounts, or no name if there is only one account.
  public func accounts() async throws -> [String] {
    struct Answer: Decodable { let accounts: [String] }
    return try await (account("").call("accounts") as Answer).accounts
  }

  /// Casts a vote. Check the ballot's state, because an aborted ballot is not an error.
  public func vote(_ txId: String, _ vote: Vote, wait: Wait = .recorded) async throws -> Ballot {
    let query = ["tx_id": txId, "wait": wait.rawValue]
    return try await (call("ballot/votes", query, body: vote) as BallotAnswer).ballot
  }

  /// Returns one ballot, which for a request is only its first try. See ``outcome(_:)``.
  public func status(_ txId: String) async throws -> Ballot {
    try await (call("ballot", ["tx_id": txId]) as BallotAnswer).ballot
  }

  /// Says what has become of an id, and in its prospect what will. See ``Outcome/verdict(for:)``.
  public func outcome(_ txId: String) async throws -> Outcome {
    let answer: OutcomeAnswer = try await call("payment", ["tx_id": txId])
    guard let outcome = answer.outcome else { throw noOutcome() }
    return outcome
  }

  /// Waits for the certificate or abort proof of the deciding try, which a `Verifier` checks. It
  /// waits while a request is open, and is refused with `UNKNOWN_TRANSACTION` if the request has
  /// ended without a ballot. The id of a later try gives the proof of that try.
  public func proof(_ txId: String) async throws -> Data {
    if txId.hasPrefix("request-try:") { return try await ballotProof(txId) }
    return try await retrying(for: timeout) {
      let answer: OutcomeAnswer = try await decode(attempt("payment", ["tx_id": txId]))
      // A node or gateway before release 0.3.0 does not say which try decides.
      guard let found = answer.outcome else {
        return try await attempt("ballot/proof", ["tx_id": txId])
      }
      // A try that is not yet SUBMITTED could abort before its proof is fetched.
      guard found.ended || found.status == "SUBMITTED" else {
        let message = "\(txId) is not decided yet, and can still be paid"
        throw QuorateError.unavailable(Problem(reason: "NO_PROOF", message: message))
      }
      guard !found.ballotId.isEmpty else {
        let message =
          "\(txId) has no proof, because its request is \(found.status) and had no ballot"
        throw QuorateError.refused(Problem(reason: "UNKNOWN_TRANSACTION", message: message))
      }
      return try await attempt("ballot/proof", ["tx_id": found.ballotId])
    }
  }

  /// Waits for the proof of exactly one ballot. A request's own id names its first try.
  public func ballotProof(_ ballotId: String) async throws -> Data {
    try await fetch("ballot/proof", ["tx_id": ballotId], body: nil)
  }

  /// Stops this trustee's approvals on **all** accounts, until an operator resumes them. Throws
  /// ``QuorateError/notPaused(failures:)`` unless every account has confirmed that.
  public func pause(reason: String = "") async throws {
    // A task of its own goes on when the caller is cancelled, for example by a closing screen.
    try await Task { try await pauseAll(reason) }.value
  }

  private func pauseAll(_ reason: String) async throws {
    // A reason that the node would refuse must not delay an emergency stop.
    let controls: [ClosedRange<UInt32>] = [0...0x1f, 0x7f...0x9f, 0x2028...0x202e, 0x2066...0x2069]
    var line = ""
    for scalar in reason.unicodeScalars {
      if line.utf8.count + scalar.utf8.count > 256 { break }
      line.unicodeScalars.append(controls.contains { $0 ~= scalar.value } ? " " : scalar)
    }
    let body = ["reason": line]
    @Sendable func stop(_ name: String) async -> [String: any Error] {
      struct Paused: Decodable {}
      struct Answer: Decodable { let paused: Paused }
      do {
        _ = try await account(name).call("pause", body: body) as Answer
        return [:]
      } catch {
        return [name: error]
      }
    }
    let failures = await withTaskGroup(of: [String: any Error].self) { group in
      // This client's account does not wait for the list.
      group.addTask { await stop(accountName) }
      var names: [String] = []
      var failures: [String: any Error] = [:]
      do { names = try await accounts() } catch { failures["*"] = error }
      let own = accountName.isEmpty ? names.first ?? "" : accountName
      for name in names where name != own { group.addTask { await stop(name) } }
      for await failure in group { failures.merge(failure) { $1 } }
      if let failure = failures.removeValue(forKey: accountName) { failures[own] = failure }
      return failures
    }
    if !failures.isEmpty { throw QuorateError.notPaused(failures: failures) }
  }

  func link(_ path: String, _ query: [String: String?]) throws -> URL {
    func escaped(_ text: String) -> String {
      text.addingPercentEncoding(withAllowedCharacters: .alphanumerics.union(["-", "_", "."])) ?? ""
    }
    let root = transport.url.absoluteString.trimmingCharacters(in: ["/"])
    let account = accountName.isEmpty ? "" : "/accounts/\(escaped(accountName))"
    let pairs = query.compactMapValues { $0 }.map { "\($0)=\(escaped($1))" }.sorted()
    let text = "\(root)\(account)/\(path)\(pairs.isEmpty ? "" : "?")\(pairs.joined(separator: "&"))"
    guard accountName != ".", accountName != "..", let url = URL(string: text) else {
      throw QuorateError.invalidInput("\(text) is not a valid URL of an account")
    }
    return url
  }

  func call<Answer: Decodable>(
    _ route: String, _ query: [String: String?] = [:], body: (any Encodable)? = nil
  ) async throws -> Answer {
    try await decode(fetch(route, query, body: body.map { try JSONEncoder().encode($0) }))
  }

  private func fetch(_ route: String, _ query: [String: String?], body: Data?) async throws -> Data
  {
    try await retrying(for: timeout) { try await attempt(route, query, body: body) }
  }

  /// Makes one call without retries.
  func attempt(_ route: String, _ query: [String: String?], body: Data? = nil) async throws -> Data
  {
    let url = try link("v1/\(route)", query)
    let data = try await transport.send(url, body: body).reduce(into: Data()) { $0 += $1 }
    // A cancelled stream ends as if it were complete.
    try Task.checkCancellation()
    return data
  }
}

private struct OutcomeAnswer: Decodable { let outcome: Outcome? }

func noOutcome() -> QuorateError {
  let message = "this node or its gateway reports no outcome: upgrade both to 0.3.0"
  return .refused(Problem(reason: "UNIMPLEMENTED", message: message))
}

private struct BallotAnswer: Decodable { let ballot: Ballot }
