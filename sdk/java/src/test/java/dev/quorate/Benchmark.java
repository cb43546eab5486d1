package dev.quorate;

import java.util.stream.IntStream;

/** Prints how many votes a second the SDK submits to the current context's node. */
public final class Benchmark {
  private Benchmark() {}

  /** Takes the number of votes. */
  public static void main(String[] args) {
    int count = Integer.parseInt(args[0]);
    try (var client = QuorateClient.connect()) {
      long start = System.nanoTime();
      var votes = IntStream.range(0, count).mapToObj(i -> Vote.number("java-" + i, i)).toList();
      client.voteMany(votes).forEach(VoteResult::getOrThrow);
      System.out.printf("java: %.0f votes/s%n", count * 1e9 / (System.nanoTime() - start));
    }
  }
}
