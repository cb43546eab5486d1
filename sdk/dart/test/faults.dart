// These tests use a scripted server for what a healthy gateway of one account does not do.
import 'dart:async';
import 'dart:convert';
import 'dart:io';

import 'package:quorate/quorate.dart';
import 'package:quorate/src/verifier.dart' show isBallotOf;

import 'kit.dart';

typedef Reply = void Function(HttpResponse);

Reply send(int status, Object body, [Map<String, String> headers = const {}]) => (response) {
  response.statusCode = status;
  response.headers.contentType = body is String ? ContentType.html : ContentType.json;
  headers.forEach(response.headers.set);
  (response..write(body is String ? body : jsonEncode(body))).close().ignore();
};

Json error(int status, String reason) => {
  'error': {'status': status, 'reason': reason},
};

Reply refuse(int status, String reason, [int wait = 0]) =>
    send(status, error(status, reason), {'retry-after': '$wait'});

Reply stream(String text) => send(200, text, {'content-type': 'text/event-stream'});

String event(String id) =>
    'id: $id\ndata: {"id":"$id","event":{"revision":"$largest","timeMs":"1","booted":{}}}\n\n';

void hangUp(HttpResponse response) =>
    response.detachSocket(writeHeaders: false).then((it) => it.destroy()).ignore();

/// The requests that the latest server has received.
final calls = <({Uri url, String body})>[];

Future<Client> serve(Reply Function(Uri) reply, [String path = '']) async {
  final server = await HttpServer.bind(InternetAddress.loopbackIPv4, 0);
  calls.clear();
  server.listen((request) async {
    calls.add((url: request.uri, body: await utf8.decodeStream(request)));
    reply(request.uri)(request.response);
  });
  final client = Client(Uri.parse('http://127.0.0.1:${server.port}$path'), token: 'secret');
  afterwards(() => server.close(force: true));
  afterwards(client.close);
  return client;
}

Future<Client> script(List<Reply> replies) => serve((_) => replies.removeAt(0));

const payment = {
  'txId': 'a',
  'digest': 'AQ==',
  'value': {'number': '1'},
  'approvedBy': <String>[],
};

Future<void> main() async {
  await test('arguments that are unsafe are refused before any call', () async {
    for (final url in ['http://pay.invalid', 'http://127.0.0.1.invalid', 'http://192.0.2.1', 'x']) {
      await throws<ArgumentError>(() => Client(Uri.parse(url), token: 'secret'));
    }
    final local = Uri.parse('http://localhost');
    final error = await throws<ArgumentError>(() => Client(local, token: 'secret\nmore'));
    expect('$error'.contains('secret'), false);
    await throws<ArgumentError>(() => Client(local, account: '..'));
    await throws<ArgumentError>(() => Vote.number(largest + .one));
    await throws<ArgumentError>(() => Vote.number(-BigInt.one));
    await throws<ArgumentError>(() => Verifier('abc'));
  });

  await test('the same call is repeated, and no sooner than advised', () async {
    final ballot = {'txId': 'a', 'state': 'BALLOT_STATE_OF_THE_FUTURE'}, clock = Stopwatch();
    final client = await script([
      hangUp,
      send(502, 'Bad Gateway'),
      refuse(504, 'DEADLINE_EXCEEDED'),
      (response) {
        clock.start();
        refuse(429, 'RATE_LIMITED', 1)(response);
      },
      send(200, {'ballot': ballot}),
    ]);
    expect((await client.vote('a', Vote.number(largest))).state, BallotState.unknown);
    expect([calls.length, calls.toSet().length, clock.elapsedMilliseconds > 990], [5, 1, true]);
  });

  await test('a redirect, a final refusal and a strange answer end the call', () async {
    for (final (reason, reply) in [
      ('BAD_RESPONSE', send(307, '', {'location': '/elsewhere'})),
      ('BAD_RESPONSE', send(200, 'Sign in to this network')),
      (
        'BAD_RESPONSE',
        send(200, {
          'ballot': {
            'txId': 'a',
            'value': {'number': 1e19},
          },
        }),
      ),
      ('TOO_MANY_UNSTARTED', refuse(429, 'TOO_MANY_UNSTARTED')),
      ('INTERNAL', refuse(500, 'INTERNAL')),
      ('QUARANTINE', refuse(503, 'QUARANTINE', 86400)),
    ]) {
      await refused(reason, (await serve((_) => reply)).status('a'));
      expect(calls.length, 1);
    }
  });

  await test('an approval names what was shown, and a hold is not a success', () async {
    final warnings = [
      {'reason': 'W'},
    ];
    final item = {
      'payment': {...payment, 'warnings': warnings, 'signals': warnings},
      'others': <Json>[],
    };
    final reviewed = send(200, {
      'reviews': [item],
      'warnings': warnings,
    });
    final client = (await script([
      reviewed,
      send(200, {
        'results': [
          {'payment': payment, 'held': 'ben'},
        ],
      }),
      refuse(409, 'PASSKEY_REQUIRED'),
      send(200, {'results': <Json>[]}),
      reviewed,
    ])).account('base');
    final review = await client.review(Payment.fromJson(payment));
    expect((await client.approve(review) as Held).waitsFor, 'ben');
    const name = '{"txId":"a","digest":"AQ==","shown":{"reasons":["W","W","W"]}}';
    expect(calls.last.body, '{"requests":[$name]}');
    expect((await client.approve(review) as NeedsPasskey).link.path, '/accounts/base/payment');
    await refused('BAD_RESPONSE', client.approve(review));
    await refused('WRONG_CLUSTER', client.review(Payment.fromJson({...payment, 'digest': 'Ag=='})));
  });

  await test('a proof is that of the deciding try', () async {
    const second = 'request-try:2:a';
    Reply outcome(String status, String ballotId) => send(200, {
      'outcome': {'status': status, 'ended': false, 'digest': '', 'ballotId': ballotId},
    });
    final client = await script([
      outcome('COLLECTING', 'a'),
      outcome('SUBMITTED', 'a'),
      refuse(404, 'NO_PROOF'),
      outcome('SUBMITTED', second),
      send(200, Json()),
    ]);
    await client.proof('a');
    expect(calls.map((it) => it.url.queryParameters['tx_id']), ['a', 'a', 'a', 'a', second]);
    expect(isBallotOf(second, 'a'), true);
    for (final end in ['1:a', '02:a', '+2:a', '4294967296:a', '2:aa', '2:b:a']) {
      expect([end, isBallotOf('request-try:$end', 'a')], [end, false]);
    }
  });

  await test('the inbox has all pages', () async {
    Reply page(String next) => send(200, {
      'payments': [payment],
      'nextPageToken': next,
    });
    expect((await (await script([page('a+b'), page('')])).inbox()).length, 2);
    expect(calls.last.url.queryParameters['page_token'], 'a+b');
  });

  await test('a pause reaches every account, and names those that may still pay', () async {
    final down = refuse(502, 'NODE_UNREACHABLE', 60);
    var list = send(200, {
      'accounts': ['a', 'b', 'c'],
    });
    Reply reply(Uri url) => switch (url.path) {
      '/q/v1/accounts' => list,
      '/q/accounts/b/v1/pause' || '/q/accounts/c/v1/pause' => send(200, {'paused': Json()}),
      _ => down,
    };
    final client = await serve(reply, '/q/accounts/b/');
    var error = await throws<NotPausedException>(client.pause);
    expect([...error.paused, '|', ...error.failures.keys], ['b', 'c', '|', 'a']);
    list = down;
    error = await throws<NotPausedException>(client.pause);
    expect([...error.paused, '|', ...error.failures.keys], ['b', '|', 'other accounts']);
  });

  await test('events resume from the last whole event', () async {
    final client = await script([
      stream('id: 7.0\n\n'),
      stream(':\n\n${event('7.1')}${event('7.2').substring(0, 30)}'),
      refuse(502, 'NODE_UNREACHABLE'),
      stream('${event('7.2')}data: ${jsonEncode(error(503, 'SHUTTING_DOWN'))}\n\n'),
      stream('data: {"message":{}}\n\ndata: ${jsonEncode(error(500, 'STORE_TAMPERING'))}\n\n'),
    ]);
    final seen = <Event>[], retries = <GatewayException>[];
    await refused('STORE_TAMPERING', client.events(onRetry: retries.add).forEach(seen.add));
    expect(seen.map((it) => it.id), ['7.1', '7.2']);
    expect([seen.last.revision, seen.last.kind, retries.length], [largest, 'booted', 4]);
    expect(calls.map((it) => it.url.queryParameters['after']), [null, '7.0', '7.1', '7.1', '7.2']);
  });

  await test('only the prospect NEVER makes an unpaid id final', () async {
    Verdict verdict(Json? prospect) {
      const failed = {'status': 'FAILED', 'ended': true, 'digest': 'AQ==', 'ballotId': 'a'};
      return Outcome.fromJson({...failed, 'prospect': prospect}).verdict(Payment.fromJson(payment));
    }

    expect(verdict(null), Verdict.notFinal);
    expect(verdict({'kind': 'PROSPECT_KIND_OF_A_LATER_RELEASE'}), Verdict.notFinal);
    expect(verdict({'kind': 'PROSPECT_KIND_NEVER'}), Verdict.neverPaid);
  });

  await test('cancelling a quiet stream releases its connection', () async {
    final released = Completer<void>();
    final client = await script([
      (response) async {
        final socket = await response.detachSocket(writeHeaders: false);
        socket.write('HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\n\r\n${event('1.1')}');
        released.complete(socket.drain<void>().whenComplete(socket.destroy));
      },
    ]);
    await client.events().first;
    await released.future.timeout(const Duration(seconds: 30));
  });

  await test('the timeout and close() end calls that get no answer', () async {
    // This server never accepts a connection.
    final server = await ServerSocket.bind(InternetAddress.loopbackIPv4, 0);
    afterwards(server.close);
    final client = Client(Uri.parse('http://127.0.0.1:${server.port}'));
    final waiting = [refused('CLOSED', client.inbox()), refused('CLOSED', client.events().first)];
    final vote = client.vote('a', Vote.abstain, timeout: const Duration(milliseconds: 100));
    expect((await refused('DEADLINE_EXCEEDED', vote)).isRetryable, true);
    client.close();
    await Future.wait([...waiting, refused('CLOSED', client.inbox())]);
  });
}
