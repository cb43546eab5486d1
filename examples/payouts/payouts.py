#!/usr/bin/env python3
"""Pays the rows of a CSV file exactly once, however often it is killed and started again.

The file has the columns id, payee, amount and asset. The program exits with 0 when every id is paid
or has ended for good, with 3 if it must be run again, and with 1 if an id stands for two payouts.

Example: examples/payouts/payouts.py --books books.db examples/payouts/payouts.csv
"""

import argparse
import csv
import sqlite3
import sys
from pathlib import Path

from quorate import (
    Client,
    NodeError,
    Payment,
    PaymentOrder,
    PaymentOutcome,
    Reason,
    Verdict,
    request_item,
)
from quorate.v1.request_service_pb2 import GetPaymentResponse

# `status` stays NULL until the id is paid or has ended for good, and `note` explains it.
# `request_end` says how the service's own request has ended, which is not the end of the id.
SCHEMA = """CREATE TABLE IF NOT EXISTS payouts
    (id TEXT PRIMARY KEY, terms TEXT, payment BLOB, status TEXT, note TEXT, request_end TEXT)"""


def open_books(path: Path) -> sqlite3.Connection:
    # Without an isolation level, each statement is on the disk when it returns.
    books = sqlite3.connect(path, isolation_level=None)
    books.execute(SCHEMA)
    # Release 0.3.0 lacked two columns, and stored the end of the request as the status.
    columns = [name for (name,) in books.execute("SELECT name FROM pragma_table_info('payouts')")]
    for column in ("note", "request_end"):
        if column not in columns:
            books.execute(f"ALTER TABLE payouts ADD COLUMN {column} TEXT")
    books.execute("""UPDATE payouts SET request_end = status, status = NULL
        WHERE status != 'CONFIRMED' AND note IS NULL""")
    return books


def terms(row: dict[str, str]) -> str:
    return f"{row['amount']} {row['asset']} to {row['payee']}"


def check_ids(books: sqlite3.Connection, rows: list[dict[str, str]]) -> None:
    """An id is paid once, so a second payout under it would be reported as paid without being."""
    known = dict(books.execute("SELECT id, terms FROM payouts"))
    # The node reads a slash in an id as a hyphen.
    spellings = {name.replace("/", "-"): name for name in known}
    seen = set()
    for row in rows:
        name = row["id"]
        if name in seen:
            sys.exit(f"The file has the id {name} twice. Nothing was requested.")
        first = spellings.setdefault(name.replace("/", "-"), name)
        if first != name:
            sys.exit(f"The node reads {first} and {name} as one id. Nothing was requested.")
        if known.get(name, terms(row)) != terms(row):
            sys.exit(f"The id {name} already stands for {known[name]}. Nothing was requested.")
        seen.add(name)


def planned(client: Client, books: sqlite3.Connection, row: dict[str, str]) -> Payment:
    """Returns the exact payment for a row, which is stored before anything is requested.

    After a change of the address book, the same row would be another value, which nobody's
    decline or cancellation covers.
    """
    stored = books.execute("SELECT payment FROM payouts WHERE id = ?", [row["id"]]).fetchone()
    if stored:
        return Payment.FromString(stored[0])
    order = PaymentOrder(payee=row["payee"], amount=row["amount"], asset=row["asset"])
    [review] = client.review([request_item(row["id"], order)]).reviews
    # An id that is used up cannot be requested, but its end must still be booked.
    if review.HasField("error") and not is_final(client, review.payment):
        raise NodeError(review.error.reason, review.error.message)
    values = [row["id"], terms(row), review.payment.SerializeToString()]
    books.execute("INSERT INTO payouts (id, terms, payment) VALUES (?, ?, ?)", values)
    return review.payment


def look_up(client: Client, payment: Payment) -> GetPaymentResponse:
    """Returns all that the node knows under the payment's id, which may be nothing."""
    try:
        return client.payment(payment.tx_id)
    except NodeError as error:
        if error.reason != Reason.UNKNOWN_TRANSACTION:
            raise
        return GetPaymentResponse()


def is_final(client: Client, payment: Payment) -> bool:
    # The review of a row that the node cannot read has no payment.
    if not payment.digest:
        return False
    return Verdict.of(look_up(client, payment).outcome, payment) != Verdict.NOT_FINAL


def submit(client: Client, payment: Payment) -> None:
    found = look_up(client, payment)
    if Verdict.of(found.outcome, payment) != Verdict.NOT_FINAL:
        return
    earlier = [it for it in found.payments if it.digest == payment.digest]
    if any(it.status in ("SUBMITTED", "CONFIRMED") for it in earlier):
        return
    # Only a person may revive a payout that was cancelled or has expired.
    if any(it.request.closed for it in earlier):
        return
    if not any(it.HasField("request") for it in earlier):
        client.request([request_item(payment.tx_id, payment.value.data)])
    try:
        client.approve(payment)
    except NodeError as error:
        # A colleague's decline stays in force. Only a person may overrule it.
        if error.reason not in (Reason.DECLINED, Reason.TOO_LATE):
            raise


def final_entry(
    client: Client, payment: Payment, outcome: PaymentOutcome
) -> tuple[str, str] | None:
    """Returns the status and the note for the books, unless the id can still be paid."""
    verdict = Verdict.of(outcome, payment)
    if verdict == Verdict.PAID:
        return "CONFIRMED", ""
    if verdict == Verdict.OTHER_VALUE_PAID:
        paid = [it for it in look_up(client, payment).payments if it.digest == outcome.digest]
        value = paid[0].description if paid else f"its digest is {outcome.digest.hex()}"
        return "SUPERSEDED", f"The id was paid with another value: {value}"
    if verdict == Verdict.NEVER_PAID:
        # The advice on a refund is not stored, because a later repetition changes it.
        return "FAILED", outcome.prospect.summary
    return None


def follow(client: Client, books: sqlite3.Connection, name: str, wait: float) -> None:
    """Waits for one payout, and books its end if that is final."""
    [stored] = books.execute("SELECT payment FROM payouts WHERE id = ?", [name]).fetchone()
    payment = Payment.FromString(stored)
    try:
        ending = client.wait_for_outcome(payment, timeout=wait)
        outcome = ending.outcome
        values = [ending.payment.status, name]
        books.execute("UPDATE payouts SET request_end = ? WHERE id = ?", values)
    except NodeError as error:
        if error.reason != "UNKNOWN_REQUEST":
            raise
        # The id was used up before the service could request its own value.
        outcome = client.outcome(payment.tx_id)
    if entry := final_entry(client, payment, outcome):
        books.execute("UPDATE payouts SET status = ?, note = ? WHERE id = ?", [*entry, name])
    else:
        why = outcome.prospect.summary or f"It is {outcome.status}, and can still be paid."
        print(f"{name}: {why} {outcome.prospect.advice}".rstrip(), file=sys.stderr)


def run(client: Client, books: sqlite3.Connection, rows: list[dict[str, str]], wait: float) -> int:
    """Submits all payouts that have not ended, and then waits for each. Returns the exit code."""

    def ids(condition: str) -> list[str]:
        return [name for (name,) in books.execute(f"SELECT id FROM payouts WHERE {condition}")]

    # Somebody else can still get these ids paid, even if they are no longer in the file.
    followed = ids("status IS NULL AND request_end IS NOT NULL")
    ended = {*followed, *ids("status IS NOT NULL")}
    for row in rows:
        if row["id"] in ended:
            continue
        try:
            submit(client, planned(client, books, row))
            followed.append(row["id"])
        except NodeError as error:
            print(f"{row['id']}: {error}", file=sys.stderr)
    for name in followed:
        try:
            follow(client, books, name, wait)
        except NodeError as error:
            print(f"{name}: {error}", file=sys.stderr)

    booked = books.execute("SELECT id, status, note FROM payouts WHERE status IS NOT NULL")
    final = {name: f"{status} ({note})" if note else status for name, status, note in booked}
    in_file = [row["id"] for row in rows]
    for name in dict.fromkeys(in_file + followed):
        print(name, final.get(name, "is not finished"))
    return 0 if all(name in final for name in in_file) else 3


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("file", type=Path, help="the payouts")
    parser.add_argument("--books", type=Path, required=True, help="the service's own database")
    parser.add_argument("--wait", type=float, default=5, help="seconds to wait for each payout")
    args = parser.parse_args()
    rows = list(csv.DictReader(args.file.read_text(encoding="utf-8-sig").splitlines()))
    books = open_books(args.books)
    check_ids(books, rows)
    with Client() as client:
        return run(client, books, rows, args.wait)


if __name__ == "__main__":
    sys.exit(main())
