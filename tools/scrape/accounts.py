"""Checks the dashboard "account" and the alerts, with two accounts in one scrape job.

Prometheus scrapes only the two nodes of the first trustee, as an independent trustee does. One
account loses its ability to pay, while the other stays healthy. A second Prometheus evaluates the
released rules against the same nodes.
"""

import json
import math
import re
import subprocess
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

import dev_cluster
from cluster import Miss  # type: ignore[import-not-found]  # run.py adds its directory to the path.
from prometheus import DASHBOARDS, RULES, Prometheus, check, until

DASHBOARD = DASHBOARDS / "account.json"
RELEASED_RULES = Path(__file__).with_name("released-alerts.yml")

# Each account is named after its chain.
TROUBLED = "anvil"
HEALTHY = "cosmos"

POLICY = """
[[limit]]
name = "weekly"
amount = "100 ETH"
window = "7d"

[[rule]]
name = "invoices"
result = "allow"
"""

# A node exports these series only after something that does not happen here.
ONLY_AFTER_TROUBLE = ("quorate_alert_age_seconds", "quorate_trustee_signal", "quorate_task_failed")

Answer = dict[str, float]


def released_selectors() -> set[str]:
    """Returns each metric that a released rule reads, with the labels that the rule asks for."""
    rules = re.sub(r"(?m)^ *#.*", "", RELEASED_RULES.read_text())
    selectors = re.findall(r"\bquorate_\w+(?:\{[^}]*\})?", rules)
    return {selector for selector in selectors if not selector.startswith(ONLY_AFTER_TROUBLE)}


class Dashboard:
    """The dashboard "account", with one account chosen."""

    def __init__(self, prometheus: Prometheus, account: str) -> None:
        self.prometheus = prometheus
        self.account = account
        self.queries = {title: query for title, (query,) in prometheus.panels(DASHBOARD, account)}
        self.unchecked = set(self.queries)

    def satisfies(self, title: str, holds: Callable[[Answer], bool], *labels: str) -> None:
        """Waits until the panel's values, by these labels, satisfy the condition."""
        query = self.queries[title]
        try:
            until(title, lambda: holds(self.prometheus.values(query, *labels)))
        except Miss as miss:
            raise Miss(f'"{title}" of {self.account} shows {self.prometheus.result(query)}') from miss
        self.unchecked.discard(title)

    def shows(self, title: str, expected: Answer, *labels: str) -> None:
        def matches(answer: Answer) -> bool:
            return answer.keys() == expected.keys() and all(math.isclose(answer[key], expected[key]) for key in answer)

        self.satisfies(title, matches, *labels)

    def shows_between(self, title: str, low: float, high: float) -> None:
        self.satisfies(title, lambda answer: bool(answer) and low <= answer[""] <= high)


def firing(prometheus: Prometheus) -> set[str]:
    return set(prometheus.values('ALERTS{alertstate="firing"}', "alertname", "instance"))


def check_healthy(dashboard: Dashboard) -> None:
    dashboard.shows("The account can pay", {"": 1})
    dashboard.shows("When the account could pay", {"": 1})
    dashboard.shows("Standing", {"can_pay": 1}, "standing")
    dashboard.shows("Nodes that Prometheus scrapes", {"": 1})
    dashboard.shows("Trustees that can sign", {"": 3})
    dashboard.shows("Trustees needed", {"2 3": 1}, "threshold", "total")
    dashboard.shows("Missing trustees", {})
    dashboard.shows("Conditions that raise an alert", {})
    dashboard.shows("Requests that wait for money", {"": 0})
    # A new development cluster has three open requests on each account.
    dashboard.shows("Requests", {"open": 3, "released": 0}, "state")
    dashboard.shows_between("Balance", 1, 1e9)
    dashboard.shows_between("Age of the balance", 0, 60)
    dashboard.shows_between("Free disk space", 1e6, 1e16)
    dashboard.shows("Last backup", {"": 0})


def check_selection(prometheus: Prometheus, nodes: dict[str, str]) -> None:
    """No panel of any dashboard shows a node of the other account, or counts that account's rules."""
    for path in sorted(DASHBOARDS.glob("*.json")):
        check(prometheus.accounts(path) == sorted(nodes), f"{path.name} offers {prometheus.accounts(path)}")
        for account, node in nodes.items():
            for title, queries in prometheus.panels(path, account):
                for query in queries:
                    shown = prometheus.values(query, "instance")
                    check(shown.keys() <= {"", node}, f'"{title}" of {account} shows {shown}')
                    if title == "Versions of the rules in force":
                        check(shown == {"": 1}, f"{account} has {shown} versions of the rules")


def check_payment(cluster: dev_cluster.Cluster, dashboard: Dashboard) -> None:
    """A payment of 1.25 ETH lowers the balance and the limit by that amount."""
    dashboard.shows("Limit left", {})
    (cluster.directory / "dev/node1/data/policy.toml").write_text(POLICY)
    dashboard.shows("Limit left", {"weekly ETH": 100}, "limit", "asset")
    balance = dashboard.prometheus.values(dashboard.queries["Balance"], "asset")["ETH"]
    cluster.ask("approve", "inv-101", "--account", TROUBLED, "--node", "node1", "--yes")
    cluster.ask("approve", "inv-101", "--account", TROUBLED, "--node", "node2", "--yes")
    dashboard.shows("Balance", {"ETH": balance - 1.25}, "asset")
    dashboard.shows("Limit left", {"weekly ETH": 98.75}, "limit", "asset")
    dashboard.shows("Share of the limit left", {"": 0.9875})
    dashboard.shows("Requests", {"open": 2, "released": 0}, "state")
    for title in ("Unconfirmed payments", "Oldest unconfirmed payment"):
        dashboard.shows(title, {"": 0})
        ever = f"max_over_time(({dashboard.queries[title]})[10m:1s]) > 0"
        check(dashboard.prometheus.series(ever), f'"{title}" never showed the payment')
    dashboard.shows_between("Gas wallet", 0.01, 1e6)
    dashboard.shows_between("Payments that the gas wallet can pay for", 50, float("inf"))


def check_backup(cluster: dev_cluster.Cluster, dashboard: Dashboard) -> None:
    identity = cluster.directory / "backup.key"
    subprocess.run(["age-keygen", "-o", identity], check=True, capture_output=True)
    recipient = subprocess.check_output(["age-keygen", "-y", identity], text=True).strip()
    config = cluster.directory / "dev/node1/config.toml"
    started = int(time.time())
    cluster.ask("backup", "--config", config, "--encrypt-to", recipient, cluster.directory / "backup.age")
    dashboard.shows_between("Last backup", 1000 * started, 1000 * time.time())


def check_outage(cluster: dev_cluster.Cluster, dashboard: Dashboard, node: str) -> None:
    """With one peer down and one paused, the account cannot pay, and only its own node raises alerts."""
    prometheus = dashboard.prometheus
    cluster.ask("dev", "--account", TROUBLED, "stop", "node3")
    cluster.ask("pause", "--account", TROUBLED, "--node", "node2")
    began = time.monotonic()
    dashboard.shows("The account can pay", {"": 0})
    dashboard.shows("Standing", {"cannot_pay": 1}, "standing")
    dashboard.shows("Trustees that can sign", {"": 1})
    dashboard.satisfies("Missing trustees", lambda missing: missing.keys() == {"node2", "node3"}, "node_id")
    dashboard.satisfies("Missing trustees", lambda missing: "node2 pause" in missing, "node_id", "state")
    dashboard.satisfies("Current conditions", lambda now: "cannot_pay critical" in now, "condition", "severity")

    print("  waiting three minutes for QuorateCannotPay", flush=True)
    expected = {f"{name} {node}" for name in ("QuorateCannotPay", "QuoratePeerPaused", "QuoratePeerCannotSign")}
    until("the alerts of the outage", lambda: expected <= firing(prometheus), seconds=300)
    waited = time.monotonic() - began
    check(170 < waited < 300, f"the alerts took {waited:.0f} s")
    alerts = firing(prometheus)
    check(all(alert.endswith(node) for alert in alerts), f"the healthy account has an alert: {alerts}")
    dashboard.satisfies("Conditions that raise an alert", lambda raised: "cannot_pay" in raised, "alert")
    print(f"  after {waited:.0f} s, these alerts fire: {', '.join(sorted(alerts))}", flush=True)

    cluster.ask("dev", "--account", TROUBLED, "start", "node3")
    dashboard.shows("The account can pay", {"": 1})
    until("the end of QuorateCannotPay", lambda: f"QuorateCannotPay {node}" not in firing(prometheus))


def check_released_rules(cluster: dev_cluster.Cluster, released: Prometheus, node: str, unseen: set[str]) -> None:
    """The released rules find all their series, and a pause still fires their alert."""
    missing = released.never_scraped(unseen)
    check(not missing, f"the released rules need {sorted(missing)}")
    cluster.ask("pause", "--account", HEALTHY, "--node", "node1")
    until("the released QuoratePaused", lambda: f"QuoratePaused {node}" in firing(released))
    rules = [rule for group in released.ask("rules")["groups"] for rule in group["rules"]]
    failing = [rule["name"] for rule in rules if rule["health"] != "ok"]
    check(not failing, f"released rules that fail: {failing}")
    dropped = [rule["name"] for rule in rules if f"- alert: {rule['name']}\n" not in RULES.read_text()]
    check(not dropped, f"alerts.yml has lost the released alerts {dropped}")
    print(f"  the {len(rules)} released rules still work", flush=True)


def run(binary: Path, server: Path | str, unseen: set[str]) -> None:
    """`unseen` has the selectors of the released rules that no earlier cluster has exported."""
    print("starting a cluster with two accounts", flush=True)
    with ExitStack() as stack:
        flags = ("--nodes", 3, "--threshold", 2, "--chain", f"{TROUBLED},{HEALTHY}")
        cluster = stack.enter_context(dev_cluster.running(binary, *flags))
        accounts = json.loads((cluster.directory / "ready.json").read_text())["accounts"]
        nodes = {name: account["nodes"][0]["health"] for name, account in accounts.items()}

        def start(rules: Path) -> Prometheus:
            directory = cluster.directory / rules.stem
            directory.mkdir()
            started = Prometheus(server, directory, list(nodes.values()), rules)
            stack.callback(started.stop)
            until("Prometheus", lambda: started.ask("query", query="up"))
            until("both accounts", lambda: started.series("quorate_can_pay") == len(nodes))
            return started

        prometheus = start(RULES)
        released = start(RELEASED_RULES)
        troubled = Dashboard(prometheus, TROUBLED)
        healthy = Dashboard(prometheus, HEALTHY)
        check_healthy(troubled)
        check_healthy(healthy)
        check_selection(prometheus, nodes)
        check_payment(cluster, troubled)
        check(not firing(prometheus), f"healthy accounts raise {firing(prometheus)}")
        check_outage(cluster, troubled, nodes[TROUBLED])
        check_healthy(healthy)
        check_backup(cluster, troubled)
        check(not troubled.unchecked, f"no test reads the panels {troubled.unchecked}")
        print(f"  {DASHBOARD.name}: all {len(troubled.queries)} panels give the expected answers", flush=True)
        check_released_rules(cluster, released, nodes[HEALTHY], unseen)
