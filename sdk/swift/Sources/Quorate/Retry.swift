/// The growing pauses between the attempts of one call.
struct Backoff {
  private var longest = Duration.milliseconds(50)

  mutating func next(after problem: Problem) -> Duration {
    defer { longest = min(longest * 2, .seconds(2)) }
    return max(problem.retryAfter ?? .zero, longest * Int.random(in: 50...100) / 100)
  }
}

/// Repeats a call after temporary failures, and cancels it when its time is up.
func retrying<Value: Sendable>(
  for timeout: Duration, _ attempt: @escaping @Sendable () async throws -> Value
) async throws -> Value {
  let deadline = ContinuousClock.now + timeout
  return try await withThrowingTaskGroup(of: Value?.self) { group in
    defer { group.cancelAll() }
    group.addTask {
      try await Task.sleep(until: deadline, clock: .continuous)
      return nil
    }
    group.addTask {
      var backoff = Backoff()
      while true {
        do {
          return try await attempt()
        } catch QuorateError.unavailable(let problem) {
          let next = ContinuousClock.now + backoff.next(after: problem)
          guard next < deadline else { throw QuorateError.unavailable(problem) }
          try await Task.sleep(until: next, clock: .continuous)
        }
      }
    }
    if case let value?? = try await group.next() { return value }
    throw QuorateError.unavailable(
      Problem(reason: "DEADLINE_EXCEEDED", message: "there was no result within \(timeout)"))
  }
}
