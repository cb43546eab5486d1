#!/usr/bin/env python3
"""Publishes one price in each round, although every trustee sees a slightly different one.

Direct votes for different prices would get an honest trustee banned. Here one trustee requests its
price, and the others approve it if it is near their own. Nobody is banned for declining.

The oracle needs a cluster without a chain, because a price is not a valid payment on a chain.

Example: examples/oracle/oracle.py --rounds 5 node1 node2 node3 node4 node5
"""

import argparse
import asyncio
import random
import sys
from collections.abc import Awaitable, Callable
from datetime import timedelta

from quorate import (
    AsyncClient,
    Config,
    NodeError,
    Payment,
    ProspectKind,
    Reason,
    Verifier,
    request_item,
)
from quorate.v1 import request_pb2 as requests

TOLERANCE = 0.005
LIFETIME = timedelta(seconds=30)
# With these prospects, the node is in touch with the others, and no price has enough approvals.
UNPUBLISHED = (
    ProspectKind.PROSPECT_KIND_OPEN,
    ProspectKind.PROSPECT_KIND_NOT_NOW,
    ProspectKind.PROSPECT_KIND_NEVER,
)


def observe(number: int) -> int:
    """Returns this trustee's price for a round, in cents. Replace it with your own source."""
    return 300_000 + 100 * number + random.randint(-15, 15)


async def propose(client: AsyncClient, tx_id: str, price: int, delay: float) -> None:
    await asyncio.sleep(delay)
    try:
        await client.request([request_item(tx_id, price)], lifetime=LIFETIME)
    except NodeError as error:
        print(f"{tx_id}: the proposal has failed: {error}", file=sys.stderr)


async def unless_decided(answer: Awaitable[object]) -> None:
    """Sends an answer, which the node refuses if the round has been decided meanwhile."""
    try:
        await answer
    except NodeError as error:
        if error.reason not in (Reason.TOO_LATE, "OTHER_APPROVAL"):
            raise


async def agree(client: AsyncClient, tx_id: str, price: int, delay: float) -> None:
    """Answers proposals until one is decided, and makes its own if that takes `delay` seconds.

    All proposals of a round have the same id, so the cluster publishes at most one of them.
    """
    proposing = asyncio.create_task(propose(client, tx_id, price, delay))
    proposers = set()
    approved = None
    try:
        async for event in client.watch(tx_id):
            change, request = event.request_changed.change, event.request_changed.request
            if request.state == requests.REQUEST_STATE_CONFIRMED:
                return
            if change == requests.REQUEST_CHANGE_RELEASED:
                proposing.cancel()
            # Each trustee has one proposal, because endless proposals would stall the round.
            if change != requests.REQUEST_CHANGE_REQUESTED or request.requested_by in proposers:
                continue
            proposers.add(request.requested_by)
            proposal = Payment(tx_id=tx_id, digest=request.digest)
            if abs(request.value.number - price) > TOLERANCE * price:
                await unless_decided(client.decline(proposal, f"our price is {price}"))
                continue
            # A trustee can approve only one request of an id, so all move on to the latest.
            if approved:
                await unless_decided(client.withdraw(approved))
            await unless_decided(client.approve(proposal))
            approved = proposal
    finally:
        proposing.cancel()


async def result(client: AsyncClient, verifier: Verifier, tx_id: str) -> str | None:
    """Says what the cluster has published for a round, or returns None if the node cannot yet."""
    # This is asked first, because the node may catch up between the two calls.
    may_be_outdated = (await client.rules()).may_be_outdated
    try:
        found = await client.payment(tx_id)
    except NodeError as error:
        if error.reason != Reason.UNKNOWN_TRANSACTION:
            raise
        return None if may_be_outdated else "has no price so far, because it has no proposal"
    if any(it.status == "CONFIRMED" for it in found.payments):
        return f"is {verifier.verify_certificate(await client.proof(tx_id), tx_id).value!r}"
    if not found.outcome.HasField("prospect"):
        return None if may_be_outdated else "has no price that this node knows of"
    if found.outcome.prospect.kind in UNPUBLISHED:
        return "has no price so far, because too few trustees agree"
    return None


async def report(client: AsyncClient, verifier: Verifier, own: str, tx_id: str) -> None:
    """Prints a round's result. The others may have published a price while this node was down."""
    while True:
        try:
            if text := await result(client, verifier, tx_id):
                print(f"{own}: {tx_id} {text}", flush=True)
                return
        except NodeError as error:
            if not error.retryable:
                raise
            print(f"{tx_id}: the result is not known yet: {error}", file=sys.stderr)
        await asyncio.sleep(1)


async def run_trustee(
    config: Config, trustees: list[str], rounds: range, turn: float, source: Callable[[int], int]
) -> None:
    if config.cluster_id is None:
        sys.exit("The context has no cluster id, which is needed to verify the prices.")
    verifier = Verifier(config.cluster_id)
    async with AsyncClient(config) as client:
        own = (await client.rules()).node_id
        reports = []
        for number in rounds:
            tx_id = f"eth-usd-{number}"
            # The first turn rotates. If that trustee is absent or far off, the next one proposes.
            delay = (trustees.index(own) - number) % len(trustees) * turn
            patience = len(trustees) * turn + LIFETIME.total_seconds()
            try:
                async with asyncio.timeout(patience):
                    await agree(client, tx_id, source(number), delay)
            except TimeoutError:
                pass
            except NodeError as error:
                if not error.retryable:
                    raise
                print(f"{tx_id}: an answer has failed: {error}", file=sys.stderr)
            # A result that is late must not keep this trustee out of the next round.
            reports.append(asyncio.create_task(report(client, verifier, own, tx_id)))
        await asyncio.gather(*reports)


async def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("contexts", nargs="+", help="your context, or several for a trial")
    parser.add_argument("--trustees", default="node1,node2,node3,node4,node5", help="all names")
    parser.add_argument("--first", type=int, default=1, help="the number of the first round")
    parser.add_argument("--rounds", type=int, default=5, help="how many rounds to run")
    parser.add_argument("--turn", type=float, default=5, help="seconds until the next proposer")
    args = parser.parse_args()
    trustees, rounds = args.trustees.split(","), range(args.first, args.first + args.rounds)
    configs = [Config.from_context(name) for name in args.contexts]
    await asyncio.gather(*(run_trustee(it, trustees, rounds, args.turn, observe) for it in configs))


if __name__ == "__main__":
    asyncio.run(main())
