import 'dart:convert';
import 'dart:ffi';
import 'dart:io';
import 'dart:typed_data';

import 'errors.dart';
import 'json.dart';
import 'models.dart';

typedef _Bytes = Pointer<Uint8>;
typedef _NativeVerify = _Bytes Function(_Bytes, Size, _Bytes, Uint64);
typedef _Verify = _Bytes Function(_Bytes, int, _Bytes, int);

final _libc = DynamicLibrary.process();
final _malloc = _libc.lookupFunction<_Bytes Function(Size), _Bytes Function(int)>('malloc');
final _strlen = _libc.lookupFunction<Size Function(_Bytes), int Function(_Bytes)>('strlen');
final _free = _libc.lookupFunction<Void Function(_Bytes), void Function(_Bytes)>('free');

/// Verifies proofs offline, through Quorate's C library.
final class Verifier {
  /// Take [clusterId] from your own configuration, and never from whoever sends the proof.
  /// [library] is the path of the C library, if the system does not find it by its name.
  Verifier(this.clusterId, {BigInt? minEpoch, String? library})
    : minEpoch = minEpoch ?? BigInt.one {
    uint64Text(this.minEpoch, 'minEpoch');
    if (!RegExp(r'^[0-9a-fA-F]{64}$').hasMatch(clusterId)) {
      throw ArgumentError.value(clusterId, 'clusterId', 'must be 64 hexadecimal digits');
    }
    final code = library == null && Platform.isIOS
        ? DynamicLibrary.process()
        : DynamicLibrary.open(library ?? 'libquorate_ffi.${Platform.isMacOS ? 'dylib' : 'so'}');
    _verify = code.lookupFunction<_NativeVerify, _Verify>('quorate_verify');
    _release = code.lookupFunction<Void Function(_Bytes), void Function(_Bytes)>('quorate_free');
  }

  final String clusterId;

  /// Proofs under older rules are refused. Raise it after trustees or keys were replaced.
  final BigInt minEpoch;
  late final _Verify _verify;
  late final void Function(_Bytes) _release;

  /// Returns the decision on this transaction, or throws a [ProofException].
  ///
  /// A later try of a request counts too, and the decision then has that try's id.
  Decision decision(Uint8List proof, String txId) => switch (verify(proof)) {
    final Decision decision when isBallotOf(decision.txId, txId) => decision,
    _ => throw ProofException('NOT_PROVEN', 'the proof is not a decision certificate of $txId'),
  };

  /// Returns what any kind of proof shows, or throws a [ProofException].
  Fact verify(Uint8List proof) {
    final json = _call(proof);
    if (json['valid'] != true) throw ProofException(json.text('reason'), json.text('message'));
    return switch (json['kind']) {
      'decided' => Decision._(json),
      'aborted' => Abort._(json),
      'lied' => Misbehaviour._(json),
      'accused' => Accusation._(json),
      final kind => throw ProofException('NOT_PROVEN', 'upgrade this package to read "$kind"'),
    };
  }

  Json _call(Uint8List proof) {
    final id = [...clusterId.codeUnits, 0], input = _malloc(id.length + proof.length);
    if (input == nullptr) throw const OutOfMemoryError();
    _Bytes output = nullptr;
    try {
      input.asTypedList(id.length + proof.length)
        ..setAll(0, id)
        ..setAll(id.length, proof);
      // An int is signed, so it carries the upper half of the range as negative numbers.
      output = _verify(input + id.length, proof.length, input, minEpoch.toSigned(64).toInt());
      return parseJson(utf8.decode(output.asTypedList(_strlen(output))));
    } finally {
      _release(output);
      _free(input);
    }
  }
}

/// Whether a ballot has this id, or is a later try of the request with this id.
bool isBallotOf(String ballotId, String txId) {
  final later = RegExp(r'^request-try:([1-9]\d{0,9}):(.+)$').firstMatch(ballotId);
  if (later == null || later[2] != txId) return ballotId == txId;
  final number = int.parse(later[1]!);
  return number >= 2 && number < 1 << 32;
}

/// What a valid proof shows.
sealed class Fact {
  Fact(this._json);
  final Json _json;
  BigInt get epoch => _json.uint64('epoch');
}

/// Enough trustees have decided on a value. This does not prove that a chain has executed it.
final class Decision extends Fact {
  Decision._(super.json);
  String get txId => _json.field('tx_id');
  List<String> get voters => _json.list('voters');
  BigInt? get nonce => BigInt.tryParse(_json.text('nonce'));

  Vote get value {
    final text = _json.text('value');
    if (!text.startsWith('0x')) return Vote.number(BigInt.parse(text));
    final bytes = RegExp('..').allMatches(text, 2).map((it) => int.parse(it[0]!, radix: 16));
    return Vote.data(Uint8List.fromList([...bytes]));
  }

  /// A plain payment, in the asset's smallest units. The token is null for the native asset.
  ({String payee, String? token, BigInt units, String memo})? get payment =>
      _json.optional('payment', (it) {
        final units = BigInt.parse(it.field('units')), token = it.field<String?>('token');
        return (payee: it.field('payee'), token: token, units: units, memo: it.text('memo'));
      });
}

/// This ballot can never be paid. Another try of the same request can.
final class Abort extends Fact {
  Abort._(super.json);
  String get txId => _json.field('tx_id');
  List<String> get signers => _json.list('signers');
}

/// A trustee's own signatures show the [violation] `DOUBLE_VOTING` or `MINORITY_VOTE`.
final class Misbehaviour extends Fact {
  Misbehaviour._(super.json);
  String get txId => _json.field('tx_id');
  String get nodeId => _json.field('node_id');
  String get violation => _json.field('violation');
}

/// Enough trustees accuse another one.
final class Accusation extends Fact {
  Accusation._(super.json);
  String get nodeId => _json.field('node_id');
  List<String> get accusers => _json.list('accusers');
}
