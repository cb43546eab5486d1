"""Compares what the client was told with the audit record, the ledger and the nodes, and judges their memory."""

import json
import re
from collections import Counter
from dataclasses import dataclass
from statistics import median
from typing import Any

from measured import CLUSTER, Cluster

from load.samples import Sample, ledger

MOST_MB = 200
MOST_GROWTH = 0.1
# Warm-up ends when the first ballots have passed their deadlines, and the bounded caches are full.
WARM_SECONDS, WARM_BALLOTS = 360, 25_000
# A node takes a snapshot about every 1,000 ballots. Each third of this span has several of them.
JUDGED_SECONDS, JUDGED_BALLOTS = 600, 10_000


@dataclass
class Check:
    # None means that the run was too short to judge.
    passed: bool | None
    detail: str


def rows(cluster: Cluster, query: str) -> list[str]:
    return cluster.run(CLUSTER, "sql", stdin=query).splitlines()


def with_archive(table: str, columns: str) -> str:
    return f"(SELECT {columns} FROM {table} UNION ALL SELECT {columns} FROM {table}_archive) AS every_row"


def votes(cluster: Cluster, told: dict[str, Any]) -> Check:
    """The client counts a ballot only if each of its nodes has acknowledged the vote."""
    query = f"""SELECT count(*) FROM (SELECT FROM {with_archive("vote_history", "tx_id")}
        WHERE tx_id LIKE '{told["tx_id_prefix"]}%' GROUP BY tx_id HAVING count(*) = {told["nodes"]}) AS complete"""
    complete = int(rows(cluster, query)[0])
    detail = f"{told['ballots']} ballots were acknowledged, and {complete} have all {told['nodes']} votes on record."
    return Check(complete >= told["ballots"], detail)


def tx_id_of(payload: bytes) -> str:
    """The payload is a protobuf message, so the byte before the id is its length."""
    found = re.search(rb"bench-|byzantine-", payload)
    return payload[found.start() :][: payload[found.start() - 1]].decode() if found else payload.hex()


def submissions(cluster: Cluster, told: dict[str, Any]) -> Check:
    table = with_archive("blockchain_submissions", "tx_id, state")
    confirmed = set(rows(cluster, f"SELECT tx_id FROM {table} WHERE state = 'CONFIRMED'"))
    with ledger(cluster.state) as database:
        sent = [(tx_id_of(it), ok) for it, ok in database.execute("SELECT payload, succeeded FROM transactions")]
    paid = {tx_id for tx_id, ok in sent if ok}
    wrong = {
        "Submitted twice": {tx_id for tx_id, count in Counter(it[0] for it in sent).items() if count > 1},
        "Confirmed but not paid": confirmed - paid,
        "Paid but not confirmed": paid - confirmed,
    }
    count = sum(tx_id.startswith(told["tx_id_prefix"]) for tx_id in paid)
    faults = "".join(f" {what}: {len(ids)}, such as {min(ids)}." for what, ids in wrong.items() if ids)
    return Check(not faults and count >= told["ballots"], f"The ledger has paid {count} ballots of the load.{faults}")


def bans(cluster: Cluster, honest: list[str], expected: dict[str, str]) -> Check:
    views = {"The audit record": rows(cluster, "SELECT node_id || ' for ' || violation_type FROM bans")}
    for node in honest:
        said = json.loads(cluster.run(cluster.client, "--json", "reputation", "--node", node))
        views[node] = [f"{it['node_id']} for {it['banned_for']}" for it in said["trustees"] if it["banned"]]
    wanted = ", ".join(sorted(f"{node} for {kind}" for node, kind in expected.items())) or "nobody"
    for who, view in views.items():
        seen = ", ".join(sorted(view)) or "nobody"
        if seen != wanted:
            return Check(False, f"{who} bans {seen}, but should ban {wanted}.")
    return Check(True, f"The audit record and all honest nodes ban {wanted}.")


def warm(samples: list[Sample]) -> list[Sample]:
    return [it for it in samples if it.second >= WARM_SECONDS and (it.paid or 0) >= WARM_BALLOTS]


def small(samples: list[Sample]) -> Check:
    most, node = max((mb, node) for it in warm(samples) or samples for node, mb in it.memory_mb.items())
    return Check(most < MOST_MB, f"The largest sample is {most:.0f} MB, at {node}.")


def flat(samples: list[Sample]) -> Check:
    """Compares each node's medians over the first and the last third, which hides the sawtooth of snapshots."""
    span = warm(samples)
    is_long = (
        bool(span)
        and span[-1].second - span[0].second >= JUDGED_SECONDS
        and (span[-1].paid or 0) - (span[0].paid or 0) >= JUDGED_BALLOTS
    )
    span = span if is_long else samples[len(samples) // 2 :]
    third = max(len(span) // 3, 1)
    ends = {
        node: [median(it.memory_mb[node] for it in part) for part in (span[:third], span[-third:])]
        for node in span[-1].memory_mb
    }
    node, (first, last) = max(ends.items(), key=lambda it: it[1][1] / it[1][0])
    detail = f"After second {span[0].second:.0f}, {node} grew most, from {first:.0f} to {last:.0f} MB."
    if not is_long:
        return Check(None, f"The run is too short to tell growth from warm-up. {detail}")
    return Check(last <= first * (1 + MOST_GROWTH), detail)
