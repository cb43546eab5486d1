import Foundation
import XCTest

@testable import Quorate

func setting(_ name: String) throws -> String {
  try XCTUnwrap(ProcessInfo.processInfo.environment[name], "run the tests with `make sdk`")
}

func connect(_ url: String, token: String = "secret") throws -> Client {
  try Client(url: XCTUnwrap(URL(string: url)), token: token, timeout: .seconds(60))
}

/// Names the case of the error that a call throws, with its reason.
func failure<Value>(_ call: () async throws -> Value) async -> String {
  do {
    return "no error, but \(try await call())"
  } catch let error as QuorateError {
    switch error {
    case .invalidInput: return "invalidInput"
    case .badResponse: return "badResponse"
    case .refused(let problem): return "refused \(problem.reason)"
    case .unavailable(let problem): return "unavailable \(problem.reason)"
    case .notPaused(let failures): return "notPaused \(failures.keys.sorted())"
    }
  } catch {
    return "\(type(of: error))"
  }
}

/// Unlike XCTAssertEqual, this takes arguments that are awaited.
func expect<Value: Equatable>(
  _ found: Value, _ wanted: Value, file: StaticString = #filePath, line: UInt = #line
) {
  XCTAssertEqual(found, wanted, file: file, line: line)
}

/// One answer of relay.py.
struct Reply: Encodable {
  var status = 200
  var headers: [String: String] = [:]
  var body = ""
  /// `cut` breaks the connection after the body, and `hang` waits for the client to close it.
  var end = ""

  static func error(_ status: Int, _ reason: String, retryAfter: Int = 0) -> Reply {
    Reply(
      status: status, headers: ["Retry-After": "\(retryAfter)"],
      body: #"{"error":{"status":\#(status),"reason":"\#(reason)","message":"no"}}"#)
  }
}

/// Replies for each path, which relay.py gives in turn. The real gateway answers all other calls.
struct Script {
  let url: String
  var client: Client

  init(_ replies: [String: [Reply]]) async throws {
    url = "\(try setting("QUORATE_GATEWAY"))/scripts/\(UUID())"
    client = try connect(url, token: setting("QUORATE_TOKEN"))
    let _: [String] = try await client.call("script", body: replies)
  }

  /// The path, the query and the body of each call, once all hanging connections are closed.
  func calls() async throws -> [String] { try await connect(url).call("script") }
}
