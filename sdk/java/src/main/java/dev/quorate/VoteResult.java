package dev.quorate;

import dev.quorate.v1.Ballot;
import java.util.Optional;
import org.jspecify.annotations.Nullable;

/** The result of one vote of {@link QuorateClient#voteMany}. */
public final class VoteResult {
  private final Ballot ballot;
  private final @Nullable NodeException error;

  VoteResult(Ballot ballot) {
    this.ballot = ballot;
    this.error = null;
  }

  VoteResult(NodeException error) {
    this.ballot = Ballot.getDefaultInstance();
    this.error = error;
  }

  /** Returns the ballot, or throws the vote's {@link NodeException}. */
  public Ballot getOrThrow() {
    if (error != null) {
      throw error;
    }
    return ballot;
  }

  public Optional<NodeException> getError() {
    return Optional.ofNullable(error);
  }
}
