"""Lets a real Prometheus scrape a dev cluster, and asks it what the dashboards and the
alerts ask.

    run.py BINARY TOOLS

BINARY is the built `quorate`, TOOLS the directory that tools/setup filled. On the
cluster a transaction is decided, one is aborted by a liar, and a second choice is
refused. Ends 0 only if every query is understood and gives series, but for those that
ask for what has not happened (EMPTY). The log then moves from etcd to PBFT, whose
primary is stopped and started again. Every query of that dashboard must give a number
above zero, or any number if it is in MAY_BE_ZERO. accounts.py then checks the
dashboard "account" and the released rules, with two accounts in one scrape job.
"""

import os
import pathlib
import re
import signal
import subprocess
import sys
import tempfile
import time
import urllib.request

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "tools/interop"), str(ROOT / "tools")]

import accounts  # noqa: E402
from cluster import Cluster, Miss, check  # noqa: E402
from prometheus import DASHBOARDS, Prometheus, until  # noqa: E402

# Panels that show what does not happen here, or only compares greater than nothing.
EMPTY = {
    "Calls that failed",
    "Operations that failed",
    "Handshakes refused",
    "Stream reconnections",
    "Why nodes are not ready",
    # Of payments on Ethereum: this cluster has a ledger.
    "Blocks that are not final",
    "Payments that each gas wallet can pay for",
    "Chain problems",
}

PBFT = DASHBOARDS / "pbft.json"

# No node loses its disk or lies in PBFT here, and a node catches up between two scrapes.
MAY_BE_ZERO = ("consensus_quiet", "consensus_byzantine_violations", "consensus_lag")


def rules():
    """Name and expression of every alert."""
    text = (ROOT / "docker/prometheus/alerts.yml").read_text()
    return re.findall(r"- alert: (\w+)", text)


def lose_a_journal(cluster: Cluster) -> None:
    """Makes a node raise its quarantine while it starts."""
    node = cluster.nodes[1]
    data = cluster.directory / "data"
    cluster.quorate("dev", "--data-dir", str(data), "stop", node.node_id)
    for file in (data / node.node_id).rglob("journal.db*"):
        file.unlink()
    cluster.quorate("dev", "--data-dir", str(data), "start", node.node_id)

    def is_raised() -> bool:
        with urllib.request.urlopen(f"http://{node.health}/metrics", timeout=10) as answer:
            return b'quorate_alert_age_seconds{alert="quarantine"}' in answer.read()

    until("the quarantine", is_raised)


def sees_the_early_alert(cluster: Cluster, prometheus: Prometheus) -> None:
    """This Prometheus has never seen the alert's counter at zero."""
    until("prometheus", lambda: prometheus.ask("query", query="up") is not None)
    firing = f'ALERTS{{alertname="QuorateQuarantine",alertstate="firing",instance="{cluster.nodes[1].health}"}}'
    until("the alert from before the first scrape", lambda: prometheus.series(firing) == 1)
    increased = prometheus.series('increase(quorate_alerts_total{alert="quarantine"}[10m]) > 0')
    check(not increased, "the alert was raised after the first scrape, so nothing was tested")
    print("  QuorateQuarantine fires, although it was raised before the first scrape", flush=True)


def drive(cluster, prometheus):
    """Lets things happen, and looks at them through Prometheus."""
    until("prometheus", lambda: prometheus.ask("query", query="up") is not None)
    nodes = len(cluster.nodes)
    until("all nodes scraped", lambda: prometheus.series("quorate_ready == 1") == nodes)
    names = ",".join(node.node_id for node in cluster.nodes)
    for tx_id in ("first", "second"):
        cluster.quorate(
            "vote", "--tx-id", tx_id, "--value", "42", "--node", names, "--wait", "confirmed"
        )
        # Prometheus sees an increase between two scrapes only.
        seen = f'min(quorate_ballots{{state="CONFIRMED"}}) >= {1 if tx_id == "first" else 2}'
        until(f"{tx_id} is scraped", lambda: prometheus.series(seen) == 1)
    other = [cluster.binary, "vote", "--tx-id", "first", "--value", "43", "--node", "node1"]
    refused = subprocess.run(other, env=cluster.environment, capture_output=True, check=False)
    check(refused.returncode != 0, "a second choice was not refused")
    data = str(cluster.directory / "data")
    cluster.quorate("test-byzantine", "--test-type", "minority", "--data-dir", data, seconds=90)
    aborted = "min(quorate_transactions_aborted_byzantine_total) >= 1"
    until("the abort is scraped", lambda: prometheus.series(aborted) == 1)
    firing = 'ALERTS{alertname="QuorateTransactionAborted",alertstate="firing"}'
    until("the alert of the abort", lambda: prometheus.series(firing) > 0)
    until("the rows are counted", lambda: prometheus.series("quorate_postgres_archived_submissions") > 0)

    asked = 0
    (account,) = prometheus.accounts(PBFT)
    for path in sorted(set(DASHBOARDS.glob("*.json")) - {PBFT, accounts.DASHBOARD}):
        total = 0
        for title, queries in prometheus.panels(path, account):
            seen = lambda: sum(map(prometheus.series, queries))
            asked += len(queries)
            if title not in EMPTY:
                # A rate needs two scrapes, which may be to come.
                until(f"something to see in {path.name}: {title}", seen)
            total += seen()
        print(f"  {path.name}: {total} series", flush=True)

    groups = prometheus.ask("rules")["groups"]
    loaded = {rule["name"]: rule for group in groups for rule in group["rules"]}
    check(sorted(loaded) == sorted(rules()), "not all alerts were loaded")
    bad = [name for name, rule in loaded.items() if rule["health"] == "err"]
    check(not bad, f"rules that fail: {bad}")
    firing = sorted(name for name, rule in loaded.items() if rule["state"] == "firing")
    print(f"  {asked} queries understood, {len(loaded)} alerts loaded; firing: {', '.join(firing)}")


def drive_pbft(cluster: Cluster, prometheus: Prometheus) -> None:
    """Orders ballots with PBFT, through a view change and up to a checkpoint."""
    names = [node.node_id for node in cluster.nodes]
    # The first node will be stopped, and the last one has been banned for its lie.
    voters = ",".join(names[1:-1])

    def shows_after_a_vote(query: str) -> bool:
        tx_id = f"pbft-{time.monotonic_ns()}"
        cluster.quorate("vote", "--tx-id", tx_id, "--value", "42", "--node", voters)
        return bool(prometheus.series(query))

    print("  moving the log to PBFT", flush=True)
    cluster.quorate("cluster", "move", "--to", "pbft", "--all")
    dashboard = dict(prometheus.panels(PBFT, prometheus.accounts(PBFT)[0]))
    primary = f"({dashboard['Primary'][0]}) == 1"
    until("a primary", lambda: shows_after_a_vote(primary))
    shown = [it["metric"]["node_id"] for it in prometheus.ask("query", query=primary)["result"]]
    check(shown == names[:1], f"the primary is {names[0]}, but the dashboard shows {shown}")

    print("  stopping the primary, and voting up to a checkpoint", flush=True)
    data = str(cluster.directory / "data")
    cluster.quorate("dev", "--data-dir", data, "stop", names[0])
    successor = f'{primary} and on (node_id) quorate_node_info{{node_id="{names[1]}"}}'
    until("the next primary", lambda: shows_after_a_vote(successor))
    cluster.quorate("dev", "--data-dir", data, "start", names[0])
    until("a checkpoint", lambda: shows_after_a_vote("quorate_consensus_stable_sequence > 0"))

    for title, queries in dashboard.items():
        for query in queries:
            # Both comparisons drop NaN, which is the quantile of an empty histogram.
            bound = ">= 0" if any(name in query for name in MAY_BE_ZERO) else "> 0"
            ever = f"last_over_time((({query}) {bound})[10m:1s])"
            until(f"data in {PBFT.name}: {title}: {query}", lambda: prometheus.series(ever))
    print(f"  {PBFT.name}: all {sum(map(len, dashboard.values()))} queries have data", flush=True)


def main():
    binary, tools = map(pathlib.Path, sys.argv[1:])
    server = tools.resolve() / "bin/prometheus"
    server = server if server.exists() else "prometheus"
    # dev finds etcd there.
    os.environ["PATH"] = f"{tools.resolve() / 'bin'}{os.pathsep}{os.environ['PATH']}"
    os.environ["QUORATE_TOOLS_DIR"] = str(tools.resolve())
    # So that a terminated run still ends what it started.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    with tempfile.TemporaryDirectory(prefix="quorate-scrape-") as directory:
        cluster = Cluster(binary, directory)
        prometheus = None
        try:
            cluster.start("--etcd")
            targets = [node.health for node in cluster.nodes]
            prometheus = Prometheus(server, pathlib.Path(directory), targets)
            drive(cluster, prometheus)
            drive_pbft(cluster, prometheus)
            unseen = prometheus.never_scraped(accounts.released_selectors())
            prometheus.stop()
            lose_a_journal(cluster)
            prometheus = Prometheus(server, pathlib.Path(tempfile.mkdtemp(dir=directory)), targets)
            sees_the_early_alert(cluster, prometheus)
        except Miss as miss:
            print(f"\nthe end of the cluster's log:\n{cluster.log_tail()}\n", flush=True)
            if prometheus is not None:
                print(prometheus.log_path.read_text(errors="replace")[-4000:], flush=True)
            sys.exit(f"MISS: {miss}")
        finally:
            if prometheus is not None:
                prometheus.stop()
            cluster.stop()
    try:
        accounts.run(binary, server, unseen)
    except Miss as miss:
        sys.exit(f"MISS: {miss}")
    print("scrape: all passed")


if __name__ == "__main__":
    main()
