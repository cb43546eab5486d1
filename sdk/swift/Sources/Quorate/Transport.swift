import Foundation

#if canImport(FoundationNetworking)
  import FoundationNetworking
#endif

typealias Chunks = AsyncThrowingStream<Data, any Error>

/// Sends HTTP requests to one gateway with its token.
struct Transport: Sendable, CustomReflectable {
  let url: URL
  private let token: String

  /// Keeps the token out of `print` and `dump`.
  var customMirror: Mirror { Mirror(self, children: ["url": url]) }

  init(
    url: URL, token: String, environment: [String: String] = ProcessInfo.processInfo.environment
  ) throws {
    self.url = url
    self.token = token.trimmingCharacters(in: .whitespacesAndNewlines)
    guard !self.token.isEmpty, self.token.utf8.allSatisfy({ 33...126 ~= $0 }) else {
      throw QuorateError.invalidInput("the token must be one word of ASCII characters")
    }
    guard let host = url.host, url.user == nil, url.query == nil, url.fragment == nil,
      url.pathComponents.dropLast().last != "accounts"
    else {
      throw QuorateError.invalidInput(
        "give the gateway's URL without a user, a query or an account, and call account(_:)")
    }
    if url.scheme == "https" { return }
    guard url.scheme == "http", ["localhost", "127.0.0.1", "::1"].contains(host) else {
      throw QuorateError.invalidInput("use https:// for \(host), or others can read the token")
    }
    // On Linux, URLSession always obeys these variables.
    let set = environment.filter { !$0.value.isEmpty }
    let direct = set["no_proxy"] ?? set["NO_PROXY"] ?? ""
    if ["http_proxy", "all_proxy", "ALL_PROXY"].contains(where: set.keys.contains), direct != "*",
      !direct.split(separator: ",").contains(where: { $0.drop(while: \.isWhitespace) == host })
    {
      throw QuorateError.invalidInput("add \(host) to no_proxy, or the proxy can read the token")
    }
  }

  /// Streams the body of a successful response. The stream fails if `backlog` chunks are unread.
  func send(_ url: URL, body: Data? = nil, backlog: Int = .max) throws -> Chunks {
    try Task.checkCancellation()
    var request = URLRequest(url: url)
    // The gateway ends a call after 30 s, and writes to a quiet stream every 15 s.
    request.timeoutInterval = 45
    request.setValue("Bearer \(token)", forHTTPHeaderField: "Authorization")
    if let body {
      request.httpMethod = "POST"
      request.httpBody = body
      request.setValue("application/json", forHTTPHeaderField: "Content-Type")
    }
    let (chunks, sink) = Chunks.makeStream(bufferingPolicy: .bufferingOldest(backlog))
    let task = (url.scheme == "https" ? Self.remote : Self.local).dataTask(with: request)
    Receiver.shared.start(task, into: sink)
    return chunks
  }

  private static let remote = session(proxies: nil)
  private static let local = session(proxies: [:])

  private static func session(proxies: [AnyHashable: Any]?) -> URLSession {
    let configuration = URLSessionConfiguration.ephemeral
    configuration.urlCache = nil
    configuration.httpCookieStorage = nil
    configuration.connectionProxyDictionary = proxies
    // Open event streams must not keep a pause waiting for a connection.
    configuration.httpMaximumConnectionsPerHost = 512
    return URLSession(configuration: configuration, delegate: Receiver.shared, delegateQueue: nil)
  }
}

/// Turns callbacks into streams, because Linux has no `URLSession.bytes`. A lock guards its state.
private final class Receiver: NSObject, URLSessionDataDelegate, @unchecked Sendable {
  static let shared = Receiver()

  private let lock = NSLock()
  private var calls: [URLSessionTask: (sink: Chunks.Continuation, errorBody: Data)] = [:]

  func start(_ task: URLSessionTask, into sink: Chunks.Continuation) {
    lock.withLock { calls[task] = (sink, Data()) }
    task.resume()
    sink.onTermination = { _ in
      if self.lock.withLock({ self.calls.removeValue(forKey: task) }) != nil { task.cancel() }
    }
  }

  func urlSession(
    _: URLSession, task _: URLSessionTask, willPerformHTTPRedirection _: HTTPURLResponse,
    newRequest _: URLRequest, completionHandler: @escaping @Sendable (URLRequest?) -> Void
  ) {
    completionHandler(nil)
  }

  /// On Linux, a proxy's demand for a password would otherwise wait for an answer forever.
  func urlSession(
    _: URLSession, task _: URLSessionTask, didReceive challenge: URLAuthenticationChallenge,
    completionHandler: @escaping @Sendable (URLSession.AuthChallengeDisposition, URLCredential?) ->
      Void
  ) {
    let isBasic =
      challenge.protectionSpace.authenticationMethod == NSURLAuthenticationMethodHTTPBasic
    completionHandler(isBasic ? .cancelAuthenticationChallenge : .performDefaultHandling, nil)
  }

  func urlSession(_: URLSession, dataTask task: URLSessionDataTask, didReceive data: Data) {
    if (task.response as? HTTPURLResponse)?.statusCode != 200 {
      lock.withLock { calls[task]?.errorBody.append(data) }
    } else if let sink = lock.withLock({ calls[task]?.sink }), case .dropped = sink.yield(data) {
      sink.finish(throwing: QuorateError.unreachable("the stream was read too slowly"))
    }
  }

  func urlSession(_: URLSession, task: URLSessionTask, didCompleteWithError error: (any Error)?) {
    guard let call = lock.withLock({ calls.removeValue(forKey: task) }) else { return }
    if let response = task.response as? HTTPURLResponse, response.statusCode != 200 {
      call.sink.finish(throwing: failure(response, body: call.errorBody))
    } else {
      call.sink.finish(throwing: error.map(failure))
    }
  }

  private func failure(_ response: HTTPURLResponse, body: Data) -> QuorateError {
    let status = response.statusCode
    // A proxy in front of the gateway answers with a page of its own.
    let other = Problem(
      reason: "NODE_UNREACHABLE", message: "the server answered with \(status)", status: status,
      advice: status < 400 ? "redirects are not followed, so give the gateway's own URL" : nil)
    var problem = (try? decode(body) as [String: Problem])?["error"] ?? other
    if let seconds = UInt32(response.value(forHTTPHeaderField: "Retry-After") ?? "") {
      problem.retryAfter = .seconds(seconds)
    }
    return QuorateError(problem)
  }

  private func failure(_ error: any Error) -> QuorateError {
    let message = error.localizedDescription
    let codes = NSURLErrorClientCertificateRequired...NSURLErrorServerCertificateHasBadDate
    // On Linux, only the message names this cause.
    return codes.contains((error as NSError).code) || message.contains("certificate")
      ? .refused(Problem(reason: "TLS_REFUSED", message: message)) : .unreachable(message)
  }
}
