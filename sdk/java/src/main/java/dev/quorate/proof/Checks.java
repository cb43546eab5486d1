package dev.quorate.proof;

import com.google.protobuf.ByteString;
import com.google.protobuf.DiscardUnknownFieldsParser;
import com.google.protobuf.InvalidProtocolBufferException;
import com.google.protobuf.Message;
import com.google.protobuf.Parser;
import java.util.List;
import java.util.Optional;
import java.util.function.Function;

/** The checks that all parts of a proof share. */
final class Checks {
  private Checks() {}

  /** A check failed. The {@link Verifier} adds the reason. */
  static final class Invalid extends RuntimeException {
    private static final long serialVersionUID = 1L;

    Invalid(String problem) {
      super(problem);
    }
  }

  static void require(boolean condition, String problem) {
    if (!condition) {
      throw new Invalid(problem);
    }
  }

  static void within(String name, long value, long least, long most) {
    require(least <= value && value <= most, name + " must be " + least + " to " + most);
  }

  static <S, T> T same(String what, List<S> statements, Function<S, T> part) {
    require(
        statements.stream().map(part).distinct().count() == 1,
        "the statements name more than one " + what);
    return part.apply(statements.get(0));
  }

  /** Accepts only the one encoding that the message has. */
  static <M extends Message> Optional<M> tryDecode(Parser<M> parser, ByteString data) {
    try {
      return Optional.of(DiscardUnknownFieldsParser.wrap(parser).parseFrom(data))
          .filter(it -> it.toByteString().equals(data));
    } catch (InvalidProtocolBufferException e) {
      return Optional.empty();
    }
  }

  static <M extends Message> M decode(Parser<M> parser, ByteString data) {
    return tryDecode(parser, data).orElseThrow(() -> new Invalid("a message is not canonical"));
  }
}
