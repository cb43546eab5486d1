import Foundation

/// Everything that a client throws, except for `CancellationError`.
public enum QuorateError: Error, Sendable {
  /// An argument is not valid. Nothing was sent.
  case invalidInput(String)
  /// The call was refused, and repeating it at once will not help. An earlier attempt may have
  /// taken effect, so look the id up before you use a new one.
  case refused(Problem)
  /// There was no result in time. The call may have taken effect, and repeating it is safe.
  case unavailable(Problem)
  /// The answer could not be read. The call may have taken effect.
  case badResponse(String)
  /// Some accounts have not confirmed a pause, and may still pay. The failures are listed by
  /// account. The empty name is the only account, and `*` means that the accounts are unknown.
  case notPaused(failures: [String: any Error])

  static func unreachable(_ message: String) -> Self {
    .unavailable(Problem(reason: "NODE_UNREACHABLE", message: message))
  }

  init(_ problem: Problem) {
    // Unstarted ballots expire only after minutes, so waiting for them is left to the caller.
    let passes =
      [429, 502, 503, 504].contains(problem.status) && problem.reason != "TOO_MANY_UNSTARTED"
    self = passes || problem.reason == "NO_PROOF" ? .unavailable(problem) : .refused(problem)
  }
}

extension QuorateError: LocalizedError {
  public var errorDescription: String? {
    switch self {
    case .invalidInput(let message), .badResponse(let message):
      return message
    case .refused(let problem), .unavailable(let problem):
      return "\(problem.reason): \(problem.message)" + (problem.advice.map { " (\($0))" } ?? "")
    case .notPaused(let failures):
      let causes = failures.map { "\n\($0.isEmpty ? "account" : $0): \($1.localizedDescription)" }
      return "Not all accounts are paused. Call your operator now." + causes.sorted().joined()
    }
  }
}

/// Why a call has failed.
public struct Problem: Decodable, Sendable {
  /// A stable name to match on, such as `SECOND_CHOICE` or `REVIEW_OUTDATED`.
  public let reason: String
  public let message: String
  /// The HTTP status, if the whole call was answered with an error.
  public var status: Int?
  /// What to do next.
  public var advice: String?
  /// The node's details, such as the limit that was reached.
  public var metadata: [String: String]?
  /// How long the gateway asks the client to wait.
  public var retryAfter: Duration?
  /// After a refused decline or cancellation, what will become of the id.
  public var outcome: Outcome?
}

func decode<Value: Decodable>(_ json: Data) throws -> Value {
  do {
    return try JSONDecoder().decode(Value.self, from: json)
  } catch {
    throw QuorateError.badResponse("the answer is not that of a Quorate gateway: \(error)")
  }
}
