import 'dart:async';
import 'dart:math';

import 'errors.dart';

const closed = GatewayException('CLOSED', 'the client is closed, and its call has no result');

GatewayException broken(String why) => GatewayException('NODE_UNREACHABLE', why, isRetryable: true);

/// The deadline, the cancellation and the growing pauses that the attempts of one call share.
final class Operation {
  Operation(this._timeout) {
    if (_timeout == null) return;
    _timer = Timer(_timeout, () {
      final earlier = _last == null ? '' : ' (after $_last)';
      final message = 'there was no result within ${_timeout.inMilliseconds / 1000} s$earlier';
      end(GatewayException('DEADLINE_EXCEEDED', message, isRetryable: true));
    });
  }

  static const _firstPauseMs = 50, _longestPauseMs = 2000;

  /// The gateway answers a call within 30 s, and writes to a quiet stream every 15 s.
  static const _silence = Duration(seconds: 45);

  final Duration? _timeout;
  final _clock = Stopwatch()..start();
  var _pauseMs = _firstPauseMs;
  Timer? _timer;
  GatewayException? _last, _end;
  Completer<Never>? _interrupt;

  void end([GatewayException reason = closed]) {
    if (_end != null) return;
    _end = reason;
    _timer?.cancel();
    _interrupt?.completeError(reason);
  }

  void madeProgress() => _pauseMs = _firstPauseMs;

  /// Runs one step on the network, which fails if the gateway stays silent.
  Future<T> step<T>(Future<T> Function() work) =>
      _race(work, _silence, () => throw broken('the gateway has gone silent'));

  /// Waits before the next attempt, or throws if another attempt is pointless.
  Future<void> pauseAfter(GatewayException error) async {
    final jittered = _pauseMs ~/ 2 + Random().nextInt(_pauseMs ~/ 2);
    final pause = Duration(milliseconds: max(jittered, error.retryAfter.inMilliseconds));
    if (!error.isRetryable || (_timeout != null && _clock.elapsed + pause >= _timeout)) throw error;
    _last = error;
    _pauseMs = min(2 * _pauseMs, _longestPauseMs);
    await _race(() => Completer<void>().future, pause, () {});
  }

  // Each wait has its own completer, because a shared one would keep a listener for every chunk.
  Future<T> _race<T>(Future<T> Function() work, Duration limit, T Function() onTimeout) async {
    if (_end case final reason?) throw reason;
    final started = work(), interrupt = _interrupt = Completer<Never>();
    return Future.any([started, interrupt.future]).timeout(limit, onTimeout: onTimeout);
  }
}
