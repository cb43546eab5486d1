package dev.quorate;

import dev.quorate.v1.BoardEvent;
import dev.quorate.v1.VoteServiceGrpc;
import dev.quorate.v1.WatchRequest;
import dev.quorate.v1.WatchResponse;
import io.grpc.Context;
import io.grpc.ManagedChannel;
import io.grpc.Metadata;
import io.grpc.StatusRuntimeException;
import io.grpc.stub.MetadataUtils;
import java.util.Iterator;
import java.util.NoSuchElementException;
import java.util.concurrent.atomic.AtomicReference;
import org.jspecify.annotations.Nullable;

/**
 * Delivers each event of the replicated log once, and reconnects without a time limit. One thread
 * reads it, and any thread may close it.
 */
public final class Watch implements Iterator<BoardEvent>, AutoCloseable {
  private static final Metadata.Key<String> START =
      Metadata.Key.of("quorate-from-revision", Metadata.ASCII_STRING_MARSHALLER);

  private final Connection connection;
  private final WatchRequest.Builder request;
  private final Context.CancellableContext context = Context.current().withCancellation();
  private final AtomicReference<Metadata> headers = new AtomicReference<>();
  private ManagedChannel channel;
  private @Nullable Iterator<WatchResponse> stream;
  private @Nullable BoardEvent next;

  // A stream can break between two events of one revision. The next stream therefore starts at
  // that same revision, and the events that were already delivered are skipped.
  private int delivered;
  private int received;

  Watch(Connection connection, WatchRequest request) {
    this.connection = connection;
    this.channel = connection.channel();
    this.request = request.toBuilder();
  }

  /** Blocks until there is an event, or until the watch is complete or closed. */
  @Override
  public boolean hasNext() {
    int failures = 0;
    while (next == null && !context.isCancelled()) {
      try {
        read();
      } catch (StatusRuntimeException | NodeException e) {
        stream = null;
        if (!context.isCancelled()) {
          connection.recover(channel, NodeException.from(e), failures++, Long.MAX_VALUE);
        }
      }
    }
    return next != null;
  }

  @Override
  public BoardEvent next() {
    if (!hasNext()) {
      throw new NoSuchElementException();
    }
    BoardEvent event = next;
    next = null;
    return event;
  }

  @Override
  public void close() {
    context.close();
  }

  private void read() {
    if (stream == null) {
      context.run(this::open);
    }
    if (stream.hasNext()) {
      accept(stream.next());
    } else if (request.getPastOnly()) {
      close();
    } else {
      throw NodeException.endedEarly();
    }
  }

  private void open() {
    Metadata earlier = headers.get();
    if (request.getFromRevision() == 0 && earlier != null && earlier.containsKey(START)) {
      request.setFromRevision(Long.parseUnsignedLong(earlier.get(START)));
    }
    received = 0;
    channel = connection.channel();
    var capture = MetadataUtils.newCaptureMetadataInterceptor(headers, new AtomicReference<>());
    stream =
        VoteServiceGrpc.newBlockingStub(channel).withInterceptors(capture).watch(request.build());
  }

  private void accept(WatchResponse response) {
    if (!response.hasEvent()) {
      return;
    }
    if (response.getEvent().getRevision() != request.getFromRevision()) {
      request.setFromRevision(response.getEvent().getRevision());
      delivered = 0;
      received = 0;
    }
    if (++received > delivered) {
      delivered = received;
      next = response.getEvent();
    }
  }
}
