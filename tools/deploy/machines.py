"""The servers of the trustees in the deployment test."""

import os
import shutil
import signal
import subprocess
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path

import ports

free_port: Callable[[], int] = ports.free_port

STAND_IN = Path(__file__).with_name("systemctl")
UNSHARE = ["unshare", "--net", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child"]
# Whatever a package changes goes into the machine's own directory. /run is replaced, so that no
# script can reach the host's systemd.
BOOT = """set -e
mkdir layers; mount -t tmpfs layers layers
for top in etc usr var lib; do
    [ ! -L /$top ] || continue
    mkdir -m 755 layers/$top layers/$top.work
    mount -t overlay overlay -o lowerdir=/$top,upperdir=$PWD/layers/$top,workdir=$PWD/layers/$top.work /$top
done
mount -t tmpfs run /run
rm -rf /etc/quorate /var/lib/quorate /var/lib/quorate-accounts /var/lib/man-db/auto-update /etc/dpkg/dpkg.cfg.d/*
ip link set lo up
echo booted
read -r _"""


class Machine:
    """A directory that stands for a server. It shares the network and the system with the host."""

    def __init__(self, name: str, root: Path, stack: ExitStack) -> None:
        self.name, self.home, self.stack = name, root / name, stack
        (self.home / "bin").mkdir(parents=True)
        shutil.copy(STAND_IN, self.home / "bin")
        self.ip = "127.0.0.1"
        self.enter: list[str] = []
        self.replacements: dict[str, str] = {}
        self.env = {"HOME": str(self.home), "NAME": name, "PATH": f"{self.home}/bin:{os.environ['PATH']}"}
        self.boot()

    def boot(self) -> None:
        root = self.home / "root"
        self.env |= {
            "PATH": f"{root}/usr/bin:{self.env['PATH']}",
            "SYSTEM_ROOT": str(root),
            "QUORATE_SETUP_DIR": f"{root}/etc/quorate",
            "QUORATE_NODE_HEALTH_ADDR": "none",
        }
        self.replacements = {
            "dpkg -i quorate_*.deb": f"dpkg-deb -x quorate_*.deb {root}",
            "/etc/quorate": f"{root}/etc/quorate",
            "$NAME.example.org:9000": f"localhost:{free_port()}",
        }

    def spawn(self, command: str, output: int) -> subprocess.Popen[str]:
        """Starts a shell command in a process group of its own."""
        # The machines reach no mirror, and have the host's age.
        command = command.replace("apt install ./quorate_*.deb age", "dpkg -i quorate_*.deb")
        for old, new in self.replacements.items():
            command = command.replace(old, new)
        return subprocess.Popen(
            [*self.enter, "bash", "-ec", f"cd; {command}"],
            env=self.env,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
        )

    def run(self, command: str) -> tuple[int, str]:
        process = self.spawn(command, subprocess.PIPE)
        if command.startswith(("systemctl enable", "systemctl start", "systemctl restart")):
            self.stack.callback(kill_group, process)
        said, _ = process.communicate(timeout=300)
        return process.returncode, said

    def must(self, command: str) -> str:
        code, said = self.run(command)
        if code != 0:
            raise SystemExit(f"{self.name}: `{command}` ended with {code}:\n{said}")
        return said

    def serve(self, command: str) -> None:
        self.stack.callback(kill_group, self.spawn(command, subprocess.DEVNULL))


def kill_group(process: subprocess.Popen[str]) -> None:
    with suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()


class Isolated(Machine):
    """A server with its own network, processes and system directories. It needs root."""

    def boot(self) -> None:
        pipe = subprocess.PIPE
        outer = subprocess.Popen([*UNSHARE, "sh", "-c", BOOT], cwd=self.home, stdin=pipe, stdout=pipe, text=True)
        # The machine and all its processes end when this pipe closes.
        self.stack.callback(outer.communicate)
        if not outer.stdout or outer.stdout.readline() != "booted\n":
            raise SystemExit(f"the namespaces of {self.name} could not be set up")
        self.pid, spaces = outer.pid, f"/proc/{outer.pid}/ns"
        self.enter = ["nsenter", f"--net={spaces}/net", f"--mount={spaces}/mnt", f"--pid={spaces}/pid_for_children"]
        self.env["PATH"] = f"{self.home}/bin:/usr/sbin:/usr/bin:{self.env['PATH']}"


def connect(machines: list[Isolated]) -> None:
    """Joins the machines by a bridge in the first one. None of them has a route to anywhere else."""
    for number, machine in enumerate(machines, 1):
        machine.ip = f"192.0.2.{number}"
    hub, *others = machines
    hub.must("ip link add eth0 type bridge")
    for machine in others:
        ends = [machine.name, "netns", str(hub.pid), "type", "veth", "peer", "eth0", "netns", str(machine.pid)]
        subprocess.run(["ip", "link", "add", *ends], check=True)
        hub.must(f"ip link set {machine.name} master eth0 up")
    hosts = "127.0.0.1 localhost\n" + "\n".join(f"{it.ip} {it.name}.example.org" for it in machines)
    for machine in machines:
        machine.must(f"ip address add {machine.ip}/24 dev eth0; ip link set eth0 up; echo '{hosts}' >/etc/hosts")


def can_isolate() -> bool:
    return os.geteuid() == 0 and subprocess.run([*UNSHARE, "true"], check=False).returncode == 0


def start(names: list[str], root: Path, stack: ExitStack, isolated: bool) -> dict[str, Machine]:
    kind: Callable[[str, Path, ExitStack], Machine] = Isolated if isolated else Machine
    machines = {name: kind(name, root, stack) for name in names}
    if isolated:
        connect([it for it in machines.values() if isinstance(it, Isolated)])
    return machines
