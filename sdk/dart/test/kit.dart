// The package has no dependencies, so its tests are a plain program with these helpers.
import 'dart:convert';
import 'dart:io';

import 'package:quorate/quorate.dart';

final largest = BigInt.parse('18446744073709551615');
final _cleanUps = <void Function()>[];

String env(String name) =>
    Platform.environment[name] ?? (throw StateError('$name is not set: run make sdk SDKS=dart'));

void afterwards(void Function() cleanUp) => _cleanUps.add(cleanUp);

Future<void> test(String name, Future<void> Function() body) async {
  try {
    await body().timeout(const Duration(minutes: 3));
    print('ok: $name');
  } catch (error, stack) {
    print('FAILED: $name\n$error\n$stack');
    exitCode = 1;
  }
  while (_cleanUps.isNotEmpty) {
    _cleanUps.removeLast()();
  }
}

void expect(Object? found, Object? wanted) {
  String show(Object? value) =>
      jsonEncode(value, toEncodable: (it) => it is Iterable<Object?> ? it.toList() : '$it');
  if (show(found) != show(wanted)) throw StateError('${show(found)} is not ${show(wanted)}');
}

Future<T> throws<T extends Object>(Object? Function() body) async {
  try {
    await Future.sync(body);
  } on T catch (error) {
    return error;
  }
  throw StateError('no $T was thrown');
}

Future<GatewayException> refused(String reason, Future<Object?> call) async {
  final error = await throws<GatewayException>(() => call);
  if (error.reason != reason) throw StateError('$error is not $reason');
  return error;
}
