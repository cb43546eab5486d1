import CQuorate
import Foundation
import Quorate

/// Verifies proofs offline, with Quorate's C library.
public struct Verifier: Sendable {
  private let clusterId: String
  private let minEpoch: UInt64

  /// Take the cluster id from your own configuration, and never from whoever sends a proof. Raise
  /// `minEpoch` after trustees or keys were replaced.
  public init(clusterId: String, minEpoch: UInt64 = 1) {
    self.clusterId = clusterId
    self.minEpoch = minEpoch
  }

  /// Returns what was decided for this transaction, and refuses every other proof. A later try of a
  /// request counts too, and the decision then has that try's id.
  public func decision(_ proof: Data, txId: String) throws(ProofError) -> Decision {
    guard case .decided(let decision) = try verify(proof), isBallot(decision.txId, of: txId) else {
      throw ProofError(reason: .notProven, message: "the proof is not a decision of \(txId)")
    }
    return decision
  }

  /// Returns what a proof of any kind proves.
  public func verify(_ proof: Data) throws(ProofError) -> Proven {
    guard let json = quorate_verify([UInt8](proof), numericCast(proof.count), clusterId, minEpoch)
    else { throw ProofError(reason: .internal, message: "the C library has given no verdict") }
    defer { quorate_free(json) }
    let decoder = JSONDecoder()
    decoder.keyDecodingStrategy = .convertFromSnakeCase
    do {
      return try decoder.decode(Verdict.self, from: Data(bytes: json, count: strlen(json))).proven
    } catch {
      throw error as? ProofError
        ?? ProofError(reason: .internal, message: "the C library has another version: \(error)")
    }
  }
}

/// Whether a ballot has this id, or is a later try of the request with this id.
func isBallot(_ ballotId: String, of txId: String) -> Bool {
  let number = ballotId.split(separator: ":").dropFirst().first.flatMap { UInt32($0) } ?? 0
  return ballotId == txId || number >= 2 && ballotId == "request-try:\(number):\(txId)"
}

/// What a valid proof shows.
public enum Proven: Sendable {
  case decided(Decision)
  case aborted(epoch: UInt64, txId: String, signers: [String])
  /// The violation is `DOUBLE_VOTING` or `MINORITY_VOTE`.
  case lied(epoch: UInt64, txId: String, nodeId: String, violation: String)
  case accused(epoch: UInt64, nodeId: String, accusers: [String])
}

/// A value that enough trustees have decided. It does not prove that a chain has paid it.
public struct Decision: Sendable {
  public let epoch: UInt64
  public let txId: String
  public let value: Vote
  public let nonce: UInt64?
  public let voters: [String]
  /// What the value pays, if it is a plain payment.
  public let payment: Transfer?

  public struct Transfer: Decodable, Sendable {
    public let payee, memo: String
    /// The token, or nil for the chain's native asset.
    public let token: String?
    /// The amount in the asset's smallest unit, as decimal digits. It can exceed 64 bits.
    public let units: String
  }
}

/// Why a proof was not accepted.
public struct ProofError: LocalizedError, Decodable {
  public let reason: Reason
  public let message: String
  public var errorDescription: String? { "\(reason.rawValue): \(message)" }

  public enum Reason: String, Decodable, Sendable {
    case malformed = "MALFORMED"
    case wrongCluster = "WRONG_CLUSTER"
    case badRules = "BAD_RULES"
    case oldEpoch = "OLD_EPOCH"
    case notProven = "NOT_PROVEN"
    case invalidArgument = "INVALID_ARGUMENT"
    case `internal` = "INTERNAL"
  }
}

private struct Verdict: Decodable {
  let proven: Proven

  enum Kind: String, Decodable { case decided, aborted, lied, accused }
  enum Key: CodingKey {
    case valid, kind, epoch, txId, value, nonce, voters, payment, signers, nodeId, violation
    case accusers
  }

  init(from decoder: any Decoder) throws {
    let fields = try decoder.container(keyedBy: Key.self)
    func get<Value: Decodable>(_ key: Key) throws -> Value {
      try fields.decode(Value.self, forKey: key)
    }
    guard try get(.valid) else { throw try ProofError(from: decoder) }
    let epoch = try (get(.epoch) as Exact).wrappedValue
    switch try get(.kind) as Kind {
    case .decided:
      proven = try .decided(
        Decision(
          epoch: epoch, txId: get(.txId), value: Self.vote(get(.value)),
          nonce: (get(.nonce) as Exact?)?.wrappedValue, voters: get(.voters),
          payment: get(.payment)))
    case .aborted:
      proven = try .aborted(epoch: epoch, txId: get(.txId), signers: get(.signers))
    case .lied:
      proven = try .lied(
        epoch: epoch, txId: get(.txId), nodeId: get(.nodeId), violation: get(.violation))
    case .accused:
      proven = try .accused(epoch: epoch, nodeId: get(.nodeId), accusers: get(.accusers))
    }
  }

  static func vote(_ text: String) throws -> Vote {
    if let number = UInt64(text) { return .number(number) }
    let digits = text.dropFirst(2).compactMap(\.hexDigitValue).map { UInt8($0) }
    let bytes = (0..<digits.count / 2).map { (at: Int) in digits[2 * at] << 4 | digits[2 * at + 1] }
    guard text.hasPrefix("0x"), text.count == 2 + 2 * bytes.count else {
      throw ProofError(reason: .internal, message: "the C library has given the value \(text)")
    }
    return .data(Data(bytes))
  }
}
