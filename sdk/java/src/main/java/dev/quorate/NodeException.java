package dev.quorate;

import com.google.protobuf.Any;
import com.google.protobuf.ByteString;
import com.google.protobuf.InvalidProtocolBufferException;
import com.google.rpc.ErrorInfo;
import com.google.rpc.RetryInfo;
import dev.quorate.v1.AnswerResult;
import dev.quorate.v1.PaymentOutcome;
import dev.quorate.v1.SubmitError;
import io.grpc.Status;
import io.grpc.Status.Code;
import io.grpc.protobuf.StatusProto;
import java.time.Duration;
import java.util.Arrays;
import java.util.EnumSet;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import org.jspecify.annotations.Nullable;

/** A call failed. */
public final class NodeException extends RuntimeException {
  private static final long serialVersionUID = 1L;

  /** A broken connection is reported with any of these codes. */
  private static final Set<Code> BROKEN =
      EnumSet.of(Code.UNAVAILABLE, Code.UNKNOWN, Code.INTERNAL, Code.CANCELLED);

  private final ErrorInfo info;
  private final boolean retryable;
  private final Duration retryAfter;
  private @Nullable PaymentOutcome outcome;

  private NodeException(ErrorInfo info, String message, boolean retryable, Duration retryAfter) {
    super(info.getReason() + ": " + message);
    this.info = info;
    this.retryable = retryable;
    this.retryAfter = retryAfter;
  }

  /** Returns the stable reason, which is {@link Reason#OTHER} if it has no constant. */
  public Reason getReason() {
    return Arrays.stream(Reason.values())
        .filter(it -> it.name().equals(info.getReason()))
        .findAny()
        .orElse(Reason.OTHER);
  }

  public String getReasonName() {
    return info.getReason();
  }

  /** Returns whether the call may have taken effect, or may succeed later. Repeating it is safe. */
  public boolean isRetryable() {
    return retryable;
  }

  /** Returns how long the node asks the client to wait. */
  public Duration getRetryAfter() {
    return retryAfter;
  }

  /** Returns the node's details, such as the limit that was reached. */
  public Map<String, String> getMetadata() {
    return info.getMetadataMap();
  }

  /** Returns what will become of the id, after a refused decline, withdrawal or cancellation. */
  public Optional<PaymentOutcome> getOutcome() {
    return Optional.ofNullable(outcome);
  }

  static NodeException refused(AnswerResult result) {
    NodeException error = refused(result.getError().getReason(), result.getError().getMessage());
    error.outcome = result.hasOutcome() ? result.getOutcome() : null;
    return error;
  }

  static NodeException refused(String reason, String message) {
    return new NodeException(info(reason), message, false, Duration.ZERO);
  }

  static NodeException refused(ErrorInfo info, String message) {
    return new NodeException(info, message, false, Duration.ZERO);
  }

  static NodeException temporary(Reason reason, String message) {
    return new NodeException(info(reason.name()), message, true, Duration.ZERO);
  }

  static NodeException endedEarly() {
    return temporary(Reason.NODE_UNREACHABLE, "the stream ended early");
  }

  static NodeException from(Throwable failure) {
    if (failure instanceof NodeException known) {
      return known;
    }
    Status status = Status.fromThrowable(failure);
    var full = StatusProto.fromStatusAndTrailers(status, Status.trailersFromThrowable(failure));
    var message = new StringBuilder(full.getMessage());
    for (Throwable cause = status.getCause(); cause != null; cause = cause.getCause()) {
      message.append(": ").append(cause);
    }
    NodeException error = from(status.getCode(), message.toString(), full.toByteString());
    error.initCause(failure);
    return error;
  }

  static NodeException from(SubmitError error) {
    return from(
        Status.fromCodeValue(error.getCode()).getCode(), error.getMessage(), error.getDetails());
  }

  private static NodeException from(Code code, String message, ByteString details) {
    ErrorInfo info = null;
    boolean retryable = code == Code.UNAVAILABLE || code == Code.DEADLINE_EXCEEDED;
    Duration retryAfter = Duration.ZERO;
    try {
      for (Any detail : com.google.rpc.Status.parseFrom(details).getDetailsList()) {
        if (detail.is(ErrorInfo.class)) {
          info = detail.unpack(ErrorInfo.class);
        } else if (detail.is(RetryInfo.class)) {
          var delay = detail.unpack(RetryInfo.class).getRetryDelay();
          retryAfter = Duration.ofSeconds(delay.getSeconds(), delay.getNanos());
          retryable = true;
        }
      }
    } catch (InvalidProtocolBufferException e) {
      return refused(Reason.INTERNAL.name(), message + ": " + e.getMessage());
    }
    if (info == null && BROKEN.contains(code)) {
      return message.matches("(?is).*(certificat|unknown.ca).*")
          ? refused(Reason.TLS_REFUSED.name(), message)
          : temporary(Reason.NODE_UNREACHABLE, message);
    }
    return new NodeException(
        info == null ? info(code.name()) : info, message, retryable, retryAfter);
  }

  private static ErrorInfo info(String reason) {
    return ErrorInfo.newBuilder().setReason(reason).build();
  }
}
