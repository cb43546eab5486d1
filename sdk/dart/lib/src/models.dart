import 'dart:convert';
import 'dart:typed_data';

import 'errors.dart';
import 'json.dart';

/// What a trustee votes for: a number, bytes, or an abstention.
final class Vote {
  /// A number from 0 to 2^64 - 1.
  Vote.number(BigInt number) : this._('number', uint64Text(number, 'number'));

  /// From 1 to 1,024 bytes.
  Vote.data(Uint8List data) : this._('data', base64Encode(data));

  factory Vote.fromJson(Json json) => switch (json) {
    {'number': _} => Vote._('number', '${json.uint64('number')}'),
    {'abstention': _} => abstain,
    _ => Vote.data(base64Decode(json.field('data'))),
  };

  const Vote._(this._kind, this._text);

  static const abstain = Vote._('abstention', 'abstain');

  final String _kind, _text;

  BigInt? get number => _kind == 'number' ? BigInt.parse(_text) : null;
  Uint8List? get data => _kind == 'data' ? base64Decode(_text) : null;

  Json toJson() => {_kind: this == abstain ? Json() : _text};

  @override
  bool operator ==(Object other) => other is Vote && other._kind == _kind && other._text == _text;

  @override
  int get hashCode => Object.hash(_kind, _text);

  @override
  String toString() => _text;
}

/// The point at which a vote returns. A ballot that aborts or fails ends the wait too.
enum Wait { recorded, decided, confirmed }

enum BallotState {
  /// The node is newer than this package.
  unknown,
  collecting,
  thresholdReached,
  submitted,
  confirmed,
  failed,
  abortedByzantine,
  abortedSplit,
  abortedTimeout,
}

/// The votes on one transaction.
final class Ballot {
  Ballot.fromJson(this.json)
    : txId = json.field('txId'),
      state = json.named('state', 'BALLOT_STATE_', BallotState.values),
      value = json.optional('value', Vote.fromJson),
      reason = json.text('reason'),
      advice = json.text('advice');

  /// All fields, as `/v1/openapi.json` describes them.
  final Json json;
  final String txId;
  final BallotState state;

  /// The value that has reached the threshold. It is decided unless the ballot was aborted.
  final Vote? value;

  /// Why the ballot is in this state.
  final String reason;

  /// After a failure, whether and how the payment may be repeated.
  final String advice;
}

/// What has become of a transaction id, in view of all its requests and tries.
final class Outcome {
  Outcome.fromJson(this.json)
    : status = json.field('status'),
      ended = json.field('ended'),
      digest = json.field('digest'),
      ballotId = json.field('ballotId'),
      prospect = json.optional('prospect', Prospect.fromJson);

  /// All fields, such as the evidence of a `failure`.
  final Json json;

  /// A word such as `OPEN`. Only `CONFIRMED` means paid.
  final String status;

  /// It is false while a request or a ballot is open. Only the [prospect] says what is final.
  final bool ended;

  /// The [Payment.digest] of the deciding request or value.
  final String digest;

  /// The id of the deciding ballot. It is empty if no ballot decides.
  final String ballotId;

  /// Whether the id will be paid. A node or gateway before release 0.4.0 leaves it out.
  final Prospect? prospect;

  /// Reads this outcome for one of the id's payments.
  Verdict verdict(Payment own) {
    final kind = prospect?.kind;
    // Without a prospect, a node can say that an id is paid, but not that it never will be.
    final isPaid = kind == null ? status == 'CONFIRMED' : kind == ProspectKind.paid;
    if (isPaid) return digest == own.digest ? Verdict.paid : Verdict.otherValuePaid;
    return kind == ProspectKind.never ? Verdict.neverPaid : Verdict.notFinal;
  }
}

/// Whether an id will be paid. A kind from a later release is [unknown].
enum ProspectKind { unknown, paid, underWay, open, notNow, never }

/// Whether a payment may be refunded. A value from a later release is [unsafe].
enum Refund { unsafe, afterChecks, safe }

/// What will become of a transaction id. prospect.proto describes each field.
final class Prospect {
  Prospect.fromJson(this.json)
    : kind = json.named('kind', 'PROSPECT_KIND_', ProspectKind.values),
      summary = json.text('summary'),
      waitsFor = json.text('waitsFor'),
      advice = json.text('advice'),
      refundAdvice = json.text('refundAdvice'),
      refund = json.named('refund', 'REFUND_', Refund.values),
      value = json.optional('value', Vote.fromJson);

  /// All fields, such as `declinedBy` and `missingGiveUps`.
  final Json json;
  final ProspectKind kind;

  /// Show those of these sentences that are not empty, in this order.
  final String summary, waitsFor, advice, refundAdvice;
  final Refund refund;

  /// The value that is paid, or that is nearest to being paid.
  final Vote? value;
}

/// What a program may book for its own payment.
enum Verdict {
  /// The id is paid with this payment's value.
  paid,

  /// The id is paid with another value.
  otherValuePaid,

  /// The id has ended unpaid, and for good. Read [Prospect.refund] before a refund.
  neverPaid,

  /// The id can still be paid, or the node cannot say. Ask again later.
  notFinal,
}

/// How a request has ended, and what has become of its id.
final class Ending {
  const Ending(this.payment, this.outcome, this.paid);

  /// The caller's own request. It can be CANCELLED although the id is paid.
  final Payment payment;
  final Outcome outcome;

  /// The payment that was made under the id, which may have another value.
  final Payment? paid;

  /// What the caller may book.
  Verdict get verdict => outcome.verdict(payment);
}

/// Something to request or to review.
final class RequestItem {
  /// The node encodes the payment with its address book. [amount] is a decimal such as `1250.50`.
  RequestItem.payment(
    String txId, {
    required String payee,
    required String amount,
    required String asset,
    String memo = '',
    String? chainMemo,
  }) : json = {
         'txId': txId,
         'order': {'payee': payee, 'amount': amount, 'asset': asset, 'chainMemo': ?chainMemo},
         'memo': memo,
       };

  RequestItem.value(String txId, Vote value, {String memo = ''})
    : json = {'txId': txId, 'value': value.toJson(), 'memo': memo};

  final Json json;
}

/// A request or a ballot as this trustee sees it.
final class Payment {
  Payment.fromJson(this.json, {this.outcome})
    : txId = json.field('txId'),
      digest = json.field('digest'),
      value = json.optional('value', Vote.fromJson),
      description = json.text('description'),
      payee = json.text('payee'),
      payeeName = json.text('payeeName'),
      amount = json.text('amount'),
      asset = json.text('asset'),
      memo = json.optional('request', (it) => it.text('memo')),
      status = json.text('status'),
      waitsFor = json.text('waitsFor'),
      advice = json.text('advice'),
      ballotId = json.text('ballotId'),
      approvedBy = json.list('approvedBy'),
      isDeclined = json['ownAnswer'] == 'REQUEST_ACT_DECLINE',
      stops = [if (json['stops'] != null) ...json.list<Json>('stops').map(Stop.fromJson)],
      stopUnpublished = json['stopUnpublished'] == true,
      needsPasskeys = json['needsPasskeys'] == true;

  /// All fields, such as the `calls` and `effects` of a contract call.
  final Json json;
  final String txId;

  /// Identifies the request for exactly this value, in base64.
  final String digest;
  final Vote? value;

  /// What the value does, in one line.
  final String description;

  /// These are empty unless the value is a plain payment. The amount is an exact decimal.
  final String payee, payeeName, amount, asset;

  /// The requester's note, which nobody has verified. It is null if there is no request.
  final String? memo;

  /// The status is a word such as `OPEN` or `CONFIRMED`. Read the advice before you pay again.
  final String status, waitsFor, advice;

  /// The id of the latest ballot.
  final String ballotId;
  final List<String> approvedBy;

  /// Whether this trustee has declined the request.
  final bool isDeclined;
  final bool needsPasskeys;

  /// The stops that are in force at this trustee.
  final List<Stop> stops;

  /// Whether the node obeys those stops, but the other trustees have not heard of them yet.
  final bool stopUnpublished;

  /// In the result of a decline, a cancellation or `waitForEnd`, what will become of the whole id.
  final Outcome? outcome;
}

/// One caller's decline, withdrawal or cancellation.
final class Stop {
  Stop.fromJson(Json json)
    : id = json.field('id'),
      caller = json.text('caller'),
      act = json.text('act'),
      reason = json.text('reason');

  final String id, caller, act, reason;
}

typedef Warning = ({String reason, String message});

/// What a person must see before approving.
final class Review {
  /// Reads the review of one [item], and the warnings about the [totals].
  Review.fromJson(Json item, List<Json> totals)
    : payment = Payment.fromJson(item.field('payment')),
      others = [...item.list<Json>('others').map(Payment.fromJson)],
      refusal = item.optional('error', problem),
      warnings = List.unmodifiable([
        for (final it in [
          ...item.field<Json>('payment').list<Json>('warnings'),
          ...item.field<Json>('payment').list<Json>('signals'),
          ...totals,
        ])
          (reason: it.text('reason'), message: it.text('message')),
      ]);

  final Payment payment;

  /// Show all of these, because an approval tells the node that the person has seen them.
  final List<Warning> warnings;

  /// The open requests with the same id and another value.
  final List<Payment> others;

  /// Why the item cannot be requested.
  final GatewayException? refusal;
}

/// The result of an approval that was not refused. Only [Approved] means that the trustee approves.
sealed class Approval {
  const Approval(this.payment);
  final Payment payment;
}

/// The trustee's approval is in the replicated log. The payment may still need other trustees.
final class Approved extends Approval {
  const Approved(super.payment);
}

/// The trustee's policy waits for more people or for a delay.
final class Held extends Approval {
  const Held(super.payment, this.waitsFor);
  final String waitsFor;
}

/// The approval does not count. Open [link] in a browser, where the person can use a passkey.
final class NeedsPasskey extends Approval {
  const NeedsPasskey(super.payment, this.link, this.waitsFor);
  final Uri link;

  /// Says whose passkeys count.
  final String waitsFor;
}

/// An event of the replicated log.
final class Event {
  Event.fromJson(this.id, this.json)
    : revision = json.uint64('revision'),
      timeMs = json.uint64('timeMs'),
      txId = json.text('txId'),
      kind = json.keys.firstWhere((key) => json[key] is Json, orElse: () => ''),
      state = json.optional(
        'stateChanged',
        (it) => it.named('to', 'BALLOT_STATE_', BallotState.values),
      );

  /// Store this, and pass it as `after` to continue when your program starts again.
  final String id;
  final Json json;
  final BigInt revision, timeMs;
  final String txId;

  /// The field of [json] that has the details, such as `requestChanged`.
  final String kind;

  /// The ballot's new state, if the kind is `stateChanged`.
  final BallotState? state;
}
