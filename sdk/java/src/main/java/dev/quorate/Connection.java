package dev.quorate;

import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.Context;
import io.grpc.Deadline;
import io.grpc.ManagedChannel;
import io.grpc.StatusRuntimeException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CancellationException;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.function.BiFunction;

/** Repeats calls with growing pauses, and tries the node's addresses in turn. */
final class Connection {
  private static final long FIRST_PAUSE_MS = 50;
  private static final long LONGEST_PAUSE_MS = 2_000;

  private final List<ManagedChannel> channels;
  private volatile ManagedChannel current;

  Connection(List<ManagedChannel> channels) {
    this.channels = channels;
    this.current = channels.get(0);
  }

  ManagedChannel channel() {
    return current;
  }

  void close() {
    channels.forEach(ManagedChannel::shutdownNow);
  }

  <T> T retry(Duration timeout, BiFunction<Channel, CallOptions, T> attempt) {
    Deadline deadline = Deadline.after(timeout.toMillis(), TimeUnit.MILLISECONDS);
    for (int failures = 0; ; failures++) {
      ManagedChannel channel = current;
      try {
        return attempt.apply(channel, CallOptions.DEFAULT.withDeadline(deadline));
      } catch (StatusRuntimeException | NodeException e) {
        recover(
            channel,
            NodeException.from(e),
            failures,
            deadline.timeRemaining(TimeUnit.MILLISECONDS));
      }
    }
  }

  /** Waits before the next attempt, or throws if another attempt is pointless. */
  void recover(ManagedChannel failed, NodeException error, int failures, long remainingMs) {
    if (failed.isShutdown() || Context.current().isCancelled()) {
      throw new CancellationException("the client was closed, or the call was cancelled");
    }
    long most = Math.min(FIRST_PAUSE_MS << Math.min(failures, 10), LONGEST_PAUSE_MS);
    long pauseMs =
        Math.max(
            error.getRetryAfter().toMillis(), ThreadLocalRandom.current().nextLong(most / 2, most));
    if (!error.isRetryable() || pauseMs >= remainingMs) {
      throw error;
    }
    current = channels.get((channels.indexOf(failed) + 1) % channels.size());
    // Otherwise gRPC would wait for up to two minutes before it connects again.
    failed.resetConnectBackoff();
    try {
      Thread.sleep(pauseMs);
    } catch (InterruptedException e) {
      throw interrupted();
    }
  }

  static CancellationException interrupted() {
    Thread.currentThread().interrupt();
    return new CancellationException("the thread was interrupted");
  }
}
