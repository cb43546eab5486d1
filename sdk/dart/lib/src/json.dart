import 'dart:convert';

import 'errors.dart';

/// A message in protobuf's JSON mapping, in which amounts and 64-bit values are strings.
typedef Json = Map<String, Object?>;

Json parseJson(String text) => switch (jsonDecode(text)) {
  final Json json => json,
  _ => throw const FormatException('it is not a JSON object'),
};

String uint64Text(BigInt value, String name) => value == value.toUnsigned(64)
    ? '$value'
    : throw ArgumentError.value(value, name, 'must be from 0 to 2^64 - 1');

T _as<T>(Object? value, String name) =>
    value is T ? value : throw badResponse('$name is missing or has the wrong type');

/// Reads fields. A text may be missing, because an older gateway lacks the newer fields.
extension Fields on Json {
  T field<T>(String name) => _as(this[name], name);

  String text(String name) => field<String?>(name) ?? '';

  BigInt uint64(String name) => BigInt.parse(field(name), radix: 10);

  List<T> list<T>(String name) => [for (final item in field<List<Object?>>(name)) _as(item, name)];

  T? optional<T>(String name, T Function(Json) read) =>
      this[name] == null ? null : read(field(name));

  /// Reads `PREFIX_SOME_NAME` as `someName`, and any name that is unknown as the first value.
  T named<T extends Enum>(String name, String prefix, List<T> values) {
    final wanted = text(name).replaceFirst(prefix, '').replaceAll('_', '');
    return values.firstWhere((it) => it.name.toUpperCase() == wanted, orElse: () => values.first);
  }
}

/// Reads the error of a call, of a stream or of one item.
GatewayException problem(Json json, [Duration retryAfter = Duration.zero]) {
  final (status, reason) = (json.field<int?>('status'), json.field<String>('reason'));
  return GatewayException(
    reason,
    json.text('message'),
    status: status,
    advice: json.text('advice'),
    metadata: {...?json.field<Json?>('metadata')?.map((key, value) => MapEntry(key, '$value'))},
    isRetryable:
        reason == 'NO_PROOF' ||
        (const {429, 502, 503, 504}.contains(status) && reason != 'TOO_MANY_UNSTARTED'),
    retryAfter: retryAfter,
  );
}
