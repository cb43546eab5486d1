import Foundation

/// An event of the replicated log.
public struct Event: Sendable {
  /// Store this id, and pass it as `after` to continue when the app starts again.
  public let id: String
  public let revision, timeMs: UInt64
  /// The transaction that the event concerns. It is empty if there is none.
  public let txId: String
  /// The new state of the ballot, if that has changed.
  public let state: BallotState?
  /// The request, if that has changed.
  public let request: Request?
  /// The whole event as the gateway has sent it, for the other kinds in board.proto.
  public let json: Data
}

extension Client {
  /// Yields each event once, and reconnects without a time limit. By default it starts with the
  /// next event, or with the first event of `txId`. `pastOnly` ends it after the existing events.
  public func events(
    txId: String? = nil, after: String? = nil, fromRevision: UInt64? = nil, pastOnly: Bool = false
  ) -> Events {
    let query = [
      "tx_id": txId, "after": after, "from_revision": fromRevision?.description,
      "past_only": pastOnly ? "true" : nil,
    ]
    return Events(client: self, query: query.compactMapValues { $0 })
  }
}

/// A sequence of events. It connects when a loop over it begins, and disconnects when that ends.
public struct Events: AsyncSequence, Sendable {
  let client: Client
  let query: [String: String]

  public func makeAsyncIterator() -> Iterator { Iterator(client: client, query: query) }

  public struct Iterator: AsyncIteratorProtocol {
    let client: Client
    var query: [String: String]
    var chunks: Chunks.Iterator?
    var unread = Data()

    public mutating func next() async throws -> Event? {
      var backoff = Backoff()
      while true {
        do {
          while let line = try await nextLine() {
            if let event = try read(line) { return event }
          }
          if query["past_only"] != nil, unread.isEmpty { return nil }
          throw QuorateError.unreachable("the stream has ended early")
        } catch QuorateError.unavailable(let problem) {
          (chunks, unread) = (nil, Data())
          try await Task.sleep(for: backoff.next(after: problem))
        }
      }
    }

    private mutating func nextLine() async throws -> Data? {
      if chunks == nil {
        let url = try client.link("v1/events", query)
        chunks = try client.transport.send(url, backlog: 256).makeAsyncIterator()
      }
      while true {
        if let end = unread.firstIndex(of: UInt8(ascii: "\n")) {
          defer { unread = unread[(end + 1)...] }
          return Data(unread[..<end])
        }
        let chunk = try await chunks?.next()
        try Task.checkCancellation()
        guard let chunk else { return nil }
        // The copy releases the lines that were read, which a slice would keep.
        unread = Data(Array(unread)) + chunk
      }
    }

    /// The gateway writes each event on one line. An event's id counts only with its data, because
    /// the stream can break in between. The id `N.0` has no data, and names the stream's start.
    private mutating func read(_ line: Data) throws -> Event? {
      if line.starts(with: "id:".utf8) {
        let id = String(decoding: line.dropFirst(3), as: UTF8.self).filter { !$0.isWhitespace }
        if id.hasSuffix(".0") { query["after"] = id }
      }
      guard line.starts(with: "data:".utf8) else { return nil }
      let json = Data(line.dropFirst(5))
      let message: Message = try decode(json)
      if let problem = message.error { throw QuorateError(problem) }
      guard let id = message.id, let body = message.event else { return nil }
      query["after"] = id
      return Event(
        id: id, revision: body.revision, timeMs: body.timeMs, txId: body.txId,
        state: body.stateChanged?.to, request: body.requestChanged?.request, json: json)
    }
  }
}

private struct Message: Decodable {
  let id: String?
  let event: Body?
  let error: Problem?

  struct StateChanged: Decodable { let to: BallotState }
  struct RequestChanged: Decodable { let request: Request? }

  struct Body: Decodable {
    @Exact var revision: UInt64
    @Exact var timeMs: UInt64
    let txId: String
    let stateChanged: StateChanged?
    let requestChanged: RequestChanged?
  }
}
