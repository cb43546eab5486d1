import 'dart:convert';
import 'dart:io';

import 'package:quorate/quorate.dart';

import 'kit.dart';

String show(Vote value) => switch (value.data) {
  null => '${value.number}',
  final data => '0x${data.map((it) => it.toRadixString(16).padLeft(2, '0')).join()}',
};

const types = {'DOUBLE_VOTING': 1, 'MINORITY_VOTE': 2};

String verdict(Fact it) => switch (it) {
  Decision() =>
    'decided ${it.epoch} ${it.txId} ${show(it.value)} ${it.nonce ?? 0} ${it.voters.join(',')}',
  Abort() => 'aborted ${it.epoch} ${it.txId} ${it.signers.join(',')}',
  Misbehaviour() => 'lied ${it.epoch} ${it.txId} ${it.nodeId} ${types[it.violation]}',
  Accusation() => 'accused ${it.epoch} ${it.nodeId} ${it.accusers.join(',')}',
};

Future<void> main() => test('each proof of the vectors gets its verdict', () async {
  final file = File.fromUri(Platform.script.resolve('../../../proto/vectors/proofs.json'));
  final vectors = (jsonDecode(file.readAsStringSync()) as List<Object?>).cast<Json>();
  expect(vectors.length > 500, true);
  for (final vector in vectors) {
    final proof = base64Decode(vector['proof'] as String);
    final verifier = Verifier(
      vector['cluster_id'] as String,
      minEpoch: BigInt.from(vector['min_epoch'] as int),
      library: env('QUORATE_LIBRARY'),
    );
    String found;
    try {
      final fact = verifier.verify(proof);
      found = verdict(fact);
      if (fact is Abort) await throws<ProofException>(() => verifier.decision(proof, fact.txId));
    } on ProofException catch (error) {
      found = error.reason;
    }
    expect([vector['case'], found], [vector['case'], vector['expected']]);
  }
});
