"""Renders the Helm chart as docs/operate/kubernetes.md says, and runs the nodes with the files of its pod.

    test_chart.py QUORATE

No Kubernetes cluster is involved.
"""

import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack, contextmanager, suppress
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread

import yaml
from ports import free_port

ROOT = Path(__file__).resolve().parents[2]
QUORATE = Path(sys.argv[1]).resolve()
HEALTH = free_port()
ACCOUNTS = "Several accounts"
MORE = {
    "policy": (ROOT / "crates/node/config/policy.toml").read_text(),
    "addressBook": '[payees]\nacme = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed"\n',
    "config": {"chain": {"max_requests_per_day": 3_000_000, "audit_first": False}},
}


def shell(command):
    return subprocess.check_output(["bash", "-ec", command], text=True, timeout=120)


def from_page(start, section="Install"):
    page = (ROOT / "docs/operate/kubernetes.md").read_text().replace("\\\n", "").partition(f"## {section}\n")[2]
    return re.search(rf"^ *{start} (.*)", page, re.MULTILINE)[1]


def render():
    shell("quorate setup invite --cluster treasury --trustees bob -t 1 --chain-id 1 --rpc-url none")
    shell(f"RPC_URL=http://127.0.0.1:{free_port()}; quorate setup join {from_page('quorate setup join')}")
    cluster_id = json.loads(shell("quorate setup finish bob.enrolment --json"))["cluster_id"]
    shell(f"CLUSTER_ID={cluster_id}; quorate setup accept {from_page('quorate setup accept')}")
    Path("more.json").write_text(json.dumps(MORE))
    Path("packaging").symlink_to(ROOT / "packaging")
    release, arguments = from_page("helm install").split(" ", 1)
    shell(f"helm lint --strict --kube-version 1.30.0 {arguments}")
    rendered = shell(f"helm template {release} {arguments} -f more.json")
    assert "PRIVATE KEY" not in rendered
    return {it["kind"]: it for it in yaml.safe_load_all(rendered)}


def mount(objects, container):
    """Puts the pod's volumes under ./pod, and moves the paths of the configuration there."""
    mounts = {it["name"]: Path("pod" + it["mountPath"]).resolve() for it in container["volumeMounts"]}
    for path in mounts.values():
        path.mkdir(parents=True)
    for name, text in objects["ConfigMap"]["data"].items():
        (mounts["config"] / name).write_text(text.replace('= "/', f'= "{Path.cwd()}/pod/'))
    for file in re.findall(r"--from-file=(\S+)", shell(f"echo {from_page('kubectl create secret')}")):
        shutil.copy(file, mounts["secret"])
    # The node must not find the workstation's files.
    Path("bob").rename("workstation")
    return mounts


def get(path, health=HEALTH):
    connection = HTTPConnection("127.0.0.1", health, timeout=30)
    connection.request("GET", path)
    answer = connection.getresponse()
    return answer.status, answer.read().decode()


@contextmanager
def running(config, is_as_wanted, health=HEALTH, peers="peers"):
    # A log outside the volume stands in for the peers, who would remember the node's earlier start.
    settings = [f"node.health_addr=127.0.0.1:{health}", "storage.coordinator=embedded", f"storage.embedded_dir={peers}"]
    command = [QUORATE, "run", "--config", config, "--listen-addr", "127.0.0.1:0", "--log-level", "off"]
    node, deadline, ready = subprocess.Popen(command + [f"--set={it}" for it in settings]), time.monotonic() + 120, ""
    try:
        while not ('"cause"' in ready and is_as_wanted(ready)):
            assert time.monotonic() < deadline and node.poll() is None, ready
            time.sleep(0.1)
            with suppress(OSError):
                _, ready = get("/ready", health)
        yield
    finally:
        node.kill()
        node.wait()


class ApiServer(BaseHTTPRequestHandler):
    """Answers Helm's look-ups. Only the release `old` exists, as version 0.1.0 of the chart made it."""

    def do_GET(self) -> None:
        def resources(version: str, *kinds: str) -> dict[str, object]:
            found = [{"name": f"{it.lower()}s", "kind": it, "namespaced": True, "verbs": ["get"]} for it in kinds]
            return {"groupVersion": version, "resources": found}

        installed = {"apiVersion": "apps/v1", "kind": "StatefulSet", "spec": {"podManagementPolicy": "OrderedReady"}}
        answer = {
            "/version": {"major": "1", "minor": "34", "gitVersion": "v1.34.0"},
            "/api": {"versions": ["v1"]},
            "/apis": {"groups": [{"name": "apps", "versions": [{"groupVersion": "apps/v1", "version": "v1"}]}]},
            "/api/v1": resources("v1", "ConfigMap", "Service"),
            "/apis/apps/v1": resources("apps/v1", "StatefulSet"),
            "/apis/apps/v1/namespaces/default/statefulsets/old": installed,
        }.get(self.path.partition("?")[0])
        self.send_response_only(200 if answer else 404)
        self.send_header("content-type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(answer or {}).encode())


def check_values() -> None:
    def template(release: str, flags: str = "", **values: object) -> str:
        Path("values.json").write_text(json.dumps(values))
        arguments = from_page("helm install quorate")
        return shell(f"helm template {release} {arguments} -f values.json {flags} 2>&1 || true")

    with ThreadingHTTPServer(("127.0.0.1", 0), ApiServer) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        flags = f"--kube-apiserver http://127.0.0.1:{server.server_port} --dry-run=server --disable-openapi-validation"
        for release, policy in {"old": "OrderedReady", "new": "Parallel"}.items():
            rendered = template(release, f"{flags} --is-upgrade")
            assert f"podManagementPolicy: {policy}" in rendered, rendered
        server.shutdown()
    assert "podManagementPolicy: OrderedReady" in template("old", podManagementPolicy="OrderedReady")
    assert "must be a string" in template("new", image={"tag": 20261227})
    assert 'quorate:20261227"' in template("new", image={"tag": "20261227"})
    bridge = (ROOT / "examples/bridge/policy.toml").read_text()
    assert "the pod cannot find" in template("new", policy=bridge)
    assert "policy.toml:" in template("new", policy=bridge.replace('_path = "', '_path = "/etc/quorate/secret/'))
    print("an upgrade keeps the pod management policy, and a numeric tag and a bare file name are refused")


def check_image() -> None:
    """The image needs whatever the Debian package depends on and the base image lacks."""
    depends = re.search("^Depends:(.*)", (ROOT / "packaging/debian/control").read_text(), re.MULTILINE)[1]
    last_stage = (ROOT / "docker/Dockerfile").read_text().rpartition("\nFROM ")[2]
    for package in {it.split()[0] for it in depends.split(",")} - {"libc6", "libgcc-s1", "passwd"}:
        assert re.search(f"apt-get install .* {package}", last_stage), f"the image lacks {package}"


def add_account() -> str:
    """Follows the page's section on several accounts, and returns the arguments for `helm template`."""
    Path("workstation").rename("bob")
    shutil.copy("bob/config.toml", "stale.toml")
    shell("quorate setup invite --account base --chain-id 8453 --rpc-url none")
    shell(f"BASE_URL=http://127.0.0.1:{free_port()}; quorate setup join {from_page('quorate setup join', ACCOUNTS)}")
    cluster_id = json.loads(shell("quorate setup finish bob.base.enrolment --json"))["cluster_id"]
    shell(f"CLUSTER_ID={cluster_id}; quorate setup accept {from_page('quorate setup accept', ACCOUNTS)}")
    added = from_page("helm upgrade quorate packaging/helm/quorate --reuse-values", ACCOUNTS)
    return f"{from_page('helm install quorate')} {added}"


def check_account_values(arguments: str) -> None:
    def refusal(flags: str, given: str = arguments) -> str:
        return shell(f"! helm template quorate {given} {flags} 2>&1")

    assert "set accounts.base.setupConfig" in refusal("", from_page("helm install quorate"))
    for flags, message in {
        "--set-file setupConfig=stale.toml": "accounts.base is given, but accounts.all in setupConfig is []",
        "--set-file setupConfig=bob/accounts/base/config.toml": "must be for the first account, ethereum",
        "--set-file accounts.base.setupConfig=bob/config.toml": 'has accounts.name = "ethereum"',
        "--set 'accounts.base.config.accounts.all={ethereum,base,btc}'": "pass the files of all accounts again",
        "--set accounts.base.existingSecret=": "set accounts.base.existingSecret",
        "--set accounts.base.existingSecret=quorate-bob": "give each account its own Secret",
        "--set accounts.base.config.node.advertise_addr=bob.example.org:9000": "both advertise port 9000",
        "--set accounts.base.polcy=text": "accounts.base.polcy is not a value of an account",
    }.items():
        said = refusal(flags)
        assert message in said, said
    print("the chart refuses accounts that do not match the configurations, or that share a Secret or a port")


def mount_one_of_several(container, volumes, files) -> Path:
    """Gives a container its own root, in which only the data volume is shared, and returns that root."""
    root = Path(container["name"]).resolve()
    for it in container["volumeMounts"]:
        path, volume = Path(f"{root}{it['mountPath']}"), volumes.get(it["name"])
        path.parent.mkdir(parents=True, exist_ok=True)
        if volume is None:
            path.symlink_to(Path("volume").resolve())
            continue
        path.mkdir()
        if "configMap" in volume:
            for name, text in files[volume["configMap"]["name"]].items():
                (path / name).write_text(text.replace('= "/', f'= "{root}/'))
        sources = [{"name": volume["secret"]["secretName"]}] if "secret" in volume else []
        for source in sources + [it["secret"] for it in volume.get("projected", {}).get("sources", [])]:
            secret = files[source["name"]]
            for item in source.get("items", [{"key": name, "path": name} for name in secret]):
                (path / item["path"]).write_bytes(secret[item["key"]])
                (path / item["path"]).chmod((volume.get("secret") or volume["projected"])["defaultMode"])
    return root


def check_accounts() -> None:
    arguments = add_account()
    check_account_values(arguments)
    Path("more.json").write_text(json.dumps(MORE | {"accounts": {"base": {"addressBook": "[payees]\n"}}}))
    shell(f"helm lint --strict --kube-version 1.30.0 {arguments}")
    rendered = list(yaml.safe_load_all(shell(f"helm template quorate {arguments} -f more.json")))
    objects = {it["kind"]: it for it in rendered}
    files = {it["metadata"]["name"]: it["data"] for it in rendered if it["kind"] == "ConfigMap"}
    for section in ("Install", ACCOUNTS):
        name, words = shell(f"echo {from_page('kubectl create secret generic', section)}").split(" ", 1)
        files[name] = {Path(it).name: Path(it).read_bytes() for it in re.findall(r"--from-file=(\S+)", words)}
    shutil.rmtree("bob")
    Path("volume").mkdir()

    pod = objects["StatefulSet"]["spec"]["template"]["spec"]
    ports = {port["name"]: port["containerPort"] for it in pod["containers"] for port in it["ports"]}
    assert len(set(ports.values())) == 4, ports
    targets = {it["port"]: ports[it["targetPort"]] for it in objects["Service"]["spec"]["ports"]}
    volumes, configs, secrets = {it["name"]: it for it in pod["volumes"]}, [], []
    for container, advertised in zip(pod["containers"], (9000, 9100), strict=True):
        root = mount_one_of_several(container, volumes, files)
        configs.append(Path(f"{root}{container['args'][-1]}"))
        secrets.append({it.name: it.read_bytes() for it in (root / "etc/quorate/secret").iterdir()})
        text = configs[-1].read_text()
        assert f'listen_addr = "0.0.0.0:{targets[advertised]}"' in text and 'format = "json"' in text, text
        for probe in ("startupProbe", "livenessProbe", "readinessProbe"):
            assert f'health_addr = "0.0.0.0:{ports[container[probe]["httpGet"]["port"]]}"' in text, text
        assert ("3000000" in text) == ("policy.toml" in text) == (advertised == 9000), "these are not inherited"
    shared = {name for name, _ in secrets[0].items() & secrets[1].items()}
    assert shared == {"ca.crt", "bob.crt", "bob.key", "bob-clients-ca.crt", "bob-clients-ca.crl"}, shared

    with ExitStack() as stack:
        stack.enter_context(running(configs[0], lambda ready: "ids_unchecked" in ready, peers="peers-ethereum"))
        stack.enter_context(running(configs[1], has_checked_ids, free_port(), "peers-base"))
        deadline = time.monotonic() + 60
        while not has_checked_ids(ready := get("/ready")[1]):
            assert time.monotonic() < deadline, ready
            time.sleep(0.1)
    databases = {str(it.relative_to("volume")) for it in Path("volume").rglob("*.db")}
    assert {"claims.db", "data/journal.db", "accounts/base/journal.db"} <= databases, databases
    print("the nodes of two accounts share their claims and TLS files, and no signing key")


def has_checked_ids(ready: str) -> bool:
    return "not_in_service" not in ready and "ids_unchecked" not in ready


def check():
    objects = render()
    check_values()
    check_image()
    (container,) = objects["StatefulSet"]["spec"]["template"]["spec"]["containers"]
    mounts, config = mount(objects, container), "pod" + container["args"][-1]
    checked = shell(f"quorate config check --config {config}")
    print(*re.findall(r"^ok +the .*", checked, re.MULTILINE), sep="\n")
    assert "the policy's rules" in checked and "3000000" in checked

    with running(config, lambda ready: "not_in_service" not in ready):
        assert list(mounts["data"].rglob("journal.db")), "the journal is on the persistent volume"
    shutil.rmtree(mounts["data"])
    with running(config, lambda ready: "signing_stopped" in ready):
        for probe in ("startupProbe", "livenessProbe", "readinessProbe"):
            assert get(container[probe]["httpGet"]["path"])[0] == 200, f"{probe} fails in a quarantine"
    assert objects["Service"]["spec"]["publishNotReadyAddresses"]
    print("the chart's configuration passes `config check`, and its probes pass in a quarantine")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as home:
        path = f"{QUORATE.parent}:{os.environ['PATH']}"
        os.environ.clear()
        os.environ.update(HOME=home, PATH=path)
        os.chdir(home)
        check()
        check_accounts()
