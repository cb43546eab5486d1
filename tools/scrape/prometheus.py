"""Runs a real Prometheus, and fills in the variables of the dashboards as Grafana does."""

import json
import re
import subprocess
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

import ports
from cluster import Miss  # type: ignore[import-not-found]  # run.py adds its directory to the path.

free_port: Callable[[], int] = ports.free_port

ROOT = Path(__file__).resolve().parents[2]
RULES = ROOT / "docker/prometheus/alerts.yml"
DASHBOARDS = ROOT / "docker/grafana/dashboards"
SECONDS = 120


def check(holds: object, message: str) -> None:
    if not holds:
        raise Miss(message)


def until(what: str, holds: Callable[[], object], seconds: int = SECONDS) -> None:
    """Waits until the condition holds, and fails if that takes too long."""
    give_up = time.monotonic() + seconds
    while time.monotonic() < give_up:
        if holds():
            return
        time.sleep(0.2)
    raise Miss(f"waited in vain: {what}")


class Prometheus:
    """A server with this repository's configuration, which scrapes all targets in one job."""

    def __init__(self, binary: Path | str, directory: Path, targets: list[str], rules: Path = RULES) -> None:
        self.port = free_port()
        self.log_path = directory / "prometheus.log"
        targets_path = directory / "targets.json"
        targets_path.write_text(json.dumps([{"targets": targets}]))
        config = (ROOT / "docker/prometheus/prometheus.yml").read_text()
        for old, new in (
            ("alerts.yml", str(rules)),
            ("targets/*.yml", str(targets_path)),
            ("scrape_interval: 5s", "scrape_interval: 1s"),
            ("evaluation_interval: 5s", "evaluation_interval: 1s"),
        ):
            check(old in config, f"prometheus.yml has no {old}")
            config = config.replace(old, new)
        # The test's alerts must not reach a real Alertmanager.
        config = re.sub(r"(?m)^alerting:\n(?: .*\n)+", "", config)
        check("alertmanagers:" not in config, "prometheus.yml still names an Alertmanager")
        path = directory / "prometheus.yml"
        path.write_text(config)
        with open(self.log_path, "wb") as log:
            self.process = subprocess.Popen(
                [
                    binary,
                    f"--config.file={path}",
                    f"--storage.tsdb.path={directory / 'tsdb'}",
                    f"--web.listen-address=127.0.0.1:{self.port}",
                ],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
            )

    def ask(self, path: str, **parameters: str) -> Any:
        """Returns the data of an answer, or None while the server does not answer."""
        query = urllib.parse.urlencode(parameters)
        url = f"http://127.0.0.1:{self.port}/api/v1/{path}?{query}"
        try:
            with urllib.request.urlopen(url, timeout=10) as answer:
                return json.load(answer)["data"]
        except urllib.error.HTTPError as error:
            if error.code == 503:
                # Prometheus listens before it is ready.
                return None
            raise Miss(f"{parameters}: {error.read().decode()}") from error
        except (urllib.error.URLError, ConnectionError):
            return None

    def values(self, query: str, *labels: str) -> dict[str, float]:
        """Returns the current value of each series, by the values of these labels with spaces between."""
        return {
            " ".join(series["metric"].get(label, "") for label in labels): float(series["value"][1])
            for series in self.result(query)
        }

    def result(self, query: str) -> Any:
        data = self.ask("query", query=query)
        check(data is not None, "Prometheus no longer answers")
        return data["result"]

    def series(self, query: str) -> int:
        """Counts the series that a query gives now."""
        return len(self.result(query))

    def never_scraped(self, selectors: set[str]) -> set[str]:
        return {selector for selector in selectors if not self.ask("series", **{"match[]": selector})}

    def choices(self, dashboard: Path, name: str, account: str = "") -> list[str]:
        """Returns the values that a dashboard offers for one of its variables."""
        variables = json.loads(dashboard.read_text())["templating"]["list"]
        (variable,) = (variable for variable in variables if variable["name"] == name)
        check("allValue" not in variable, f"{dashboard.name}: All must mean only the listed values of {name}")
        query = variable["query"]["query"].replace("$account", account)
        selector, label = query.removeprefix("label_values(").removesuffix(")").rsplit(", ", 1)
        return sorted(self.ask(f"label/{label}/values", **{"match[]": selector}))

    def accounts(self, dashboard: Path) -> list[str]:
        return self.choices(dashboard, "account")

    def panels(self, dashboard: Path, account: str) -> list[tuple[str, list[str]]]:
        """Returns the title and the queries of every panel, for all nodes of this account."""
        # The backslashes are doubled, because the pattern is inside a string of PromQL.
        nodes = "|".join(map(re.escape, self.choices(dashboard, "instance", account))).replace("\\", "\\\\")

        def filled(query: str) -> str:
            query = query.replace("$account", account).replace("$instance", f"({nodes})")
            query = query.replace("$__rate_interval", "1m")
            check("$" not in query, f"{dashboard.name} has an unknown variable: {query}")
            return query

        return [
            (panel["title"], [filled(target["expr"]) for target in panel["targets"]])
            for panel in json.loads(dashboard.read_text())["panels"]
            if panel.get("targets")
        ]

    def stop(self) -> None:
        self.process.terminate()
        try:
            self.process.wait(timeout=30)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()
