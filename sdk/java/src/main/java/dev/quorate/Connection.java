package dev.quorate;

import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.Context;
import io.grpc.Deadline;
import io.grpc.ManagedChannel;
import io.grpc.StatusRuntimeException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CancellationException;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.function.BiFunction;
import java.util.function.Supplier;

/** Repeats calls with growing pauses, and tries the node's addresses in turn. */
final class Connection {
  private static final long FIRST_PAUSE_MS = 50;
  private static final long LONGEST_PAUSE_MS = 2_000;

  /** A replaced channel may still carry calls, so it stays open until {@link #close}. */
  private final List<ManagedChannel> replaced = new ArrayList<>();

  private final Supplier<List<ManagedChannel>> reopen;
  private List<ManagedChannel> channels;
  private volatile ManagedChannel current;

  Connection(List<ManagedChannel> channels, Supplier<List<ManagedChannel>> reopen) {
    this.reopen = reopen;
    this.channels = channels;
    this.current = channels.get(0);
  }

  ManagedChannel channel() {
    return current;
  }

  synchronized void close() {
    replaced.forEach(ManagedChannel::shutdownNow);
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
    boolean isBroken =
        error.getReason() == Reason.TLS_REFUSED || error.getReason() == Reason.NODE_UNREACHABLE;
    boolean isReplaced = isBroken && reload(failed);
    if (!(error.isRetryable() || isReplaced) || pauseMs >= remainingMs) {
      throw error;
    }
    synchronized (this) {
      current = channels.get((channels.indexOf(failed) + 1) % channels.size());
    }
    // Otherwise gRPC would wait for up to two minutes before it connects again.
    failed.resetConnectBackoff();
    try {
      Thread.sleep(pauseMs);
    } catch (InterruptedException e) {
      throw interrupted();
    }
  }

  /** Reads the TLS files again, and returns whether the failed channel has older ones. */
  private synchronized boolean reload(ManagedChannel failed) {
    if (failed.isShutdown()) {
      return false;
    }
    List<ManagedChannel> fresh = reopen.get();
    if (!fresh.isEmpty()) {
      channels.forEach(ManagedChannel::enterIdle);
      replaced.addAll(channels);
      channels = fresh;
      current = fresh.get(0);
    }
    return replaced.contains(failed);
  }

  static CancellationException interrupted() {
    Thread.currentThread().interrupt();
    return new CancellationException("the thread was interrupted");
  }
}
