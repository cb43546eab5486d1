"""Checks the trace of a request with a decline and a second try, in a real Jaeger behind TLS.

    second_try.py BINARY JAEGER

The nodes find Jaeger through the standard variables of OpenTelemetry alone. Exits with 0 only if the
payment's id leads to its paid try in `quorate trace`, in `quorate certificate` and in Jaeger,
and if Jaeger's first row says what became of it and of a request that is stopped in each way.
"""

import json
import os
import signal
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

import ports

free_port: Callable[[], int] = ports.free_port

PATIENCE = 120
SECOND_TRY = "request-try:2:inv-30"

Span = dict[str, Any]


def check(holds: object, what: object) -> None:
    if not holds:
        sys.exit(f"MISS: {what}")


def until[T](what: str, look: Callable[[], T | None]) -> T:
    end = time.monotonic() + PATIENCE
    while time.monotonic() < end:
        if found := look():
            return found
        time.sleep(0.1)
    sys.exit(f"MISS: waited {PATIENCE} s for {what}")


@contextmanager
def running(command: list[str], env: dict[str, str], log: Path) -> Iterator[None]:
    with log.open("wb") as output:
        process = subprocess.Popen(
            command, env=env, stdin=subprocess.DEVNULL, stdout=output, stderr=output
        )
    try:
        yield
    except SystemExit:
        print(f"{log.name} ends:\n{log.read_text(errors='replace')[-2000:]}", file=sys.stderr)
        raise
    finally:
        process.terminate()
        try:
            process.wait(60)
        finally:
            process.kill()


class Jaeger:
    """A Jaeger that takes spans only over TLS, and only from a client with its own certificate."""

    def __init__(self, binary: str, directory: Path) -> None:
        self.cert, self.key = directory / "jaeger.crt", directory / "jaeger.key"
        subprocess.run(
            ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256",
             "-nodes", "-subj", "/CN=jaeger", "-addext", "subjectAltName=IP:127.0.0.1",
             "-out", self.cert, "-keyout", self.key],
            check=True, capture_output=True,
        )  # fmt: skip
        servers = (
            "collector.otlp.grpc collector.otlp.http query.http-server query.grpc-server "
            "admin.http collector.grpc-server collector.http-server"
        )
        self.addresses = {name: f"127.0.0.1:{free_port()}" for name in servers.split()}
        self.command = [binary, *(f"--{name}.host-port={at}" for name, at in self.addresses.items())]
        for protocol in ("grpc", "http"):
            tls = f"--collector.otlp.{protocol}.tls"
            self.command += [f"{tls}.enabled", f"{tls}.cert={self.cert}", f"{tls}.key={self.key}"]
            self.command += [f"{tls}.client-ca={self.cert}"]

    def variables(self, protocol: str) -> dict[str, str]:
        address = self.addresses[f"collector.otlp.{protocol.split('/')[0]}"]
        return {
            "OTEL_EXPORTER_OTLP_ENDPOINT": f"https://{address}",
            "OTEL_EXPORTER_OTLP_PROTOCOL": protocol,
            "OTEL_EXPORTER_OTLP_CERTIFICATE": str(self.cert),
            "OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE": str(self.cert),
            "OTEL_EXPORTER_OTLP_CLIENT_KEY": str(self.key),
        }

    def get(self, path: str) -> Any:
        url = f"http://{self.addresses['query.http-server']}/api/{path}"
        try:
            with urllib.request.urlopen(url, timeout=10) as answer:
                return json.load(answer)
        except (urllib.error.URLError, ConnectionError, TimeoutError):
            return None

    def spans(self, trace_id: str, wanted: set[str]) -> list[Span]:
        """Waits until the trace has spans of these names, and the parent of every span."""

        def look() -> list[Span] | None:
            found = self.get(f"traces/{trace_id}")
            spans: list[Span] = found["data"][0]["spans"] if found else []
            ids = {span["spanID"] for span in spans}
            is_whole = all(parent(span) in {None, *ids} for span in spans)
            return spans if is_whole and wanted <= {s["operationName"] for s in spans} else None

        return until(f"a whole trace with {sorted(wanted)}", look)


class Cluster:
    """Runs the commands of one `quorate dev`."""

    def __init__(self, binary: str, directory: Path, variables: dict[str, str]) -> None:
        directory.mkdir()
        self.binary, self.directory = binary, directory
        others = ("QUORATE_", "OTEL_", "POSTGRES_", "ETCD_", "RUST_LOG")
        self.env = {name: text for name, text in os.environ.items() if not name.startswith(others)}
        self.env |= variables | {
            "HOME": str(directory),
            "QUORATE_CONFIG": str(directory / "contexts.toml"),
            "QUORATE_DEV_DIR": str(directory / "cluster"),
        }

    @contextmanager
    def started(self, *flags: str) -> Iterator[None]:
        ready = self.directory / "ready.json"
        command = [self.binary, "dev", "--base-port", "0", "--ready-file", str(ready), *flags]
        with running(command, self.env, self.directory / "dev.log"):
            until("the cluster", ready.exists)
            yield

    def attempt(self, *args: str) -> subprocess.CompletedProcess[str]:
        command = [self.binary, *args, "--json"]
        return subprocess.run(
            command, env=self.env, capture_output=True, text=True, timeout=180, check=False
        )

    def run(self, *args: str) -> Any:
        done = self.attempt(*args)
        check(done.returncode == 0, f"quorate {' '.join(args)}:\n{done.stdout}{done.stderr}")
        return json.loads(done.stdout or "null")

    def answer(self, node: str, *args: str, tx_id: str = "inv-30") -> None:
        until(f"{tx_id} at {node}", lambda: not self.attempt("status", tx_id, "--node", node).returncode)
        self.run(*args, tx_id, "--node", node)

    def until_state(self, state: str, *flags: str) -> Any:
        def look() -> Any:
            done = self.attempt("trace", "inv-30", *flags)
            story = json.loads(done.stdout) if done.returncode == 0 else {}
            return story if story.get("state") == state else None

        return until(f"`quorate trace inv-30 {' '.join(flags)}` to say {state}", look)


def tags(span: Span) -> dict[str, Any]:
    return {tag["key"]: tag["value"] for tag in span["tags"]}


def parent(span: Span) -> str | None:
    return next((it["spanID"] for it in span["references"] if it["refType"] == "CHILD_OF"), None)


def roots(spans: list[Span]) -> list[Span]:
    """The spans without a parent, in the order of Jaeger's rows."""
    return sorted((span for span in spans if parent(span) is None), key=lambda span: span["startTime"])


def pay_in_second_try(cluster: Cluster) -> Any:
    request = ["request", "inv-30", "--pay", "acme", "--amount", "120.50 USD", "--yes"]
    until("the request", lambda: not cluster.attempt(*request).returncode)
    opened = cluster.until_state("OPEN")
    cluster.answer("node5", "decline", "--reason", "not ours")
    cluster.answer("node4", "approve", "--yes")
    cluster.run("dev", "stop", "node4")
    for node in ("node3", "node2", "node1"):
        cluster.answer(node, "approve", "--yes")
    cluster.answer("node1", "withdraw")
    cluster.until_state("ABORTED_TIMEOUT", "--try", "1")
    cluster.until_state("OPEN")
    early = cluster.attempt("certificate", "inv-30", "-o", str(cluster.directory / "early.proof"))
    check(early.returncode == 1, f"an open request has a proof: {early.stdout}{early.stderr}")
    cluster.answer("node1", "approve", "--yes")
    cluster.run("dev", "start", "node4")
    story = cluster.until_state("CONFIRMED")
    check(story["trace_id"] == opened["trace_id"], "the trace id has changed")
    return story


def check_commands(cluster: Cluster, story: Any) -> None:
    told = "\n".join(event["what"] for event in story["events"])
    check("node5 declined" in told and "try 2" in told, told)
    config = str(cluster.directory / "cluster" / "node1" / "config.toml")
    cluster.until_state("CONFIRMED", "--config", config)
    for source in ([], ["--config", config]):
        paid = cluster.run("certificate", "inv-30", *source)
        check(paid["ballot_id"] == SECOND_TRY and "certificate" in paid["proof"], paid)
        first = cluster.run("certificate", "inv-30", "--try", "1", *source)
        check("abort" in first["proof"], first)


def check_trace(jaeger: Jaeger, story: Any) -> int:
    wanted = (
        "request request.approved request.declined request.withdrawn request.released "
        "request.lapsed request.closed call.request call.approve policy.ruled decision.closed "
        "vote.receive submission.submit CONFIRMED"
    )
    spans = jaeger.spans(story["trace_id"], set(wanted.split()))

    def values(name: str, tag: str) -> list[str]:
        named = (span for span in spans if span["operationName"] == name)
        return sorted(tags(span)[f"quorate.{tag}"] for span in named)

    *headlines, request = roots(spans)
    check(request["spanID"] == story["root_span_id"], f"the last root is {request}")
    check(all("quorate.headline" in tags(span) for span in headlines), f"the roots are {headlines}")
    names = [span["operationName"] for span in headlines]
    check((names[0], names[-1]) == ("CONFIRMED", "OPEN: node5 declined"), names)
    check(values("request.declined", "trustee") == ["node5"], "node5's decline is missing")
    approvers = values("request.approved", "trustee")
    check(approvers == ["node1", "node1", "node2", "node3", "node4"], approvers)
    check(values("decision", "tx_id") == ["inv-30", SECOND_TRY], values("decision", "tx_id"))
    ends = values("decision.closed", "state") + values("request.closed", "state")
    check(ends == ["ABORTED_TIMEOUT", "CONFIRMED", "CONFIRMED"], ends)
    return len(spans)


def check_stops(cluster: Cluster, jaeger: Jaeger) -> None:
    def check_first_row(tx_id: str, name: str) -> None:
        spans = jaeger.spans(cluster.run("trace", tx_id)["trace_id"], {name})
        names = [span["operationName"] for span in roots(spans)]
        check(names[0] == name, f"the first rows of {tx_id} are {names}")

    cluster.run("request", "inv-31", "--pay", "acme", "--amount", "131 USD", "--yes")
    for node in ("node5", "node4"):
        cluster.answer(node, "decline", "--reason", "not ours", tx_id="inv-31")
    check_first_row("inv-31", "DECLINED by node4, node5")
    for node in ("node1", "node2", "node3", "node4"):
        cluster.answer(node, "give-up", "--for-good", tx_id="inv-31")
    check_first_row("inv-31", "FAILED: given up for good")

    cluster.run("request", "inv-32", "--pay", "acme", "--amount", "132 USD", "--yes")
    cluster.answer("node4", "approve", "--yes", tx_id="inv-32")
    cluster.run("dev", "stop", "node4")
    for node in ("node3", "node2", "node1"):
        cluster.answer(node, "approve", "--yes", tx_id="inv-32")
    cluster.answer("node1", "cancel", tx_id="inv-32")
    check_first_row("inv-32", "CANCELLED by node1 after release")


def check_http_and_doctor(binary: str, jaeger: Jaeger, directory: Path) -> None:
    """The node lacks the collector's CA at first, and needs no restart when it gets that file."""
    later = directory / "later.crt"
    variables = jaeger.variables("http/protobuf") | {"OTEL_EXPORTER_OTLP_CERTIFICATE": str(later)}
    cluster = Cluster(binary, directory / "http", variables)

    def is_named() -> bool:
        return "OTEL_EXPORTER_OTLP_CERTIFICATE" in cluster.attempt("doctor").stdout

    with cluster.started("--nodes", "1"):
        until("`quorate doctor` to name the missing file", is_named)
        later.write_bytes(jaeger.cert.read_bytes())
        cluster.run("vote", "--tx-id", "pallets-1", "--value", "42", "--wait", "confirmed")
        jaeger.spans(cluster.run("trace", "pallets-1")["trace_id"], {"decision.closed"})
        until("the warning to end", lambda: not is_named())


def main() -> None:
    binary, jaeger_binary = (str(Path(path).resolve()) for path in sys.argv[1:])
    # A terminated run must still end what it has started.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    with tempfile.TemporaryDirectory(prefix="quorate-trace-") as name:
        directory = Path(name)
        jaeger = Jaeger(jaeger_binary, directory)
        untraced = os.environ | {"OTEL_TRACES_SAMPLER": "always_off"}
        with running(jaeger.command, untraced, directory / "jaeger.log"):
            until("Jaeger", lambda: jaeger.get("services"))
            cluster = Cluster(binary, directory / "grpc", jaeger.variables("grpc"))
            with cluster.started("--payments"):
                story = pay_in_second_try(cluster)
                check_commands(cluster, story)
                count = check_trace(jaeger, story)
                check_stops(cluster, jaeger)
            check_http_and_doctor(binary, jaeger, directory)
    print(f"trace: a request with a decline and a second try has one trace of {count} spans")


if __name__ == "__main__":
    main()
