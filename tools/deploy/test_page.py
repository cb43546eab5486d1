"""Builds the Debian package, and follows docs/operate/deploy.md with it, word for word.

    test_page.py QUORATE TOOLS [--directories]

As root, each trustee has its own network namespace and installs the package into its own copy of
the system directories. Otherwise, or with --directories, each has only a directory, and the page's
paths and addresses are replaced.

A command begins with `NAME# ` for one trustee, or with `each# ` for the five founding trustees.
What people do in between stands in comments: `<!-- alice sends FILE to each -->`, and
`<!-- each funds WORDS -->` for the address that `setup accept` has printed after those words.

The pages on the rules and on certificates continue with such commands. `tools/session` runs
their other commands, which begin with `$ `.

As root, two more trustees then add a second account, by the steps of docs/operate/accounts.md.
"""

import json
import re
import runpy
import shutil
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

import machines
from ports import free_port

ROOT = Path(__file__).resolve().parents[2]
FOUNDERS = ["alice", "bob", "carol", "dave", "erin"]
# They have a small cluster of their own, because every node must restart when an account is added.
WITH_ACCOUNTS = ["grace", "heidi"]
TWO_ACCOUNTS = """
```console
grace,heidi# dpkg -i quorate_*.deb
grace# quorate setup invite --cluster notary --trustees grace,heidi --threshold 2 --chain-id none
```
<!-- grace sends notary.invitation to heidi -->
```console
grace,heidi# quorate setup join notary.invitation --name $NAME --address $NAME.example.org:9000
```
<!-- heidi sends heidi.enrolment to grace -->
```console
grace# quorate setup finish grace.enrolment heidi.enrolment
```
<!-- grace sends notary.cluster to heidi -->
```console
grace,heidi# quorate setup accept notary.cluster --cluster-id $CLUSTER_ID
grace,heidi# systemctl enable --now quorate
grace,heidi# systemctl status quorate
Status: "ready"
grace# quorate setup invite --account deeds --first-account wills --chain-id none
```
<!-- grace sends notary.deeds.invitation to heidi -->
```console
grace,heidi# quorate setup join notary.deeds.invitation
```
<!-- heidi sends heidi.deeds.enrolment to grace -->
```console
grace# quorate setup finish *.deeds.enrolment
```
<!-- grace sends notary.deeds.cluster to heidi -->
```console
grace,heidi# quorate setup accept notary.deeds.cluster --cluster-id $CLUSTER_ID
…systemctl enable --now quorate@deeds
grace# systemctl restart quorate.target
heidi# systemctl restart quorate
heidi# systemctl enable --now quorate@deeds
grace,heidi# systemctl status quorate
Status: "ready"
grace,heidi# systemctl status quorate@deeds
Status: "ready"
grace,heidi# for it in wills deeds; do quorate policy init $it.toml --account $it; quorate policy apply $it.toml --account $it; done
grace,heidi# quorate backup --config /etc/quorate/config.toml --encrypt-to "$(age-keygen | age-keygen -y)" first.age
grace,heidi# quorate doctor
0 bad, 0 with a warning, …
grace# quorate doctor --config /etc/quorate/config.toml --all-accounts
0 bad, …
grace# quorate request first --value 1 --account wills
grace,heidi# quorate inbox
…first…
grace,heidi# quorate approve first --account wills --yes
grace# quorate request first-deeds --value 1 --account deeds
grace,heidi# quorate inbox
…first-deeds…
grace,heidi# quorate approve first-deeds --account deeds --yes
grace# quorate status first-deeds
…CONFIRMED…
```
"""
PAYEE = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed"
ONLY_LOOKS = re.compile(r"systemctl status|quorate (doctor|chain check|inbox|status|rules (diff|export))")
difference = runpy.run_path(str(ROOT / "tools/session"))["difference"]


class Reader:
    def __init__(self, servers, tools):
        self.servers, self.said = servers, dict.fromkeys(servers, "")
        chain, port = servers["chain"], free_port()
        self.url = f"{chain.ip}:{port}"
        chain.serve(
            f"{shutil.which('anvil')} --host {chain.ip} --port {port} --init {tools}/safe-genesis.json"
            f" --chain-id 11155111 --block-time 1 --slots-in-an-epoch 1 --timestamp {int(time.time())}"
        )
        self.rpc("eth_chainId")
        self.tell_all(RPC_URL=f"http+insecure://{self.url}", PAYEE=PAYEE)

    def tell_all(self, **variables):
        for server in self.servers.values():
            server.env |= variables

    def rpc(self, method, *params):
        body = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": params})
        curl = "curl -s --retry 60 --retry-delay 1 --retry-connrefused -H 'content-type: application/json'"
        return json.loads(self.servers["chain"].must(f"{curl} -d '{body}' {self.url}"))["result"]

    def named(self, who):
        return [self.servers[name] for name in (FOUNDERS if who == "each" else who.split(","))]

    def type(self, server, command, shown):
        deadline = time.monotonic() + 120
        while True:
            code, said = server.run(command)
            wrong = difference(code, said.splitlines(), shown)
            if not wrong or time.monotonic() > deadline or not (code == 3 or ONLY_LOOKS.match(command)):
                break
            time.sleep(0.3)
        print(f"{server.name}#", *command.split(), flush=True)
        assert not wrong, f"{wrong}\n{said}"
        self.said[server.name] += said
        if found := re.search(r"^cluster id +(\w+)", said, re.MULTILINE):
            self.tell_all(CLUSTER_ID=found[1])
        if found := re.search(r"^fingerprint +(\w+)", said, re.MULTILINE):
            self.tell_all(FINGERPRINT=found[1])

    def act(self, server, verb, rest):
        if verb == "funds":
            address = re.search(rf"{rest},? (0x\w+)", self.said[server.name])[1]
            self.rpc("anvil_setBalance", address, hex(10**18))
            return
        name, receivers = rest.replace("$NAME", server.name).split(" to ")
        text = (server.home / name).read_text()
        assert "PRIVATE KEY" not in text and self.url not in text, f"{name} holds a secret"
        for receiver in self.named(receivers):
            (receiver.home / name).write_text(text)

    def follow(self, page):
        parts = r"^<!-- (\w+) (sends|funds) (.*?) -->|^```console\n(.*?)^```"
        for who, verb, rest, block in re.findall(parts, page, re.MULTILINE | re.DOTALL):
            for server in self.named(who) if who else []:
                self.act(server, verb, rest)
            steps = re.split(r"^([\w,]+)# ", block.replace("\\\n", ""), flags=re.MULTILINE)[1:]
            for names, step in zip(steps[::2], steps[1::2], strict=True):
                command, *shown = step.splitlines()
                for server in self.named(names):
                    self.type(server, command, shown)


def check_restore(server):
    """Restores on a machine where the node's user has another number."""
    listing = "stat -c '%n %U %G %a' /etc/quorate/{,*,clients/*} /var/lib/quorate/{,policy.toml}"
    before = server.must(listing)
    server.must("grep '^policy = ' /etc/quorate/config.toml")
    server.must("quorate drain; flock -w 60 /var/lib/quorate/lock true")
    server.must("rm -r /etc/quorate /var/lib/quorate /var/lib/quorate-accounts .config")
    server.must("sed -i -E 's/^quorate:x:[0-9]+/quorate:x:4321/' /etc/passwd; dpkg -i quorate_*.deb")
    server.must("quorate restore first.age --identity backup.key")
    assert server.must(listing) == before
    server.must("systemctl enable --now quorate.target")


def check_monitoring_files(package: Path) -> None:
    """The package has the alerting rules and every dashboard, and Prometheus's user can read them."""
    listing = subprocess.check_output(["dpkg-deb", "--contents", package], text=True)
    modes = {line.split()[-1]: line.split()[0] for line in listing.splitlines()}
    dashboards = [f"grafana/dashboards/{path.name}" for path in (ROOT / "docker/grafana/dashboards").iterdir()]
    for name in ("prometheus/alerts.yml", *dashboards):
        assert modes.get(f"./usr/share/quorate/{name}") == "-rw-r--r--", name


def check_installation(server):
    server.must("systemd-analyze verify --recursive-errors=no --man=no /lib/systemd/system/quorate[.-]*")
    as_node = "setpriv --reuid quorate --regid quorate --init-groups"
    server.must(f"{as_node} test -r /etc/quorate/$NAME-vote.key")
    for private in ("$NAME-clients-ca.key", "clients/operator.key"):
        server.must(f"test -r /etc/quorate/{private}; {as_node} test ! -r /etc/quorate/{private}")
    server.must("zgrep -q invitation /usr/share/man/man1/quorate-setup-join.1.gz")
    server.must(". /usr/share/bash-completion/completions/quorate; complete -p quorate")
    assert "was not restarted" in server.must("dpkg -i quorate_*.deb")
    server.must("dpkg --purge quorate; test ! -e /usr/bin/quorate; test -s /etc/quorate/$NAME-chain.key")


def check_accounts(server):
    """Checks a machine on which the nodes of two accounts run."""
    assert server.must("stat -c '%U %a' /var/lib/quorate-accounts{,/deeds}") == "quorate 700\n" * 2
    units = {}
    for name, file in {"quorate": "quorate", "quorate@deeds": "quorate@"}.items():
        units[name] = server.must(f"cat /lib/systemd/system/{file}.service").splitlines()
        process = f"/proc/$(cat {name}.pid)"
        assert server.must(f"awk '/^Uid:/ {{ print $2 }}' {process}/status") == server.must("id -u quorate")
        # The stand-in for systemd has no sandbox, in which only the state directories would be writable.
        (state,) = (it.partition("=")[2].split() for it in units[name] if it.startswith("StateDirectory="))
        files = server.must(f"find {process}/fd -lname '/var/*' -printf '%l\\n' 2>/dev/null || true").split()
        assert "/var/lib/quorate-accounts/claims.db" in files, files
        assert {Path(it).parts[3] for it in files} == set(state), files
    differing = {new.partition("=")[0]: new for old, new in zip(*units.values(), strict=True) if old != new}
    assert differing.pop("EnvironmentFile").endswith("=-/etc/quorate/accounts/%i/environment")
    assert set(differing) == {"Description", "Documentation", "AssertPathExists", "ExecStart", "StateDirectory"}
    server.must("systemd-analyze verify --recursive-errors=no --man=no quorate@deeds.service")
    assert "systemctl try-restart 'quorate*.service'" in server.must("dpkg-query --control-show quorate postinst | sh -s configure")
    assert "/var/lib/quorate-accounts were kept" in server.must("dpkg --purge quorate")
    server.must("test -s /etc/quorate/accounts/deeds/$NAME-vote.key -a -s /var/lib/quorate-accounts/claims.db")


def check_starting_over(server: machines.Machine) -> None:
    """Replaces the cluster of a founder by the page's steps from the rehearsal to production."""
    heading = "From the rehearsal to production"
    section = (ROOT / "docs/operate/deploy.md").read_text().split(f"## {heading}\n")[1].split("\n## ")[0]
    remove, rename, change_directory = re.findall(r"```sh\n(.*?)```", section, flags=re.DOTALL)
    invite = "quorate setup invite --cluster real --trustees $NAME --threshold 1 --on votes=none"
    join = "quorate setup join real.invitation --name $NAME --address $NAME.example.org:9000"
    assert heading in server.must(f"mkdir early; cd early; {invite}; ! {join}")
    old_key = server.must("sha256sum </etc/quorate/$NAME-vote.key")
    # The package stops its services only under the real systemd.
    server.must("systemctl stop quorate.target")
    server.must(f"{remove}{rename}dpkg -i quorate_*.deb")
    server.must(f"{change_directory}{invite}; {join}")
    finished = json.loads(server.must("cd production; quorate setup finish *.enrolment --json 2>/dev/null"))
    server.must(f"cd production; quorate setup accept real.cluster --fingerprint {finished['fingerprint']}")
    server.must("systemctl enable --now quorate.target")
    assert finished["cluster_id"] in server.must("quorate rules show")
    assert server.must("sha256sum </etc/quorate.rehearsal/$NAME-vote.key") == old_key
    assert server.must("sha256sum </etc/quorate/$NAME-vote.key") != old_key


def check_usb_override() -> None:
    """Asks systemd what the unit allows with the override for USB tokens from docs/operate/keys.md."""
    blocks = re.findall(r"```ini\n(.*?)```", (ROOT / "docs/operate/keys.md").read_text(), flags=re.DOTALL)
    (override,) = (block for block in blocks if "usb" in block)
    with tempfile.TemporaryDirectory() as directory:
        unit = Path(directory, "quorate.service")
        unit.write_text((ROOT / "packaging/debian/quorate.service").read_text() + override)
        report = subprocess.check_output(["systemd-analyze", "security", "--offline=true", unit], text=True)
    for allowed in ("may allocate netlink", "may allocate Internet", "has access to hardware", "char-usb_device:rw"):
        assert allowed in report, f"{allowed}: {report}"


def main():
    quorate, tools, *flags = sys.argv[1:]
    isolated = flags != ["--directories"] and machines.can_isolate()
    # The threshold is in tenths. A service without a sandbox has an exposure of 9.6.
    analyse = ["systemd-analyze", "security", "--offline=true", "--threshold=15"]
    print(subprocess.check_output([*analyse, ROOT / "packaging/debian/quorate.service"], text=True).splitlines()[-1])
    check_usb_override()
    with ExitStack() as stack:
        root = Path(stack.enter_context(tempfile.TemporaryDirectory(dir="/tmp", ignore_cleanup_errors=True)))
        package = Path(subprocess.check_output([ROOT / "tools/deb", quorate, root, "-Znone"], text=True).strip())
        check_monitoring_files(package)
        servers = machines.start(["chain", *FOUNDERS, "frank", *WITH_ACCOUNTS], root, stack, isolated)
        for server in servers.values():
            (server.home / package.name).symlink_to(package)
        reader = Reader(servers, tools)
        try:
            for page in ("docs/operate/deploy.md", "docs/operate/rules.md", "docs/operate/certificates.md"):
                reader.follow((ROOT / page).read_text())
            if isolated:
                reader.follow(TWO_ACCOUNTS)
        except AssertionError:
            for log in root.glob("*/quorate*.log"):
                print(log, *log.read_text().splitlines()[-10:], sep="\n")
            raise
        assert int(reader.rpc("eth_getBalance", PAYEE, "latest"), 16) == 3 * 10**15, "each payment arrives once"
        if isolated:
            check_accounts(servers["heidi"])
            check_starting_over(servers["grace"])
            check_restore(servers["carol"])
            check_installation(servers["bob"])
    print(f"docs/operate/deploy.md works, with a {'network namespace' if isolated else 'directory'} for each trustee")


if __name__ == "__main__":
    main()
