#!/usr/bin/env python3
"""Pays the rows of a CSV file exactly once, however often it is killed and started again.

The file has the columns id, payee, amount and asset. The program exits with 0 when every payout has
ended, with 3 if it must be run again, and with 1 if an id stands for two payouts.

Example: examples/payouts/payouts.py --books books.db examples/payouts/payouts.csv
"""

import argparse
import csv
import sqlite3
import sys
from pathlib import Path

from quorate import Client, NodeError, Payment, PaymentOrder, Reason, request_item

# The status stays NULL until the payout has ended. Only CONFIRMED means that it is paid.
SCHEMA = """CREATE TABLE IF NOT EXISTS payouts
    (id TEXT PRIMARY KEY, terms TEXT, payment BLOB, status TEXT)"""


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
    if review.HasField("error"):
        raise NodeError(review.error.reason, review.error.message)
    values = [row["id"], terms(row), review.payment.SerializeToString()]
    books.execute("INSERT INTO payouts (id, terms, payment) VALUES (?, ?, ?)", values)
    return review.payment


def history(client: Client, payment: Payment) -> list[Payment]:
    """Returns the requests for exactly this payment, and the ballot of any direct votes for it."""
    try:
        return [it for it in client.payment(payment.tx_id).payments if it.digest == payment.digest]
    except NodeError as error:
        if error.reason != Reason.UNKNOWN_TRANSACTION:
            raise
        return []


def submit(client: Client, payment: Payment) -> None:
    earlier = history(client, payment)
    if any(it.status in ("SUBMITTED", "CONFIRMED") for it in earlier):
        return
    # A repeated request would reopen a payout that somebody has cancelled.
    if not any(it.HasField("request") for it in earlier):
        client.request([request_item(payment.tx_id, payment.value.data)])
    try:
        client.approve(payment)
    except NodeError as error:
        # A colleague's decline stays in force. Only a person may overrule it.
        if error.reason not in (Reason.DECLINED, Reason.TOO_LATE):
            raise


def run(client: Client, books: sqlite3.Connection, rows: list[dict[str, str]], wait: float) -> int:
    """Submits all payouts that have not ended, and then waits for each. Returns the exit code."""
    ended = dict(books.execute("SELECT id, status FROM payouts WHERE status IS NOT NULL"))
    submitted = {}
    for row in rows:
        if row["id"] in ended:
            continue
        try:
            payment = planned(client, books, row)
            submit(client, payment)
            submitted[row["id"]] = payment
        except NodeError as error:
            print(f"{row['id']}: {error}", file=sys.stderr)
    for name, payment in submitted.items():
        try:
            # This compares the digest, so a paid rival with the same id gives SUPERSEDED.
            ended[name] = client.wait_for_end(payment, timeout=wait).status
            books.execute("UPDATE payouts SET status = ? WHERE id = ?", [ended[name], name])
        except NodeError as error:
            print(f"{name}: {error}", file=sys.stderr)
    for row in rows:
        print(row["id"], ended.get(row["id"], "is not finished"))
    return 0 if all(row["id"] in ended for row in rows) else 3


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("file", type=Path, help="the payouts")
    parser.add_argument("--books", type=Path, required=True, help="the service's own database")
    parser.add_argument("--wait", type=float, default=5, help="seconds to wait for each payout")
    args = parser.parse_args()
    rows = list(csv.DictReader(args.file.read_text(encoding="utf-8-sig").splitlines()))
    # Without an isolation level, each statement is on the disk when it returns.
    books = sqlite3.connect(args.books, isolation_level=None)
    books.execute(SCHEMA)
    check_ids(books, rows)
    with Client() as client:
        return run(client, books, rows, args.wait)


if __name__ == "__main__":
    sys.exit(main())
