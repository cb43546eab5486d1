"""Renders the Helm chart as docs/operate/kubernetes.md says, and runs the nodes with the files of its pod.

    test_chart.py QUORATE

It also installs the chart on a real API server, which admits the pods but does not run them.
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
from pathlib import Path

import api_server
import yaml
from ports import free_port

ROOT = Path(__file__).resolve().parents[2]
QUORATE = Path(sys.argv[1]).resolve()
HEALTH = free_port()
PORTS = {9000: free_port(), 9100: free_port(), 8443: free_port()}
ACCOUNTS = "Several accounts"
GATEWAY = "The gateway"
UPGRADE = "helm upgrade quorate packaging/helm/quorate --reuse-values"
# Stands in for kubectl. Each container is a directory, below which its absolute paths are.
KUBECTL = """set -o pipefail
kubectl() {
    case $1 in
    get) echo node node-base ;;
    cp) cp -R "${4/#quorate-0:/$3}" "${5/#quorate-0:/$3}" ;;
    exec) local root=$PWD/$4/; shift 5; env -u QUORATE_SETUP_DIR HOME="$root" "${@/#\\//$root}" ;;
    *) return 1 ;;
    esac
}
export -f kubectl
"""
MORE = {"config": {"chain": {"max_requests_per_day": 3_000_000, "audit_first": False}}}


def shell(command):
    return subprocess.check_output(["bash", "-ec", command], text=True, timeout=120)


def from_page(start, section="Install"):
    page = (ROOT / "docs/operate/kubernetes.md").read_text().replace("\\\n", "").partition(f"## {section}\n")[2]
    return re.search(rf"^ *{start} (.*)", page, re.MULTILINE)[1]


def blocks(section: str) -> list[str]:
    page = (ROOT / "docs/operate/kubernetes.md").read_text().replace("\\\n", "").partition(f"## {section}\n")[2]
    return re.findall(r"```sh\n(.*?)\s*```", page.partition("\n## ")[0], re.DOTALL)


def render():
    shell("quorate setup invite --cluster treasury --trustees bob -t 1 --on ethereum:1 --rpc-url none")
    # Set-up asks the node for the rules in force, so it must not use the default port.
    join = f"quorate setup join {from_page('quorate setup join')} --listen-addr 127.0.0.1:{PORTS[9000]}"
    shell(f"RPC_URL=http://127.0.0.1:{free_port()}; {join}")
    fingerprint = json.loads(shell("quorate setup finish bob.enrolment --json"))["fingerprint"]
    shell(f"FINGERPRINT={fingerprint}; quorate setup accept {from_page('quorate setup accept')}")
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
def running(config, is_as_wanted, health=HEALTH, peers="peers", port=0):
    # A log outside the volume stands in for the peers, who would remember the node's earlier start.
    settings = [f"node.health_addr=127.0.0.1:{health}", "storage.coordinator=embedded", f"storage.embedded_dir={peers}"]
    command = [QUORATE, "run", "--config", config, "--listen-addr", f"127.0.0.1:{port}", "--log-level", "off"]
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


def check_admission(arguments: str) -> None:
    """Installs and upgrades the chart in a namespace that enforces the `restricted` pod security level."""
    namespace = "/api/v1/namespaces/treasury"
    with api_server.running(free_port(), free_port(), free_port()) as server:

        def helm(words: str) -> None:
            said = shell(f"helm --kubeconfig {server.kubeconfig} --namespace treasury {words} 2>&1 || true")
            assert "STATUS: deployed" in said and "PodSecurity" not in said, said

        def stored(owner: str) -> dict:
            return json.loads(server.must(f"/apis/apps/v1/namespaces/treasury/{owner}"))["spec"]

        def check_pod(owner: str) -> None:
            """Kubernetes enforces the level only on pods, so this makes the pod as its controller would."""
            spec = stored(owner)
            pod = spec["template"]
            pod["metadata"]["name"] = "pod"
            for claim in spec.get("volumeClaimTemplates", []):
                server.must(f"{namespace}/persistentvolumeclaims?dryRun=All", claim)
                name = claim["metadata"]["name"]
                pod["spec"]["volumes"].append({"name": name, "persistentVolumeClaim": {"claimName": name}})
            server.must(f"{namespace}/pods?dryRun=All", pod)
            # The level `baseline` would accept this pod.
            del pod["spec"]["containers"][-1]["securityContext"]["capabilities"]
            status, said = server.call(f"{namespace}/pods?dryRun=All", pod)
            assert status == 403 and "violates PodSecurity" in said and "restricted:latest" in said, said

        labels = {f"pod-security.kubernetes.io/{mode}": "restricted" for mode in ("enforce", "warn")}
        server.must("/api/v1/namespaces", {"metadata": {"name": "treasury", "labels": labels}})
        server.must(f"{namespace}/serviceaccounts", {"metadata": {"name": "default"}})
        one_account = from_page("helm install quorate").replace("bob/config.toml", "stale.toml")
        helm(f"install quorate {one_account}")
        check_pod("statefulsets/quorate")
        for values in ("", "--set maintenance=true"):
            helm(f"upgrade quorate {arguments} --reuse-values {values}")
            check_pod("statefulsets/quorate")
            check_pod("deployments/quorate-gateway")
        assert stored("statefulsets/quorate")["podManagementPolicy"] == "Parallel"
        label = r"'podLabels.azure\.workload\.identity/use=true'"
        for given, wanted in (("signer", "signer"), ("", "default")):
            helm(f"upgrade quorate {arguments} --reuse-values --set serviceAccountName={given} --set {label}")
            pod = stored("statefulsets/quorate")["template"]
            assert pod["spec"]["serviceAccountName"] == pod["spec"]["serviceAccount"] == wanted, pod["spec"]
            assert pod["metadata"]["labels"]["azure.workload.identity/use"] == "true"
        assert "azure" not in json.dumps(stored("deployments/quorate-gateway"))
        # Version 0.1.0 of the chart installed this value, which Kubernetes cannot change.
        helm(f"install old {one_account} --set podManagementPolicy=OrderedReady")
        helm(f"upgrade old {one_account} --reset-values")
        assert stored("statefulsets/old")["podManagementPolicy"] == "OrderedReady"
        version = json.loads(server.must("/version"))["gitVersion"]
    print(f"kube-apiserver {version} admits the chart's pods as restricted, and refuses them with capabilities")


def check_values() -> None:
    def template(release: str, **values: object) -> str:
        Path("values.json").write_text(json.dumps(values))
        arguments = re.sub(r"policy=\S+,", "", from_page("helm install quorate"))
        return shell(f"helm template {release} {arguments} -f values.json 2>&1 || true")

    assert "podManagementPolicy: OrderedReady" in template("old", podManagementPolicy="OrderedReady")
    assert "must be a string" in template("new", image={"tag": 20261227})
    assert 'quorate:20261227"' in template("new", image={"tag": "20261227"})
    assert "podLabels cannot set" in template("new", podLabels={"app.kubernetes.io/name": "other"})
    assert "must be 0.0.0.0, or ::" in template("new", listenHost="127.0.0.1")
    # An upgrade with --reuse-values lacks the newer values.
    assert "0.0.0.0:9000" in template("new", listenHost=None, podLabels=None)
    bridge = (ROOT / "examples/bridge/policy.toml").read_text()
    assert "the pod cannot find" in template("new", policy=bridge)
    assert "policy.toml:" in template("new", policy=bridge.replace('_path = "', '_path = "/etc/quorate/secret/'))
    print("a numeric tag and a bare file name are refused")


def check_image() -> None:
    """The image needs whatever the Debian package depends on and the base image lacks."""
    depends = re.search("^Depends:(.*)", (ROOT / "packaging/debian/control").read_text(), re.MULTILINE)[1]
    last_stage = (ROOT / "docker/Dockerfile").read_text().rpartition("\nFROM ")[2]
    for package in {it.split()[0] for it in depends.split(",") + ["age"]} - {"libc6", "libgcc-s1", "passwd"}:
        assert re.search(f"apt-get install .* {package}", last_stage), f"the image lacks {package}"


def add_account() -> str:
    """Follows the page's section on several accounts, and returns the arguments for `helm template`."""
    Path("workstation").rename("bob")
    shutil.copy("bob/config.toml", "stale.toml")
    shell("quorate setup invite --on base=ethereum:8453 --rpc-url none")
    join = f"quorate setup join {from_page('quorate setup join', ACCOUNTS)} --listen-addr base=127.0.0.1:{PORTS[9100]}"
    shell(f"BASE_URL=http://127.0.0.1:{free_port()}; {join}")
    fingerprint = json.loads(shell("quorate setup finish bob.enrolment --json"))["fingerprint"]
    shell(f"FINGERPRINT={fingerprint}; quorate setup accept {from_page('quorate setup accept', ACCOUNTS)}")
    added = from_page(UPGRADE, ACCOUNTS)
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
        "--set gateway.existingSecret=quorate-bob-base": "give the gateway its own Secret",
        "--set gateway.existingSecret=other": "pass --set-file gateway.config",
        "--set accounts.base.polcy=text": "accounts.base.polcy is not a value of an account",
    }.items():
        said = refusal(flags)
        assert message in said, said
    print("the chart refuses accounts that do not match the configurations, or that share a Secret or a port")


def mount_one_of_several(container, volumes, files) -> None:
    """Gives a container its own root, in which only the data volume is shared."""
    root = Path(container["name"]).resolve()
    shutil.rmtree(root, ignore_errors=True)
    (root / "dev/shm").mkdir(parents=True)
    for it in container["volumeMounts"]:
        path, volume = Path(f"{root}{it['mountPath']}"), volumes.get(it["name"])
        path.parent.mkdir(parents=True, exist_ok=True)
        if volume is None:
            path.symlink_to(Path("volume").resolve())
            continue
        path.mkdir()
        projected = volume.get("projected", {}).get("sources", [])
        for source in (it["configMap"] for it in [volume, *projected] if "configMap" in it):
            for name, text in files[source["name"]].items():
                is_compared = name in ("policy.toml", "address-book.toml")
                (path / name).write_text(text if is_compared else text.replace('= "/', f'= "{root}/'))
        sources = [{"name": volume["secret"]["secretName"]}] if "secret" in volume else []
        for source in sources + [it["secret"] for it in projected if "secret" in it]:
            secret = files[source["name"]]
            for item in source.get("items", [{"key": name, "path": name} for name in secret]):
                (path / item["path"]).write_bytes(secret[item["key"]])
                (path / item["path"]).chmod((volume.get("secret") or volume["projected"])["defaultMode"])


def add_gateway() -> str:
    """Follows the page's section on the gateway, with one more caller, and returns the arguments for Helm."""
    section = (ROOT / "docs/operate/kubernetes.md").read_text().partition(f"## {GATEWAY}\n")[2]
    config = re.sub(r"(?m)^ +", "", section.partition("```toml\n")[2].partition("```")[0])
    Path("bob/gateway").mkdir()
    Path("bob/gateway/gateway.toml").write_text(config + '[callers.shop]\ntoken_path = "shop.token"\ncontext = "gateway"\n')
    site = "bob/gateway/pay.example.org"
    shell(f"openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -keyout {site}.key -out {site}.crt 2>&1")
    shell(f"quorate certs issue {from_page('quorate certs issue', GATEWAY)}")
    return from_page(UPGRADE, GATEWAY)


def install(arguments: str):
    """Gives every container a new root with the page's Secrets, and returns the objects by kind and name."""
    rendered = yaml.safe_load_all(shell(f"helm template quorate {arguments} -f more.json"))
    objects = {(it["kind"], it["metadata"]["name"]): it for it in rendered}
    files = {name: it["data"] for (kind, name), it in objects.items() if kind == "ConfigMap"}
    for section in ("Install", ACCOUNTS, GATEWAY):
        name, words = shell(f"echo {from_page('kubectl create secret generic', section)}").split(" ", 1)
        files[name] = {Path(it).name: Path(it).read_bytes() for it in re.findall(r"--from-file=(\S+)", words)}
    for owner in (("StatefulSet", "quorate"), ("Deployment", "quorate-gateway")):
        pod = objects[owner]["spec"]["template"]["spec"]
        for container in pod["containers"]:
            mount_one_of_several(container, {it["name"]: it for it in pod["volumes"]}, files)
    return objects


def check_accounts() -> None:
    arguments = add_account()
    check_account_values(arguments)
    without_policy = re.sub(r"--set-file accounts.base.policy=\S+", "", arguments)
    assert shell(f"helm template quorate {without_policy}").count("policy.toml: ") == 1, "a policy is not inherited"
    arguments += f" {add_gateway()}"
    shell(f"helm lint --strict --kube-version 1.30.0 {arguments}")
    on_ipv6 = shell(f"helm template quorate {arguments} --set listenHost=::")
    assert sorted(re.findall(r"\[::\]:(\d+)", on_ipv6)) == ["8080", "8081", "8443", "9000", "9001"], on_ipv6
    check_admission(arguments)
    Path("volume").mkdir()
    objects = install(arguments)

    pod = objects["StatefulSet", "quorate"]["spec"]["template"]["spec"]
    ports = {port["name"]: port["containerPort"] for it in pod["containers"] for port in it["ports"]}
    assert len(set(ports.values())) == 4, ports
    targets = {it["port"]: ports[it["targetPort"]] for it in objects["Service", "quorate"]["spec"]["ports"]}
    configs, secrets = [], []
    for container, advertised in zip(pod["containers"], (9000, 9100), strict=True):
        root = Path(container["name"]).resolve()
        configs.append(Path(f"{root}{container['args'][-1]}"))
        secrets.append({it.name: it.read_bytes() for it in (root / "etc/quorate/secret").iterdir()})
        text = configs[-1].read_text()
        assert f'listen_addr = "0.0.0.0:{targets[advertised]}"' in text and 'format = "json"' in text, text
        for probe in ("startupProbe", "livenessProbe", "readinessProbe"):
            assert f'health_addr = "0.0.0.0:{ports[container[probe]["httpGet"]["port"]]}"' in text, text
        assert ("3000000" in text) == (advertised == 9000), "this is not inherited"
    shared = {name for name, _ in secrets[0].items() & secrets[1].items()}
    assert shared == {"ca.crt", "bob.crt", "bob.key", "bob-clients-ca.crt", "bob-clients-ca.crl"}, shared

    Path("bob").rename("workstation")
    with ExitStack() as stack:
        stack.enter_context(running(configs[0], lambda ready: "ids_unchecked" in ready, HEALTH, "peers-ethereum", PORTS[9000]))
        stack.enter_context(running(configs[1], has_checked_ids, free_port(), "peers-base", PORTS[9100]))
        deadline = time.monotonic() + 60
        while not has_checked_ids(ready := get("/ready")[1]):
            assert time.monotonic() < deadline, ready
            time.sleep(0.1)
        check_gateway(objects, secrets)
        Path("workstation").rename("bob")
        shell("age-keygen -o backup.key 2>&1; age-keygen -y backup.key >backup.pub")
        assert shell(KUBECTL + blocks("Back up")[0]).count("The backup is intact") == 2
        check_failed_backup()
    databases = {str(it.relative_to("volume")) for it in Path("volume").rglob("*.db")}
    assert {"claims.db", "data/journal.db", "accounts/base/journal.db"} <= databases, databases
    print("the nodes of two accounts share their claims and TLS files, and no signing key")
    check_restore(arguments, configs)


def check_failed_backup() -> None:
    earlier = Path("node-base.age").read_bytes()
    key = Path("node-base/etc/quorate/secret/bob-chain.key")
    key.unlink()
    key.touch(0o400)
    said = shell(f"exec 2>&1; {KUBECTL}{blocks('Back up')[0]}")
    assert said.count("The backup is intact") == 1 and "(keys.chain_key_path) is empty" in said, said
    assert Path("node-base.age").read_bytes() == earlier
    assert [path.name for path in Path().glob("failed-*/*")] == ["backup.age.incomplete"]
    print("a backup with an empty chain key is kept apart, and replaces no earlier one")


def check_gateway(objects, secrets) -> None:
    pod = objects["Deployment", "quorate-gateway"]["spec"]["template"]
    assert "serviceAccountName" not in pod["spec"] and not pod["spec"]["automountServiceAccountToken"]
    for service in ("quorate", "quorate-gateway"):
        selects = objects["Service", service]["spec"]["selector"].items() <= pod["metadata"]["labels"].items()
        assert selects == (service == "quorate-gateway")
    (container,) = pod["spec"]["containers"]
    empty = {volume["name"] for volume in pod["spec"]["volumes"] if "emptyDir" in volume}
    (mounted,) = (Path("gateway" + it["mountPath"]) for it in container["volumeMounts"] if it["name"] not in empty)
    own = {it.read_bytes() for it in mounted.iterdir()}
    assert {name for it in secrets for name, content in it.items() if content in own} == {"ca.crt"}
    for file in mounted.glob("*.toml"):
        text = file.read_text().replace("0.0.0.0", "127.0.0.1").replace("bob.example.org", "localhost")
        file.write_text(re.sub(r'(?<=:)\d+(?=")', lambda it: str(PORTS[int(it[0])]), text))
    shell(f"umask 077; openssl rand -hex 24 >{mounted}/shop.token")
    env = {it["name"]: "gateway" + it["value"] for it in container["env"]}
    command = [QUORATE, *(re.sub("^/", "gateway/", it) for it in container["args"])]
    with subprocess.Popen(command, env=env, stdout=subprocess.PIPE, text=True) as gateway:
        try:
            assert "people with passkeys" in gateway.stdout.readline()
            curl = f'curl -fsS --cacert {mounted}/pay.example.org.crt -H "Authorization: Bearer $(cat {mounted}/shop.token)"'
            rules = {shell(f"{curl} https://localhost:{PORTS[8443]}/accounts/{it}/v1/rules") for it in ("ethereum", "base")}
            assert len(rules) == 2
        finally:
            gateway.kill()
    print("the gateway serves both accounts, and has only ca.crt in common with the nodes")


def check_restore(arguments: str, configs: list[Path]) -> None:
    """Loses the volume and the workstation's directory, and follows the page's section on a restore."""
    shell("rm -r bob volume/*; age -d -i backup.key workstation.age | tar -x")
    stop, restore, start, confirm = (it.replace(UPGRADE, arguments) for it in blocks("Restore"))
    for container in install(stop)["StatefulSet", "quorate"]["spec"]["template"]["spec"]["containers"]:
        assert "sleep" in container["command"][-1] and not any("Probe" in it or it == "args" for it in container)
    shell(KUBECTL + restore)
    install(start)
    with ExitStack() as stack:
        for config, account, port in zip(configs, ("ethereum", "base"), (PORTS[9000], PORTS[9100]), strict=True):
            data_dir, recorded_dir = re.findall(r"^(?:data|recorded)_dir = (.*)", config.read_text(), re.MULTILINE)
            assert data_dir == recorded_dir
            health = free_port()
            config.write_text(re.sub(r"(?m)^health_addr = .*", f'health_addr = "127.0.0.1:{health}"', config.read_text()))
            stack.enter_context(running(config, lambda ready: "signing_stopped" in ready, health, f"peers-{account}", port))
        check_late_files(confirm)
        assert "has resumed" not in shell("! quorate resume --all-accounts 2>&1")
        assert shell(KUBECTL + confirm).count("has resumed") == 2
    print("the page's backup restores both accounts, each paused and in quarantine")


def check_late_files(confirm: str) -> None:
    """Plays a kubelet that refreshes the pod's files late. Until it does, the restore must not resume."""
    wait = KUBECTL + blocks("Change the policy or revoke a certificate")[1]
    show = KUBECTL + "packaging/helm/in-force quorate-0 node"
    assert shell(wait).count("is in force") == 3

    def refresh(file: str, directories: str) -> None:
        for directory in Path().glob(directories):
            Path(shutil.copy(file, directory / "new")).replace(directory / Path(file).name)

    def is_awaited(file: str) -> None:
        said = shell(f"exec 2>&1; export WAIT_SECONDS=0; {KUBECTL}{confirm} || true")
        assert f"{file} is NOT in force" in said and "has resumed" not in said, said

    for file, change, directories in (
        ("bob/data/policy.toml", "echo >>bob/data/policy.toml", "node/etc/quorate/config"),
        ("bob/data/address-book.toml", "echo >>bob/data/address-book.toml", "node/etc/quorate/config"),
        ("bob/bob-clients-ca.crl", "quorate certs revoke bob/clients/gateway.crt --dir bob", "node*/etc/quorate/secret"),
    ):
        shell(change)
        is_awaited(file)
        refresh(file, directories)
        assert shell(wait).count("is in force") == 3
    in_force = sorted(shell(show).splitlines())
    assert sorted(line.split()[1] for line in in_force) == ["address_book", "crl", "policy"], in_force

    policy = Path("bob/data/policy.toml")
    good = policy.read_bytes()
    policy.write_text("mistaken_key = 1")
    refresh(str(policy), "node/etc/quorate/config")
    shell("until [[ $(quorate policy explain --account ethereum 2>&1) == *mistaken_key* ]]; do ((SECONDS < 60)); sleep 0.2; done")
    is_awaited(str(policy))
    assert sorted(shell(show).splitlines()) == in_force
    policy.write_bytes(good)
    refresh(str(policy), "node/etc/quorate/config")
    print("the procedures wait for a late policy, address book or revocation list, and a refused file is not in force")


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
        os.environ.update(HOME=home, PATH=path, QUORATE_SETUP_DIR=f"{home}/bob", WAIT_SECONDS="60")
        os.chdir(home)
        check()
        check_accounts()
