import XCTest

@testable import QuorateVerifier

final class VectorTests: XCTestCase {
  struct Vector: Decodable {
    let `case`, clusterId, expected: String
    let minEpoch: UInt64
    let proof: Data
  }

  func words(_ proven: Proven) -> String {
    switch proven {
    case .decided(let it):
      let value =
        switch it.value {
        case .number(let number): "\(number)"
        case .data(let data): "0x" + data.map { String(format: "%02x", $0) }.joined()
        case .abstain: "abstain"
        }
      let voters = it.voters.joined(separator: ",")
      return "decided \(it.epoch) \(it.txId) \(value) \(it.nonce ?? 0) \(voters)"
    case .aborted(let epoch, let txId, let signers):
      return "aborted \(epoch) \(txId) \(signers.joined(separator: ","))"
    case .lied(let epoch, let txId, let nodeId, let violation):
      return "lied \(epoch) \(txId) \(nodeId) \(violation == "DOUBLE_VOTING" ? 1 : 2)"
    case .accused(let epoch, let nodeId, let accusers):
      return "accused \(epoch) \(nodeId) \(accusers.joined(separator: ","))"
    }
  }

  func testOnlyTheCanonicalIdOfALaterTryCounts() {
    XCTAssert(isBallot("request-try:2:a", of: "a"))
    for end in ["1:a", "02:a", "+2:a", "4294967296:a", "2:aa", "2:b:a"] {
      XCTAssertFalse(isBallot("request-try:\(end)", of: "a"), end)
    }
  }

  func testEveryProofGetsItsVerdict() throws {
    let decoder = JSONDecoder()
    decoder.keyDecodingStrategy = .convertFromSnakeCase
    let file = try Data(contentsOf: URL(fileURLWithPath: setting("QUORATE_PROOFS")))
    let vectors = try decoder.decode([Vector].self, from: file)
    XCTAssertGreaterThan(vectors.count, 500)
    for vector in vectors {
      let verifier = Verifier(clusterId: vector.clusterId, minEpoch: vector.minEpoch)
      do {
        let proven = try verifier.verify(vector.proof)
        XCTAssertEqual(words(proven), vector.expected, vector.case)
        if case .aborted(_, let txId, _) = proven {
          XCTAssertThrowsError(try verifier.decision(vector.proof, txId: txId))
        }
      } catch {
        XCTAssertEqual(error.reason.rawValue, vector.expected, vector.case)
      }
    }
  }
}
