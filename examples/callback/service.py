#!/usr/bin/env python3
"""A callback that approves a request if the trustee's own list of invoices has the same payment.

The list is a CSV file with the columns id, payee, amount and asset, and is read for each question.
The column chain_memo is optional. Without that column, only payments without a chain memo match.

Example: examples/callback/service.py --secret callback-secret --invoices invoices.csv
"""

import argparse
import base64
import csv
import hmac
import json
import re
import time
from decimal import Decimal
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

# These warnings do not need a person. Each invoice is matched by its id, so a similar payment is
# not a duplicate. The others only delay the payment, or report what another trustee did.
HARMLESS = {
    "LIKELY_DUPLICATE",
    "ACCOUNT_BLOCKED",
    "BALANCE_TOO_LOW",
    "LIMIT_WAIT",
    "COMPETING_REQUEST",
    "DECLINED",
    "DECLINED_BEFORE",
}


def decide(request: dict[str, Any], invoices: Path) -> dict[str, object]:
    """Replace this function with a look-up in your own system. Never rely on unverified_memo."""
    for warning in request.get("decisive_warnings", []):
        if warning not in HARMLESS:
            return {"decision": "hold", "reason": f"A person must check the warning {warning}"}
    with invoices.open(newline="", encoding="utf-8-sig") as file:
        rows = csv.DictReader(file, restval="")
        # If the heading "Chain memo" were overlooked, a payment without its memo would match.
        rows.fieldnames = [re.sub(r"[\W_]", "", name).lower() for name in rows.fieldnames or []]
        invoice = next((row for row in rows if row["id"] == request["tx_id"]), None)
    if invoice is None:
        return {"decision": "later", "retry_after_seconds": 5}
    if not request["payee_name"]:
        return {"decision": "hold", "reason": "This is not a plain payment to a known payee"}
    expected = (invoice["payee"], invoice["asset"], Decimal(invoice["amount"]))
    if expected != (request["payee_name"], request["asset"], Decimal(request["amount"])):
        return {"decision": "decline", "reason": "The payment differs from our invoice"}
    # An exchange has one address for all customers, and credits the account that the memo names.
    if invoice.get("chainmemo", "").strip() != request.get("chain_memo", ""):
        return {"decision": "decline", "reason": "The chain memo differs from our invoice"}
    return {"decision": "approve"}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--secret", type=Path, required=True, help="the file that the policy names as secret_path")
    parser.add_argument("--invoices", type=Path, required=True, help="the list of invoices")
    parser.add_argument("--port", type=int, default=8700, help="the port on this machine (default: 8700)")
    args = parser.parse_args()
    key = base64.b64decode(args.secret.read_text().strip().removeprefix("whsec_"))

    class Handler(BaseHTTPRequestHandler):
        def sign(self, body: bytes) -> bytes:
            """The question and its answer are both signed with the question's id and timestamp."""
            prefix = f"{self.headers['webhook-id']}.{self.headers['webhook-timestamp']}.".encode()
            return b"v1," + base64.b64encode(hmac.digest(key, prefix + body, "sha256"))

        def do_POST(self) -> None:
            body = self.rfile.read(max(0, min(int(self.headers.get("content-length", 0)), 65_536)))
            is_signed = hmac.compare_digest(self.sign(body), self.headers.get("webhook-signature", "").encode())
            if not is_signed or abs(time.time() - int(self.headers["webhook-timestamp"])) > 300:
                self.send_error(401)
                return
            request = json.loads(body)["data"]
            answer = json.dumps({"digest": request["digest"], **decide(request, args.invoices)}).encode()
            self.send_response(200)
            self.send_header("content-length", str(len(answer)))
            self.send_header("webhook-signature", self.sign(answer).decode())
            self.end_headers()
            self.wfile.write(answer)

    with ThreadingHTTPServer(("127.0.0.1", args.port), Handler) as server:
        print(f"http://127.0.0.1:{server.server_port}", flush=True)
        server.serve_forever()


if __name__ == "__main__":
    main()
