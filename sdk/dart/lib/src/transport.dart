import 'dart:async';
import 'dart:convert';
import 'dart:io';
import 'dart:typed_data';

import 'errors.dart';
import 'json.dart';
import 'models.dart';
import 'operation.dart';

/// Makes one call without retries, and returns the body of its response.
typedef Send = Future<Uint8List> Function(Uri url, Json? body);

/// The connections to one gateway, which the clients of all its accounts share.
final class Transport {
  Transport(Uri url, this._token, SecurityContext? context) : _http = HttpClient(context: context) {
    final isLocal = InternetAddress.tryParse(url.host)?.isLoopback ?? url.host == 'localhost';
    if (!(url.isScheme('https') || (url.isScheme('http') && isLocal)) || url.host.isEmpty) {
      throw ArgumentError('must begin with https://, unless the gateway is on this machine', 'url');
    }
    if (url.userInfo.isNotEmpty || url.hasQuery || url.hasFragment) {
      throw ArgumentError('must have no user, query or fragment', 'url');
    }
    if (_token != null && !RegExp(r'^[\w.~+/=-]+$').hasMatch(_token)) {
      throw ArgumentError('must be one line of A-Z a-z 0-9 - . _ ~ + / =', 'token');
    }
    // A proxy from the environment would carry the token to another machine without TLS.
    if (isLocal) _http.findProxy = (_) => 'DIRECT';
    // The gateway closes an idle connection after 10 s.
    _http.idleTimeout = const Duration(seconds: 5);
    _http.connectionTimeout = const Duration(seconds: 10);
  }

  final HttpClient _http;
  final String? _token;
  final _running = <Operation>{};
  var _isClosed = false;

  void close() {
    _isClosed = true;
    _running.toList().forEach(_finish);
    _http.close(force: true);
  }

  /// Makes a call with retries, and passes the body of the response to [read].
  Future<T> call<T>(Uri url, Json? body, Duration timeout, T Function(Uint8List) read) =>
      retry(timeout, (send) async => read(await send(url, body)));

  /// Repeats an attempt from its first call on, after a temporary failure in any of its calls.
  Future<T> retry<T>(Duration timeout, Future<T> Function(Send) attempt) async {
    final operation = _begin(timeout);
    Future<Uint8List> send(Uri url, Json? body) async {
      final bytes = BytesBuilder(copy: false);
      await _send(operation, url, body, 'application/').forEach(bytes.add);
      return bytes.takeBytes();
    }

    try {
      while (true) {
        try {
          return await attempt(send);
        } on Exception catch (error) {
          await operation.pauseAfter(_typed(error));
        }
      }
    } finally {
      _finish(operation);
    }
  }

  /// A generator notices a cancellation only at its next event, so this wrapper interrupts it.
  Stream<Event> events(Uri url, void Function(GatewayException)? onRetry) => Stream.multi((out) {
    final operation = _begin(null), events = _follow(operation, url, onRetry);
    final source = events.listen(out.add, onError: out.addError, onDone: out.close);
    out.onPause = source.pause;
    out.onResume = source.resume;
    out.onCancel = () {
      source.cancel().ignore();
      _finish(operation);
    };
  });

  Stream<Event> _follow(
    Operation operation,
    Uri url,
    void Function(GatewayException)? onRetry,
  ) async* {
    while (true) {
      try {
        String? id, data;
        final bytes = _send(operation, url, null, 'text/event-stream');
        final text = const Utf8Decoder(allowMalformed: true).bind(bytes);
        var isWhole = true;
        await for (final line in const LineSplitter().bind(text)) {
          if (line.startsWith('id:')) id = line.substring(3).trim();
          if (line.startsWith('data:')) data = line.substring(5);
          // Only the empty line shows that the event was not cut off.
          isWhole = line.isEmpty;
          if (!isWhole) continue;
          final json = parseJson(data ?? '{}');
          if (json['error'] case final Json error) throw problem(error);
          if (json['event'] case final Json event) yield Event.fromJson(json.field('id'), event);
          if (id != null) {
            // With Last-Event-ID instead, a node that is down would look like the end of the past.
            url = url.replace(queryParameters: {...url.queryParameters, 'after': id});
            operation.madeProgress();
          }
          id = data = null;
        }
        if (isWhole && url.queryParameters.containsKey('past_only')) return;
        throw broken('the stream ended early');
      } on Exception catch (cause) {
        final error = _typed(cause);
        if (error.isRetryable) onRetry?.call(error);
        await operation.pauseAfter(error);
      }
    }
  }

  /// Sends one request, and yields the body of a successful response whose media type fits.
  Stream<List<int>> _send(Operation operation, Uri url, Json? body, String type) async* {
    Future<HttpClientRequest>? opening;
    StreamIterator<List<int>>? chunks;
    try {
      final method = body == null ? 'GET' : 'POST';
      final request = await operation.step(() => opening = _http.openUrl(method, url));
      request.followRedirects = false;
      if (_token != null) request.headers.set('authorization', 'Bearer $_token');
      if (body != null) {
        request.headers.contentType = ContentType.json;
        request.write(jsonEncode(body));
      }
      final response = await operation.step(request.close), refusal = BytesBuilder();
      final isGood = response.statusCode == 200 && _header(response, 'content-type').contains(type);
      chunks = StreamIterator(response);
      while (refusal.length < 65536 && await operation.step(chunks.moveNext)) {
        if (isGood) {
          yield chunks.current;
        } else {
          refusal.add(chunks.current);
        }
      }
      if (!isGood) throw _refusal(response, refusal.takeBytes());
    } finally {
      // These release the connection of an interrupted call, and do nothing after a complete one.
      opening?.then((request) => (request..done.ignore()).abort()).ignore();
      chunks?.cancel().ignore();
    }
  }

  Operation _begin(Duration? timeout) {
    final operation = Operation(timeout);
    _isClosed ? operation.end() : _running.add(operation);
    return operation;
  }

  void _finish(Operation operation) => _running.remove(operation..end());
}

String _header(HttpClientResponse response, String name) => response.headers[name]?.first ?? '';

GatewayException _refusal(HttpClientResponse response, Uint8List body) {
  final wait = Duration(seconds: int.tryParse(_header(response, 'retry-after')) ?? 0);
  try {
    return problem(parseJson(utf8.decode(body)).field('error'), wait);
  } on Exception {
    // A proxy in front of the gateway answers with a page of its own.
    final status = response.statusCode;
    return problem({
      'status': status,
      'reason': status == 429 || status >= 500 ? 'NODE_UNREACHABLE' : 'BAD_RESPONSE',
      'message': 'another server than the gateway answered, with the status $status',
      'advice': 'check the URL and the proxy. This client follows no redirects',
    }, wait);
  }
}

GatewayException _typed(Exception error) => switch (error) {
  GatewayException() => error,
  FormatException() => badResponse(error.message),
  // A connection that breaks during the handshake has the same type, and is worth a retry.
  TlsException() when '$error'.contains(RegExp('CERTIFICATE|UNKNOWN_CA|VERSION')) =>
    GatewayException('TLS_REFUSED', '$error', advice: 'check the URL and the securityContext'),
  _ => broken('$error'),
};
