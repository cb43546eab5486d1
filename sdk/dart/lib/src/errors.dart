import 'models.dart';

/// The base of this package's exceptions. An argument that is not valid throws [ArgumentError].
sealed class QuorateException implements Exception {
  const QuorateException(this.reason, this.message);

  /// A stable name in upper case, such as `SECOND_CHOICE`.
  final String reason;
  final String message;

  @override
  String toString() => '$reason: $message';
}

/// A call was refused or has failed.
final class GatewayException extends QuorateException {
  const GatewayException(
    super.reason,
    super.message, {
    this.status,
    this.advice = '',
    this.metadata = const {},
    this.isRetryable = false,
    this.retryAfter = Duration.zero,
    this.outcome,
  });

  /// The HTTP status, if the gateway or a proxy has refused the whole call.
  final int? status;
  final String advice;
  final Map<String, String> metadata;

  /// The call may have taken effect, or may succeed later. Repeating the same call is safe.
  final bool isRetryable;
  final Duration retryAfter;

  /// After a refused decline or cancellation, what will become of the id.
  final Outcome? outcome;
}

/// Some accounts have not confirmed a pause, and may still pay.
final class NotPausedException extends QuorateException {
  NotPausedException(this.paused, this.failures)
    : super('NOT_PAUSED', 'call your operator now, because some accounts may still pay: $failures');

  /// The accounts that are paused. One whose name is not known is called `first account`.
  final List<String> paused;

  /// The error of each other account. The key `other accounts` means that listing them failed.
  final Map<String, GatewayException> failures;
}

/// A proof is not valid, or does not prove what the caller expects.
final class ProofException extends QuorateException {
  const ProofException(super.reason, super.message);
}

GatewayException badResponse(String why) => GatewayException(
  'BAD_RESPONSE',
  'the response is not that of a Quorate gateway: $why',
  advice: 'check the URL, and look the transaction up, because the call may have taken effect',
);
