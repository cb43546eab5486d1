package dev.quorate;

import static java.util.stream.Collectors.toList;

import dev.quorate.v1.SubmitStreamRequest;
import dev.quorate.v1.SubmitStreamResponse;
import dev.quorate.v1.VoteServiceGrpc;
import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.stub.ClientCalls;
import io.grpc.stub.StreamObserver;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicReferenceArray;
import java.util.stream.IntStream;
import org.jspecify.annotations.Nullable;

/** Sends votes on one stream, and remembers which of them have a final result. */
final class Batch {
  /** A node works on 1,024 votes of a stream at once. */
  static final int SIZE = 1_000;

  private final List<Vote> votes;
  private final AtomicReferenceArray<VoteResult> results;
  private volatile NodeException temporary = NodeException.endedEarly();

  Batch(List<Vote> votes) {
    this.votes = votes;
    this.results = new AtomicReferenceArray<>(votes.size());
  }

  /** Sends the votes that have no result yet, and throws if any still has none. */
  List<VoteResult> send(Channel channel, CallOptions options) {
    var receiver = new Receiver();
    var call = channel.newCall(VoteServiceGrpc.getSubmitStreamMethod(), options);
    StreamObserver<SubmitStreamRequest> stream = ClientCalls.asyncBidiStreamingCall(call, receiver);
    for (int i : pending()) {
      stream.onNext(
          SubmitStreamRequest.newBuilder()
              .setId(i)
              .setSubmit(votes.get(i).toRequest(Wait.RECORDED))
              .build());
    }
    stream.onCompleted();
    try {
      receiver.ended.get();
    } catch (ExecutionException e) {
      throw NodeException.from(e.getCause());
    } catch (InterruptedException e) {
      call.cancel(null, e);
      throw Connection.interrupted();
    }
    if (pending().length > 0) {
      throw temporary;
    }
    return resultsOr(temporary);
  }

  List<VoteResult> resultsOr(NodeException failure) {
    return IntStream.range(0, votes.size())
        .mapToObj(results::get)
        .map(it -> it == null ? new VoteResult(failure) : it)
        .collect(toList());
  }

  private int[] pending() {
    return IntStream.range(0, votes.size()).filter(i -> results.get(i) == null).toArray();
  }

  private final class Receiver implements StreamObserver<SubmitStreamResponse> {
    final CompletableFuture<@Nullable Void> ended = new CompletableFuture<>();

    @Override
    public void onNext(SubmitStreamResponse response) {
      int index = Math.toIntExact(response.getId());
      if (response.hasSubmitted()) {
        results.set(index, new VoteResult(response.getSubmitted().getBallot()));
        return;
      }
      NodeException error = NodeException.from(response.getError());
      if (error.isRetryable()) {
        temporary = error;
      } else {
        results.set(index, new VoteResult(error));
      }
    }

    @Override
    public void onError(Throwable failure) {
      ended.completeExceptionally(failure);
    }

    @Override
    public void onCompleted() {
      ended.complete(null);
    }
  }
}
