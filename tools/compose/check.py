"""Tests docker/compose.yaml and the commands of docker/README.md without a container engine.

PYTHONPATH=tools python3 tools/compose/check.py QUORATE TOOLS
"""

import html
import os
import re
import shlex
import shutil
import sys
import tempfile
import time
from functools import partial
from pathlib import Path

import early_stop
from stack import PATIENCE, Stack, resolve, run

ROOT = Path(__file__).resolve().parents[2]
# The Compose project of this release has only embedded stores.
RELEASE = "e47e296"
VOTE, STATUS, DOCTOR, TOKEN, COPY = re.findall(r"```sh\n(.*?)```", (ROOT / "docker/README.md").read_text(), re.DOTALL)


def confirmed(stack: Stack, tx_id: str) -> None:
    stack.wait(f"{tx_id} to be confirmed", lambda: "CONFIRMED" in stack.follow(STATUS.replace("test_001", tx_id)))


def decide(stack: Stack, tx_id: str) -> None:
    stack.follow(VOTE.replace("test_001", tx_id))
    confirmed(stack, tx_id)


def as_client(stack: Stack, files: str, number: int, words: str) -> str:
    """Calls a node's published port with the TLS files in a directory."""
    own = f"{files}/node{number}-client"
    tls = f"--cacert {files}/ca.crt --cert {own}.crt --key {own}.key"
    return stack.on_host(f"quorate {words} --endpoint localhost:900{number} {tls}")


def passes_doctor(stack: Stack, container: str) -> bool:
    """On a busy machine, a node can be unready for a moment."""
    try:
        return "0 bad" in stack.follow(DOCTOR.replace("node1", container))
    except AssertionError as failure:
        (stack.home / "logs/doctor").write_text(str(failure))
        return False


def check_entrances(stack: Stack, tx_id: str) -> None:
    """Tries `doctor`, a user's own client, the HTTP API, and every page that links lead to."""
    for container in ("node1", "gateway"):
        stack.wait(f"doctor to pass in {container}", partial(passes_doctor, stack, container))
    stack.follow(COPY)
    keys = [file.name for file in stack.home.glob("host/client/*") if "PRIVATE KEY" in file.read_text()]
    assert keys == ["node1-client.key"], keys
    assert "CONFIRMED" in as_client(stack, "client", 1, f"status {tx_id}")

    token = stack.follow(TOKEN).strip()
    curl = f"curl -sSL --fail-with-body --cacert client/gateway.crt -H 'Authorization: Bearer {token}' https://localhost:8443"
    assert "node5" in stack.on_host(f"{curl}/v1/trustees")
    stack.on_host(f"""{curl}/v1/ballots/{tx_id}/votes -d '{{"number": "42"}}'""")
    waiting = [""]
    seen = {""}
    while waiting:
        link = waiting.pop()
        page = stack.on_host(f"{curl}/{shlex.quote(link)}")
        assert "only to its operators" not in page, link
        for path, query in re.findall(r'href="\./([\w-]+)(\?[^"]*)?"', page):
            if path not in seen:
                seen.add(path)
                waiting.append(path + html.unescape(query))
    assert {"ballots", "ballot", "trustees", "health", "vote"} <= seen, seen


def etcd(stack: Stack) -> str:
    endpoint = stack.translate("etcd3", "--endpoints=etcd3:2379")
    return run("etcdctl", endpoint, "get", "--prefix", "/quorate/", errors="replace")


def sql(stack: Stack, query: str) -> str:
    url = (stack.mounts["node1"]["/cluster"] / "quorate_node.url").read_text().strip()
    return run("psql", "-XAt", "-c", query, url).strip()


def new_volumes_use_etcd_and_postgres(stack: Stack) -> None:
    stack.up(ROOT)
    assert "warning" not in (stack.home / "logs/setup").read_text()
    decide(stack, "tx_001")
    check_entrances(stack, "tx_001")
    early_stop.check(stack)
    cluster = stack.home / "volumes/cluster"
    files = {it: it.read_bytes() for it in cluster.iterdir()}
    stack.down()
    checks = {name: stack.check(name) for name, it in stack.services.items() if "restart" in it}
    for name, check in checks.items():
        assert check.wait(PATIENCE) != 0, f"the health check of {name} passes while it is down"

    stack.up(ROOT, broken="etcd1")
    assert files == {it: it.read_bytes() for it in cluster.iterdir()}, "the second start changed a file"
    confirmed(stack, "tx_001")
    assert "tx_001" in etcd(stack)
    stack.wait("the audit row", lambda: sql(stack, "SELECT tx_id, value FROM decisions") == "tx_001|42")
    assert sql(stack, "SELECT has_table_privilege('byzantine_violations', 'DELETE')") == "f"
    decide(stack, "two_members")


def old_volumes_keep_their_stores(stack: Stack) -> None:
    run("git", "-C", ROOT, "archive", "-o", stack.home / "old.tar", RELEASE, "docker", "certs")
    run("tar", "-xf", "old.tar", cwd=stack.home)
    stack.up(stack.home)
    # That release has neither health checks nor a gateway.
    ready = "".join(f"curl -fs 127.0.0.1:{stack.ports[f'node{n}', 8080]}/ready || exit 0; " for n in range(1, 6))
    stack.wait("the nodes to be ready", lambda: run("sh", "-c", f"{ready} echo all").endswith("all\n"))
    for number in range(1, 5):
        as_client(stack, "../volumes/cluster", number, "vote before --value 7")
    stack.wait("the ballot", lambda: "CONFIRMED" in as_client(stack, "../volumes/cluster", 1, "status before"))
    files = {it: it.read_bytes() for it in (stack.home / "volumes/cluster").iterdir()}
    stack.down()

    stack.up(ROOT)
    assert files == {it: it.read_bytes() for it in files}, "the upgrade changed a key or a configuration"
    confirmed(stack, "before")
    decide(stack, "after")
    check_entrances(stack, "after")
    assert not etcd(stack)
    assert sql(stack, "SELECT count(*) FROM decisions") == "0"


def check_overlay() -> None:
    services = resolve(ROOT / "docker/compose.yaml", ROOT / "docker/compose.observability.yaml")
    assert {"jaeger", "prometheus", "grafana"} <= services.keys()
    for name, service in services.items():
        assert all(it.get("host_ip") == "127.0.0.1" for it in service.get("ports", [])), f"{name} is public"
    assert services["node2"]["environment"]["QUORATE_CONTEXT"] == "node2"
    version = services["etcd1"]["image"].partition(":")[2]
    assert f"etcd/server/v3 {version}\n" in (ROOT / "tools/etcd/go.mod").read_text(), "the tests use another etcd"


def scratch() -> str | None:
    """Prefers memory to a disk, on which the servers would spend most of the test waiting."""
    memory = "/dev/shm"
    if "TMPDIR" in os.environ or not os.path.isdir(memory) or os.statvfs(memory).f_flag & os.ST_NOEXEC:
        return None
    return memory if shutil.disk_usage(memory).free > 2 << 30 else None


def main() -> None:
    quorate, tools = (Path(it).resolve() for it in sys.argv[1:])
    postgres = run(ROOT / "tools/find-postgres").strip()
    # A container inherits no settings from the user's shell.
    kept = {name: os.environ[name] for name in ("HOME", "TMPDIR") if name in os.environ}
    path = f"{quorate.parent}:{tools}/bin:{postgres}:{os.environ['PATH']}"
    os.environ.clear()
    os.environ.update(kept, PATH=path)
    # PostgreSQL refuses to run as root, and its user must reach its volume.
    os.umask(0o022)
    check_overlay()
    for test in (new_volumes_use_etcd_and_postgres, old_volumes_keep_their_stores):
        with tempfile.TemporaryDirectory(prefix="quorate-compose-", dir=scratch()) as home:
            os.chmod(home, 0o711)
            os.environ["QUORATE_CONFIG"] = f"{home}/contexts.toml"
            stack, began = Stack(Path(home)), time.monotonic()
            try:
                test(stack)
            except Exception:
                print(run("tail", "-v", "-n8", os.devnull, *sorted(stack.home.glob("logs/*"))), file=sys.stderr)
                raise
            finally:
                stack.down()
            print(f"compose: {test.__name__.replace('_', ' ')} ({time.monotonic() - began:.0f} s)")


if __name__ == "__main__":
    main()
