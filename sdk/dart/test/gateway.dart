// These tests use the real gateway that `start_gateway` in tools/sdk describes.
import 'dart:async';
import 'dart:io';
import 'dart:typed_data';

import 'package:quorate/quorate.dart';

import 'kit.dart';

final url = Uri.parse(env('QUORATE_GATEWAY'));
final trust = SecurityContext()..setTrustedCertificates(env('QUORATE_GATEWAY_CA'));

Client connect([String token = 'QUORATE_TOKEN', int? port]) {
  final client = Client(
    url.replace(port: port),
    token: env(token),
    securityContext: trust,
  );
  afterwards(client.close);
  return client;
}

Verifier verifier([BigInt? minEpoch]) =>
    Verifier(env('CLUSTER_ID'), minEpoch: minEpoch, library: env('QUORATE_LIBRARY'));

Future<Payment> request(String txId, String amount, [String asset = 'USD']) async {
  final item = RequestItem.payment(txId, payee: 'acme', amount: amount, asset: asset, memo: 'März');
  return (await connect().request([item], lifetime: const Duration(hours: 1))).single;
}

Future<void> main() async {
  await test('2^64 - 1 is voted for and verified exactly', () async {
    final client = connect();
    final ballot = await client.vote('..', Vote.number(largest), wait: Wait.confirmed);
    expect([ballot.state, ballot.value?.number], [BallotState.confirmed, largest]);
    expect((await client.status('..')).value == Vote.number(largest), true);
    final proof = await client.proof('..');
    expect(verifier().decision(proof, '..').value.number, largest);
    await throws<ProofException>(() => verifier().decision(proof, 'another'));
    expect(
      (await throws<ProofException>(() => verifier().verify(Uint8List(0)))).reason,
      'MALFORMED',
    );
    final old = await throws<ProofException>(() => verifier(largest).verify(proof));
    expect([old.reason, old.message.contains('$largest')], ['OLD_EPOCH', true]);
  });

  await test('refusals have a type, a reason and advice', () async {
    final error = await refused('SECOND_CHOICE', connect().vote('..', Vote.abstain));
    expect([error.status, error.isRetryable, error.advice.isNotEmpty], [409, false, true]);
    await refused('UNKNOWN_TRANSACTION', connect().status('none'));
    await refused('UNKNOWN_ACCOUNT', connect().account('none').inbox());
    await refused('WRONG_ROLE', connect('QUORATE_READER_TOKEN').vote('a', Vote.abstain));
    await refused('INVALID_ARGUMENT', connect().events(after: 'x').first);
    final item = RequestItem.payment('a', payee: 'acme', amount: 'much', asset: 'USD');
    await refused('BAD_AMOUNT', connect().reviewItem(item));
    for (final (reason, context) in [('TLS_REFUSED', null), ('UNAUTHENTICATED', trust)]) {
      final stranger = Client(url, securityContext: context);
      afterwards(stranger.close);
      await refused(reason, stranger.inbox());
    }
  });

  await test('an approval pays, unless there is a warning that was not shown', () async {
    final ann = connect('QUORATE_APPROVER_TOKEN');
    await request('rent', '700.10');
    final payment = (await ann.inbox()).singleWhere((it) => it.txId == 'rent');
    expect([payment.payeeName, payment.amount, payment.memo], ['acme', '700.10', 'März']);
    final early = await ann.review(payment);
    await ann.approve(await ann.review(await request('twin', '700.10')));
    await refused('REVIEW_OUTDATED', ann.approve(early));
    final review = await ann.review(payment);
    expect(review.warnings.any((it) => it.reason == 'SAME_CALL'), true);
    expect(await ann.approve(review) is Approved, true);
    expect((await ann.waitForEnd(payment)).status, 'CONFIRMED');
    final decision = verifier().decision(await ann.proof('rent'), 'rent');
    expect([decision.value, decision.payment?.units], [payment.value, BigInt.from(70010)]);
    await refused('TOO_LATE', ann.decline(payment));
  });

  await test("a paid rival is not one's own payment", () async {
    final client = connect(), own = await request('contested', '31');
    await client.cancel(own);
    expect((await client.waitForEnd(own)).status, 'CANCELLED');
    await refused('UNKNOWN_TRANSACTION', client.proof('contested'));
    await client.decline(await request('contested', '31'));
    await refused('NOT_ENDED', client.waitForEnd(own, timeout: const Duration(milliseconds: 300)));
    final rival = await request('contested', '32');
    await refused('NOT_ENDED', client.waitForEnd(own, timeout: const Duration(milliseconds: 300)));
    await client.approve(await client.review(rival));
    expect((await client.waitForEnd(own)).status, 'SUPERSEDED');
    expect((await client.outcome('contested')).digest, rival.digest);
  });

  await test('a corrected request is not booked as cancelled', () async {
    final client = connect(), own = await request('po-7', '125');
    expect((await client.cancel(own)).outcome?.prospect?.kind, ProspectKind.notNow);
    expect((await client.waitForOutcome(own)).verdict, Verdict.notFinal);
    final corrected = await request('po-7', '12.50');
    await refused('NOT_ENDED', client.waitForEnd(own, timeout: const Duration(milliseconds: 300)));
    await client.approve(await client.review(corrected));
    expect((await client.waitForEnd(own)).status, 'SUPERSEDED');
    final ending = await client.waitForOutcome(own);
    expect([ending.verdict, ending.payment.status], [Verdict.otherValuePaid, 'CANCELLED']);
    expect([ending.outcome.prospect?.value, ending.paid?.amount], [corrected.value, '12.50']);
    final refusal = await refused('TOO_LATE', client.decline(corrected));
    expect(refusal.outcome?.verdict(corrected), Verdict.paid);
  });

  await test("an approval leaves a colleague's decline in place", () async {
    final ann = connect('QUORATE_APPROVER_TOKEN'), payment = await request('doubtful', '810');
    final review = await ann.review(payment);
    await connect().decline(payment, reason: 'Not ordered');
    await refused('REVIEW_OUTDATED', ann.approve(review));
    await refused('DECLINED', ann.approve(await ann.review(payment)));
    expect((await ann.payments('doubtful')).single.isDeclined, true);
    final seen = await ann.review(payment);
    expect(seen.payment.stops.single.reason, 'Not ordered');
    await connect().decline(payment, reason: 'Fraud');
    await refused('DECLINED', ann.overrule(seen));
    expect(await ann.overrule(await ann.review(payment)) is Approved, true);
  });

  await test("an approval that needs a passkey gives the payment's page", () async {
    final ann = connect('QUORATE_APPROVER_TOKEN'), http = HttpClient(context: trust);
    afterwards(() => http.close(force: true));
    final review = await ann.review(await request('large:1', '2000', 'EUR'));
    final NeedsPasskey(:link, :payment) = await ann.approve(review) as NeedsPasskey;
    expect([link, payment.approvedBy.length], ['$url/payment?tx_id=large%3A1', 0]);
    expect(await ann.approve(review) is NeedsPasskey, true);
    final page = await http.getUrl(link);
    page.headers.set('authorization', 'Bearer ${env('QUORATE_APPROVER_TOKEN')}');
    expect((await page.close()).statusCode, 200);
  });

  await test('events go on after a cut, without a gap or a duplicate', () async {
    final relay = await ServerSocket.bind(InternetAddress.loopbackIPv4, 0), open = <Socket>[];
    void cut() => open.forEach((it) => it.destroy());
    afterwards(relay.close);
    afterwards(cut);
    relay.forEach((near) async {
      final far = await Socket.connect(InternetAddress.loopbackIPv4, url.port);
      open.addAll([near, far]);
      near.cast<List<int>>().pipe(far).ignore();
      far.cast<List<int>>().pipe(near).ignore();
    }).ignore();
    final client = connect(), seen = <String>[];
    await for (final event in connect('QUORATE_TOKEN', relay.port).events(fromRevision: .one)) {
      seen.add(event.id);
      if (event.txId == 'later' && event.state == BallotState.confirmed) break;
      if (seen.length != 3) continue;
      cut();
      await client.vote('later', Vote.number(.two), wait: Wait.confirmed);
    }
    final unbroken = await client.events(fromRevision: .one, pastOnly: true).toList();
    expect(seen, unbroken.take(seen.length).map((it) => it.id));
    expect(open.length > 2, true);
  });

  await test('a pause stops votes, whatever its reason contains', () async {
    await throws<NotPausedException>(connect('QUORATE_READER_TOKEN').pause);
    await connect('QUORATE_APPROVER_TOKEN').pause(reason: 'lost\n\u202e\ud800${'📱' * 99}');
    await refused('PAUSED', connect().vote('paused', Vote.number(.one)));
  });
}
