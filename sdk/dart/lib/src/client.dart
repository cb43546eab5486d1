import 'dart:convert';
import 'dart:io';
import 'dart:typed_data';

import 'errors.dart';
import 'json.dart';
import 'models.dart';
import 'transport.dart';

/// A client of one account at a trustee's gateway.
///
/// Every method repeats its call after a temporary failure, and throws a [GatewayException] on a
/// refusal or after the timeout.
final class Client {
  /// [url] is the gateway's address without `/v1`. The client uses the first account, unless
  /// [account] or a path that ends in `/accounts/NAME` names another. [securityContext] can hold a
  /// private CA, and a TLS client certificate in the place of the [token].
  factory Client(
    Uri url, {
    String? token,
    String? account,
    SecurityContext? securityContext,
    Duration timeout = const Duration(seconds: 30),
  }) {
    final path = RegExp(r'^(.*?)(?:/accounts/([^/]+))?/*$').firstMatch(url.path)!;
    final transport = Transport(url, token?.trim(), securityContext);
    return Client._(transport, url.replace(path: '${path[1]}/'), account ?? path[2], timeout);
  }

  Client._(this._transport, this._root, this._account, this._timeout) {
    if (_account != null && !RegExp(r'^[a-z0-9-]+$').hasMatch(_account)) {
      throw ArgumentError.value(_account, 'account', 'is not a valid name of an account');
    }
  }

  final Transport _transport;
  final Uri _root;
  final String? _account;
  final Duration _timeout;

  /// Returns a client of another account, which shares this client's connections.
  Client account(String name) => Client._(_transport, _root, name, _timeout);

  /// Ends all calls and streams, including those of the clients from [account].
  void close() => _transport.close();

  /// Returns the names of the caller's accounts. The list is empty if there is only one account.
  Future<List<String>> accounts() {
    final first = Client._(_transport, _root, null, _timeout);
    return first._get('accounts', null, (it) => it.list('accounts'));
  }

  /// Casts a vote. Check the ballot's state, because an aborted ballot is not an error.
  Future<Ballot> vote(String txId, Vote vote, {Wait wait = Wait.recorded, Duration? timeout}) {
    final body = {'txId': txId, ...vote.toJson(), 'wait': 'WAIT_FOR_${wait.name.toUpperCase()}'};
    return _post('ballot/votes', body, _ballot, timeout);
  }

  /// Returns one ballot, which for a request is only its first try. See [outcome].
  Future<Ballot> status(String txId) => _get('ballot', {'tx_id': txId}, _ballot);

  /// Says what has become of an id, and in its prospect what will. See [Outcome.verdict].
  Future<Outcome> outcome(String txId) => _get('payment', {'tx_id': txId}, _outcome);

  /// Returns the requests of a transaction id, with the open ones first.
  Future<List<Payment>> payments(String txId) => _get('payment', {'tx_id': txId}, _payments);

  /// Waits for the certificate or abort proof of the deciding try, which a `Verifier` checks.
  ///
  /// It waits while a request is open, and throws `UNKNOWN_TRANSACTION` if the request has ended
  /// without a ballot. The id of a later try gives the proof of that try.
  Future<Uint8List> proof(String txId) {
    if (txId.startsWith('request-try:')) return ballotProof(txId);
    return _transport.retry(_timeout, (send) async {
      final known = _json(await send(_url('v1/payment', {'tx_id': txId}), null));
      final found = known.optional('outcome', Outcome.fromJson);
      // A node or gateway before release 0.3.0 does not say which try decides.
      if (found == null) return send(_url('v1/ballot/proof', {'tx_id': txId}), null);
      // A try that is not yet SUBMITTED could abort before its proof is fetched.
      if (!found.ended && found.status != 'SUBMITTED') {
        final message = '$txId is not decided yet, and can still be paid';
        throw GatewayException('NO_PROOF', message, isRetryable: true);
      }
      if (found.ballotId.isEmpty) {
        final why = 'its request is ${found.status} and had no ballot';
        throw GatewayException('UNKNOWN_TRANSACTION', '$txId has no proof, because $why');
      }
      return send(_url('v1/ballot/proof', {'tx_id': found.ballotId}), null);
    });
  }

  /// Waits for the proof of exactly one ballot. A request's own id names its first try.
  Future<Uint8List> ballotProof(String ballotId) =>
      _transport.call(_url('v1/ballot/proof', {'tx_id': ballotId}), null, _timeout, (it) => it);

  /// Waits as [waitForOutcome] does, and returns the caller's payment.
  ///
  /// Its status is `CONFIRMED` if it is paid, and `SUPERSEDED` if the id is paid with another value.
  /// No other status says that the id stays unpaid.
  Future<Payment> waitForEnd(Payment payment, {Duration? timeout}) async {
    final ending = await waitForOutcome(payment, timeout: timeout);
    final status = switch (ending.verdict) {
      Verdict.paid => 'CONFIRMED',
      Verdict.otherValuePaid => 'SUPERSEDED',
      Verdict.neverPaid || Verdict.notFinal => ending.payment.status,
    };
    return Payment.fromJson({...ending.payment.json, 'status': status}, outcome: ending.outcome);
  }

  /// Waits until nothing is open under the payment's id, and returns both ends.
  ///
  /// Book only what the verdict says, because anybody can request a cancelled or expired id again.
  /// A timeout throws `NOT_ENDED`, and the payment can then still be made.
  Future<Ending> waitForOutcome(Payment payment, {Duration? timeout}) async {
    final url = _url('v1/payment', {'tx_id': payment.txId});
    try {
      return await _transport.call(
        url,
        null,
        timeout ?? _timeout,
        (it) => _ending(payment, _json(it)),
      );
    } on GatewayException catch (last) {
      if (!last.isRetryable) rethrow;
      throw GatewayException(
        'NOT_ENDED',
        'the wait for ${payment.txId} has timed out (${last.message}). The payment can still be made',
        advice: 'wait again, and do not pay in another way',
        isRetryable: true,
      );
    }
  }

  /// Asks the trustees to approve up to 1,000 items, by default within 7 days.
  Future<List<Payment>> request(List<RequestItem> items, {Duration? lifetime}) {
    final all = [for (final item in items) item.json];
    final body = {'items': all, 'lifetimeMs': ?lifetime?.inMilliseconds.toString()};
    return _post('requests', body, _payments);
  }

  /// Returns everything that waits for this trustee on this account.
  Future<List<Payment>> inbox() async {
    final all = <Payment>[], query = {'scope': 'INBOX', 'page_size': '1000'};
    do {
      await _get('payments', query, (page) {
        all.addAll(_payments(page));
        query['page_token'] = page.text('nextPageToken');
      });
    } while (query['page_token'] != '');
    return all;
  }

  /// Says what exactly this payment would do, and what speaks against it. Nothing is signed.
  Future<Review> review(Payment payment) async {
    final value = payment.value ?? (throw ArgumentError('has no value to review', 'payment'));
    final review = await reviewItem(RequestItem.value(payment.txId, value));
    if (review.payment.digest == payment.digest) return review;
    throw GatewayException('WRONG_CLUSTER', '${payment.txId} is not a payment of this account');
  }

  /// Reviews an item that is built from your own data, whether or not it was requested.
  Future<Review> reviewItem(RequestItem item) {
    final items = [item.json];
    return _post('requests/review', {'items': items}, (json) {
      final review = _only(json, 'reviews');
      if (review['payment'] == null) throw problem(review.field('error'));
      return Review.fromJson(review, json.list('warnings'));
    });
  }

  /// Approves exactly the reviewed value, after the person has seen all [Review.warnings].
  ///
  /// It throws `REVIEW_OUTDATED` if the node finds a further decisive warning, and `DECLINED` if
  /// the trustee has declined or a colleague has withdrawn.
  Future<Approval> approve(Review review) {
    final requests = [_name(review.payment, review.warnings)];
    return _approve(review, 'approvals', {'requests': requests});
  }

  /// Approves in spite of the reviewed [Payment.stops], which the person must have seen.
  ///
  /// It throws if a colleague has any other stop, which stays in force.
  Future<Approval> overrule(Review review) {
    final stopIds = [for (final stop in review.payment.stops) stop.id];
    final overrules = [
      {'request': _name(review.payment, review.warnings), 'stopIds': stopIds},
    ];
    return _approve(review, 'overrules', {'overrules': overrules});
  }

  Future<Approval> _approve(Review review, String route, Json body) async {
    try {
      final (payment, held) = await _answer(route, body);
      if (held.isEmpty) return Approved(payment);
      if (payment.needsPasskeys) return NeedsPasskey(payment, page(payment), held);
      return Held(payment, held);
    } on GatewayException catch (error) {
      if (error.reason != 'PASSKEY_REQUIRED') rethrow;
      return NeedsPasskey(review.payment, page(review.payment), error.message);
    }
  }

  /// Declines a request. The other trustees see the reason.
  ///
  /// They may still pay it, so read the prospect in the result's [Payment.outcome].
  Future<Payment> decline(Payment payment, {String reason = ''}) async {
    final requests = [_name(payment)];
    final body = {'requests': requests, 'act': 'REQUEST_ACT_DECLINE', 'reason': reason};
    return (await _answer('answers', body)).$1;
  }

  /// Ends the caller's own request before its nonce. [Payment.outcome] has the id's prospect.
  Future<Payment> cancel(Payment payment) async {
    final requests = [_name(payment)];
    return (await _answer('cancellations', {'requests': requests})).$1;
  }

  /// Returns the link to a payment's page at the gateway. The link does not contain the token.
  Uri page(Payment payment) => _url('payment', {'tx_id': payment.txId});

  /// Stops the trustee's approvals and votes on **all** accounts, until an operator resumes them.
  ///
  /// It throws a [NotPausedException] unless every account confirms within [timeout].
  Future<void> pause({String reason = '', Duration timeout = const Duration(seconds: 10)}) async {
    final body = {'reason': _oneLine(reason)};
    final paused = <String>[], failures = <String, GatewayException>{};
    Client of(String? name) => Client._(_transport, _root, name, timeout);
    Future<GatewayException?> stop(String? name) =>
        _errorOf(of(name)._post('pause', body, (it) => it.field<Json>('paused')));

    // This account does not wait for the list, and no account waits for another.
    final own = stop(_account), names = <String>[];
    if (await _errorOf(of(_account).accounts().then(names.addAll)) case final error?) {
      failures['other accounts'] = error;
    }
    final ownName = _account ?? names.firstOrNull ?? 'first account';
    final all = {ownName: own, for (final it in names.where((it) => it != ownName)) it: stop(it)};
    for (final MapEntry(key: name, value: result) in all.entries) {
      final error = await result;
      error == null ? paused.add(name) : failures[name] = error;
    }
    if (failures.isNotEmpty) throw NotPausedException(paused, failures);
  }

  /// Yields each event of the replicated log once, and reconnects without a time limit.
  ///
  /// The stream starts [after] an [Event.id], or else at [fromRevision], or else with the first
  /// event of [txId], or else when it first connects. With [pastOnly], it ends after the events
  /// that exist now. [onRetry] learns of each failed connection.
  Stream<Event> events({
    String? txId,
    String? after,
    BigInt? fromRevision,
    bool pastOnly = false,
    void Function(GatewayException)? onRetry,
  }) {
    final query = {
      'tx_id': ?txId,
      'after': ?after,
      if (fromRevision != null) 'from_revision': uint64Text(fromRevision, 'fromRevision'),
      if (pastOnly) 'past_only': 'true',
    };
    return _transport.events(_url('v1/events', query), onRetry);
  }

  Json _name(Payment payment, [List<Warning>? shown]) => {
    'txId': payment.txId,
    'digest': payment.digest,
    if (shown != null) 'shown': {'reasons': shown.map((warning) => warning.reason).toList()},
  };

  Future<(Payment, String)> _answer(String route, Json body) {
    return _post('requests/$route', body, (json) {
      final result = _only(json, 'results');
      final outcome = result.optional('outcome', Outcome.fromJson);
      if (result.optional('error', problem) case final error?) {
        throw GatewayException(error.reason, error.message, outcome: outcome);
      }
      return (
        Payment.fromJson(result.field('payment'), outcome: outcome),
        result.field<String>('held'),
      );
    });
  }

  Uri _url(String path, [Map<String, String>? query]) => _root
      .resolve(_account == null ? path : 'accounts/$_account/$path')
      .replace(queryParameters: query);

  Future<T> _get<T>(String path, Map<String, String>? query, T Function(Json) read) =>
      _transport.call(_url('v1/$path', query), null, _timeout, (it) => read(_json(it)));

  Future<T> _post<T>(String path, Json body, T Function(Json) read, [Duration? timeout]) =>
      _transport.call(_url('v1/$path'), body, timeout ?? _timeout, (it) => read(_json(it)));
}

Json _json(Uint8List bytes) => parseJson(utf8.decode(bytes));

Ballot _ballot(Json json) => Ballot.fromJson(json.field('ballot'));

List<Payment> _payments(Json json) => [...json.list<Json>('payments').map(Payment.fromJson)];

Outcome _outcome(Json json) {
  const why = 'this node or its gateway reports no outcome: upgrade both to 0.3.0';
  final found = json.optional('outcome', Outcome.fromJson);
  return found ?? (throw GatewayException('UNIMPLEMENTED', why));
}

Ending _ending(Payment own, Json json) {
  final all = _payments(json);
  final outcome = _outcome(json);
  // A value that was requested again, or got direct votes, has several entries with one digest.
  final same = all.where((it) => it.digest == own.digest);
  if (same.isEmpty) {
    throw GatewayException('UNKNOWN_REQUEST', '${own.txId} has no request with this digest');
  }
  if (!outcome.ended) throw _stillOpen(outcome.status);
  final payment = same.firstWhere(
    (it) => it.digest == outcome.digest && it.status == outcome.status,
    orElse: () => same.first,
  );
  // The other requests of an id close a moment after the id has ended.
  final isRequested = payment.json.optional('request', (it) => it['closed']) == false;
  if (isRequested && payment.status != 'CONFIRMED') throw _stillOpen(payment.status);
  return Ending(payment, outcome, all.where((it) => it.status == 'CONFIRMED').firstOrNull);
}

GatewayException _stillOpen(String status) =>
    GatewayException('NOT_ENDED', 'it is $status', isRetryable: true);

Json _only(Json json, String name) =>
    json.list<Json>(name).singleOrNull ?? (throw badResponse('$name must have one entry'));

Future<GatewayException?> _errorOf(Future<void> call) =>
    call.then<GatewayException?>((_) => null).onError<GatewayException>((error, _) => error);

/// A reason that the node would refuse must not delay an emergency stop.
String _oneLine(String reason) {
  final refused = RegExp(r'[\p{Cc}\p{Cs}\u2028-\u202e\u2066-\u2069]', unicode: true);
  var bytes = 0;
  bool fits(int rune) => (bytes += utf8.encode(String.fromCharCode(rune)).length) <= 256;
  return String.fromCharCodes(reason.trim().replaceAll(refused, ' ').runes.takeWhile(fits));
}
