import Foundation

/// A 64-bit number. JSON carries it as a string, so that it is never rounded.
@propertyWrapper public struct Exact: Decodable, Sendable {
  public let wrappedValue: UInt64

  public init(from decoder: any Decoder) throws {
    let text = try String(from: decoder)
    guard let number = UInt64(text) else {
      throw QuorateError.badResponse("\(text) is not a 64-bit number")
    }
    wrappedValue = number
  }
}

/// What a trustee votes for.
public enum Vote: Codable, Hashable, Sendable {
  case number(UInt64)
  case data(Data)
  case abstain

  private enum Key: CodingKey { case number, data, abstention }

  public init(from decoder: any Decoder) throws {
    let fields = try decoder.container(keyedBy: Key.self)
    if let number = try fields.decodeIfPresent(Exact.self, forKey: .number) {
      self = .number(number.wrappedValue)
    } else if fields.contains(.abstention) {
      self = .abstain
    } else {
      self = .data(try fields.decode(Data.self, forKey: .data))
    }
  }

  public func encode(to encoder: any Encoder) throws {
    var fields = encoder.container(keyedBy: Key.self)
    switch self {
    case .number(let number): try fields.encode(String(number), forKey: .number)
    case .data(let data): try fields.encode(data, forKey: .data)
    case .abstain: try fields.encode([String: String](), forKey: .abstention)
    }
  }
}

/// How far a ballot must get before a vote returns. A ballot that has ended also ends the wait.
public enum Wait: String, Sendable { case recorded, decided, confirmed }

/// Where a ballot stands.
public enum BallotState: String, Decodable, Sendable {
  case collecting = "BALLOT_STATE_COLLECTING"
  case thresholdReached = "BALLOT_STATE_THRESHOLD_REACHED"
  /// The payment can still be made at any time, so never repeat it under another id.
  case submitted = "BALLOT_STATE_SUBMITTED"
  case confirmed = "BALLOT_STATE_CONFIRMED"
  /// Neither a failure nor an abort proves that nothing was paid. Read `failure` and `advice`.
  case failed = "BALLOT_STATE_FAILED"
  case abortedByzantine = "BALLOT_STATE_ABORTED_BYZANTINE"
  case abortedSplit = "BALLOT_STATE_ABORTED_SPLIT"
  case abortedTimeout = "BALLOT_STATE_ABORTED_TIMEOUT"
  /// There is no ballot, or its state comes from a later version.
  case unknown

  public init(from decoder: any Decoder) {
    self = (try? String(from: decoder)).flatMap(Self.init) ?? .unknown
  }
}

/// The vote on one transaction. vote_service.proto describes each field.
public struct Ballot: Decodable, Sendable {
  public let txId: String
  public let state: BallotState
  /// The value that has enough votes. It is decided, unless the ballot was aborted.
  public let value: Vote?
  public let votesMissing: Int
  public let reason, failure, advice, continuedAs: String
  @Exact public var revision: UInt64
  @Exact public var undoneMs: UInt64
}

/// What has become of a transaction id, in view of all its requests and tries.
public struct Outcome: Decodable, Sendable {
  /// A word such as `OPEN`. Only `CONFIRMED` means paid.
  public let status: String
  /// It is false while a request or a ballot is open. Only the prospect says what is final.
  public let ended: Bool
  /// The digest of the deciding request or value.
  public let digest: Data
  /// The id of the deciding ballot. It is empty if no ballot decides.
  public let ballotId: String
  public let failure: String
  /// Whether the id will be paid. A node or gateway before release 0.4.0 leaves it out.
  public let prospect: Prospect?

  /// Reads this outcome for one of the id's payments.
  public func verdict(for own: Payment) -> Verdict {
    // Without a prospect, a node can say that an id is paid, but not that it never will be.
    let isPaid = prospect.map { $0.kind == .paid } ?? (status == "CONFIRMED")
    if isPaid { return digest == own.digest ? .paid : .otherValuePaid }
    return prospect?.kind == .never ? .neverPaid : .notFinal
  }
}

/// What will become of a transaction id. prospect.proto describes each field.
public struct Prospect: Decodable, Sendable {
  public let kind: Kind
  /// Show those of these sentences that are not empty, in this order.
  public let summary, waitsFor, advice, refundAdvice: String
  public let refund: Refund
  /// The value that is paid, or that is nearest to being paid.
  public let value: Vote?
  public let approvedBy, declinedBy, awaitedTrustees, givenUpBy, uncheckedAccounts: [String]
  public let missingApprovals, missingDeclines, missingGiveUps: Int
  public let cancellableBy, relatedTxId, otherAccount: String
  public let hasNonce, stopUnpublished: Bool
  @Exact public var unknownSinceMs: UInt64

  /// Whether the id will be paid.
  public enum Kind: String, Decodable, Sendable {
    case paid = "PROSPECT_KIND_PAID"
    case underWay = "PROSPECT_KIND_UNDER_WAY"
    case open = "PROSPECT_KIND_OPEN"
    case notNow = "PROSPECT_KIND_NOT_NOW"
    case never = "PROSPECT_KIND_NEVER"
    /// The node cannot say, or the kind comes from a later version.
    case unknown = "PROSPECT_KIND_UNKNOWN"

    public init(from decoder: any Decoder) {
      self = (try? String(from: decoder)).flatMap(Self.init) ?? .unknown
    }
  }

  /// Whether the payment may be refunded, or be made in another way.
  public enum Refund: String, Decodable, Sendable {
    /// A value from a later version also counts as this one.
    case unsafe = "REFUND_UNSAFE"
    case afterChecks = "REFUND_AFTER_CHECKS"
    case safe = "REFUND_SAFE"

    public init(from decoder: any Decoder) {
      self = (try? String(from: decoder)).flatMap(Self.init) ?? .unsafe
    }
  }
}

/// What a program may book for its own payment.
public enum Verdict: Sendable {
  /// The id is paid with this payment's value.
  case paid
  /// The id is paid with another value.
  case otherValuePaid
  /// The id has ended unpaid, and for good. Read the prospect's `refund` before a refund.
  case neverPaid
  /// The id can still be paid, or the node cannot say. Ask again later.
  case notFinal
}

/// How a request has ended, and what has become of its id.
public struct Ending: Sendable {
  /// The caller's own request. It can be CANCELLED although the id is paid.
  public let payment: Payment
  public let outcome: Outcome
  /// The payment that was made under the id, which may have another value.
  public let paid: Payment?
  /// What the caller may book.
  public var verdict: Verdict { outcome.verdict(for: payment) }
}

/// A request or a ballot as this trustee sees it. request_service.proto describes each field.
public struct Payment: Decodable, Sendable {
  public let txId: String
  public let digest: Data
  public let value: Vote?
  /// Everything that the value does, in one line.
  public let description: String
  /// An exact decimal number, such as `1250.50`. It can have more digits than `Decimal` holds.
  public let amount: String
  public let asset, payee, payeeName, chainMemo, cost: String
  public let calls: [Call]
  public let effects: Effects?
  /// The request, which a ballot of direct votes does not have.
  public let request: Request?
  /// The id of the latest ballot. A later try of a request has an id of its own.
  public let ballotId: String
  public let ballotState: BallotState
  public internal(set) var status: String
  public let waitsFor, failure, advice, transactionHash: String
  public let approvedBy, approvedByPeople: [String]
  /// Only a ``Review`` has all warnings.
  public let warnings, signals: [Warning]
  public let needsPasskeys, approvalSends: Bool
  @Exact public var openedMs: UInt64
  @Exact public var undoneMs: UInt64
  /// The stops that are in force at this trustee. An older gateway sends none.
  public let stops: [Stop]?
  /// Whether the node obeys those stops, but the other trustees have not heard of them yet.
  public let stopUnpublished: Bool?
  /// In the result of a decline, a cancellation or `waitForEnd`, what will become of the whole id.
  public internal(set) var outcome: Outcome?

  /// One caller's decline, withdrawal or cancellation.
  public struct Stop: Decodable, Sendable { public let id, caller, act, reason: String }

  /// One contract call. Show its `claim` as the requester's unverified words.
  public struct Call: Decodable, Sendable { public let description, claim, to: String }

  /// What a simulation of the calls has shown, and in `scope` what it has compared.
  public struct Effects: Decodable, Sendable {
    public let changes: [Change]
    public let scope: String
  }

  /// A balance or an allowance that the calls would change.
  public struct Change: Decodable, Sendable { public let description, before, after: String }
}

/// A request for approval, as all trustees see it.
public struct Request: Decodable, Sendable {
  public let memo, requestedBy, state: String
  public let closed: Bool
  @Exact public var expiresMs: UInt64
}

/// Something that a person should know before approving.
public struct Warning: Decodable, Hashable, Sendable { public let reason, message: String }

/// Something to request or to review.
public struct RequestItem: Encodable, Sendable {
  let txId, memo: String
  var value: Vote?
  var order: [String: String]?

  /// A payment to a name from the address book or to an address, with an amount such as "1250.50".
  public static func payment(
    _ txId: String, payee: String, amount: String, asset: String, memo: String = "",
    chainMemo: String = ""
  ) -> Self {
    let order = ["payee": payee, "amount": amount, "asset": asset, "chainMemo": chainMemo]
    return Self(txId: txId, memo: memo, order: order)
  }

  /// An exact value, such as that of a reviewed payment.
  public static func value(_ txId: String, _ value: Vote, memo: String = "") -> Self {
    Self(txId: txId, memo: memo, value: value)
  }
}

/// What to show to a person before an approval.
public struct Review: Sendable {
  public let payment: Payment
  /// All warnings and signals. An approval tells the node that the person has seen each of them.
  public let warnings: [Warning]
  /// The open requests with the same id and another value.
  public let others: [Payment]
  /// Why this could not be requested now.
  public let refusal: Problem?
}

/// The result of an approval that was not refused.
public enum Approval: Sendable {
  /// This trustee approves. The payment may still wait for other trustees.
  case approved(Payment)
  /// This trustee does not approve yet, because its policy waits for other people or for a delay.
  case held(Payment, waitsFor: String)
  /// A token's approval is not enough. Open this page in the browser to approve with a passkey.
  case needsPasskey(URL, waitsFor: String)
}
