"""Runs the services of a Compose project as plain processes.

Each volume becomes a directory, and each port of a service becomes a free port on loopback. A
service gets its own copy of a read-only volume, with the paths and addresses translated for it.
"""

import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import time
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path
from typing import Any

from ports import free_port

PATIENCE = 180
SCRIPTS = "/usr/local/lib/quorate"
PGDATA = "/var/lib/postgresql/data"
ADDRESS = re.compile(r"(?<![\w.])([a-z][a-z0-9]*|[0-9.]{7,}):(\d{4,5})\b")
PATH = re.compile(r"""(?<![^\s="'])/[a-z][\w./-]*""")


def run(*command: str | Path, **options: Any) -> str:
    """Returns the output of a command, which must succeed."""
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=PATIENCE, **options)
    assert done.returncode == 0, f"{command} failed:\n{done.stdout}{done.stderr}"
    return str(done.stdout)


def resolve(*files: Path) -> dict[str, Any]:
    """Returns the services as Compose itself understands them."""
    text = run("docker-compose", *(f"--file={it}" for it in files), "config", "--format=json")
    return dict(json.loads(text.replace("$$", "$"))["services"])


class Stack:
    """A project whose volumes and ports last from one `up` to the next."""

    def __init__(self, home: Path) -> None:
        self.home = home
        self.services: dict[str, Any] = {}
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.ports: dict[tuple[str, int], int] = defaultdict(free_port)
        self.mounts: dict[str, dict[str, Path]] = {}
        # These are the ports that listen on all interfaces, and those that are called by name.
        self.open: set[tuple[str, int]] = set()
        self.called: set[tuple[str, int]] = set()
        for directory in ("volumes", "logs", "scripts", "host"):
            (home / directory).mkdir(parents=True)

    def up(self, source: Path, broken: str | None = None) -> None:
        """Does what `docker compose up --build --wait` does in this checkout. The service `broken` never runs."""
        self.services = resolve(source / "docker/compose.yaml")
        working = {name: service for name, service in self.services.items() if name != broken}
        for name, service in working.items():
            dependency = service.get("depends_on", {}).pop(broken, {})
            assert not dependency.get("required"), f"{name} does not start without {broken}"
        context = (source / "docker/Dockerfile.dockerignore").read_text().split()
        (scripts,) = re.findall(f"COPY (.*) {SCRIPTS}/", (source / "docker/Dockerfile").read_text())
        for script in scripts.split():
            assert f"!{script}" in context, f"the build context lacks {script}"
            shutil.copy(source / script, self.home / "scripts")
        reached: set[tuple[str, str]] = set()

        def has_reached(name: str, condition: str) -> bool:
            if name in self.processes and (name, condition) not in reached and self.meets(name, condition):
                reached.add((name, condition))
            return (name, condition) in reached

        def advance() -> bool:
            for name, service in working.items():
                needs = service.get("depends_on", {}).items()
                if name not in self.processes and all(has_reached(it, how["condition"]) for it, how in needs):
                    self.start(name)
            return len(self.processes) == len(working) and all(
                has_reached(name, "service_healthy") for name, it in working.items() if "healthcheck" in it
            )

        self.wait("all services to be healthy", advance)
        published = {(name, port["target"]) for name, it in self.services.items() for port in it.get("ports", [])}
        closed = (self.called | published) - self.open
        assert not closed, f"these ports cannot be reached from outside their containers: {closed}"

    def down(self) -> None:
        """Stops the services, the stores last."""
        for ours in (True, False):
            group = [it for name, it in self.processes.items() if (self.image(name) == "quorate") == ours]
            for process in group:
                process.send_signal(signal.SIGINT)
            # The last members of etcd would wait in vain for another leader.
            for name, process in self.processes.items():
                if process in group:
                    try:
                        process.wait(0 if self.image(name) == "etcd" else 35)
                    except subprocess.TimeoutExpired:
                        process.kill()
                        process.wait()
        self.processes.clear()

    def wait(self, what: str, is_done: Callable[[], bool]) -> None:
        deadline = time.monotonic() + PATIENCE
        while not is_done():
            for name, process in self.processes.items():
                allowed = (None,) if "restart" in self.services[name] else (None, 0)
                assert process.poll() in allowed, f"{name} exited with {process.returncode}"
            assert time.monotonic() < deadline, f"waited {PATIENCE} s for {what}"
            time.sleep(0.2)

    def meets(self, name: str, condition: str) -> bool:
        if condition == "service_completed_successfully":
            return self.processes[name].poll() == 0
        return condition == "service_started" or self.check(name).wait(PATIENCE) == 0

    def check(self, name: str) -> subprocess.Popen[bytes]:
        """Starts a service's health check."""
        kind, *command = self.services[name]["healthcheck"]["test"]
        if kind == "CMD-SHELL":
            assert self.image(name) != "etcd", "etcd's image has no shell"
            command = ["sh", "-c", *command]
        return self.spawn(name, [self.translate(name, it) for it in command])

    def image(self, name: str) -> str:
        return Path(self.services[name]["image"]).name.partition(":")[0]

    def start(self, name: str) -> None:
        service = self.services[name]
        self.mount(name)
        entrypoint = service.get("entrypoint") or (["quorate"] if self.image(name) == "quorate" else [])
        command = [self.translate(name, it) for it in entrypoint + (service.get("command") or [])]
        self.processes[name] = self.spawn(name, command) if command else self.start_postgres(name)

    def start_postgres(self, name: str) -> subprocess.Popen[bytes]:
        """Imitates the entry point of PostgreSQL's image."""
        data = self.mounts[name][PGDATA]
        user = "nobody" if os.geteuid() == 0 else None
        if not (data / "PG_VERSION").exists():
            password = self.home / "password"
            shutil.copy(self.environment(name)["POSTGRES_PASSWORD_FILE"], password)
            if user:
                shutil.chown(data, user)
                shutil.chown(password, user)
            run("initdb", "--no-sync", "-Upostgres", "-EUTF8", "-Ascram-sha-256", f"--pwfile={password}", data, user=user, cwd=data)
        self.open.add((name, 5432))
        return self.spawn(name, ["postgres", f"-D{data}", "-h127.0.0.1", f"-p{self.ports[name, 5432]}", "-k", ""], user)

    def environment(self, name: str) -> dict[str, str]:
        return {key: self.translate(name, it) for key, it in self.services[name].get("environment", {}).items()}

    def spawn(self, name: str, command: list[str], user: str | None = None) -> subprocess.Popen[bytes]:
        with (self.home / "logs" / name).open("ab") as log:
            environment = os.environ | self.environment(name)
            return subprocess.Popen(command, env=environment, cwd=self.home, user=user, stdout=log, stderr=log)

    def mount(self, name: str) -> None:
        mounts = self.mounts[name] = {SCRIPTS: self.home / "scripts", os.devnull: Path(os.devnull)}
        copies = self.home / "copies" / name
        copies.mkdir(parents=True, exist_ok=True)
        for volume in self.services[name].get("volumes", []):
            source = self.home / "volumes" / volume["source"]
            if volume["type"] == "bind":
                source = Path(shutil.copy(source, copies))
            else:
                source.mkdir(mode=0o700, exist_ok=True)
                if volume.get("read_only"):
                    source = Path(shutil.copytree(source, copies / source.name, dirs_exist_ok=True))
            mounts[volume["target"]] = source
        # Only the files that a service reads must make sense in its container.
        for pattern in (f"{name}.toml", "contexts.toml", "*.url", "*.sql"):
            for file in copies.rglob(pattern):
                # `setup` has written this machine's name for its volume into the files.
                text = file.read_text().replace(str(self.mounts["setup"]["/cluster"]), "/cluster")
                file.write_text(self.translate(name, text))

    def translate(self, name: str, text: str) -> str:
        """Replaces the paths and addresses that a service would see with those on this machine."""

        def path(found: re.Match[str]) -> str:
            for target, source in self.mounts[name].items():
                if Path(found[0]).is_relative_to(target):
                    return str(source / Path(found[0]).relative_to(target))
            raise AssertionError(f"{name} has no volume for {found[0]}")

        def address(found: re.Match[str]) -> str:
            host, port = found[1], int(found[2])
            if host in self.services:
                self.called.add((host, port))
                return f"127.0.0.1:{self.ports[host, port]}"
            assert host in ("0.0.0.0", "127.0.0.1", "localhost"), f"{name} names the unknown host {host}"
            if host == "0.0.0.0":
                self.open.add((name, port))
            return f"127.0.0.1:{self.ports[name, port]}"

        return PATH.sub(path, ADDRESS.sub(address, text))

    def follow(self, block: str) -> str:
        """Runs a block of the README. It refuses a command that needs more than Docker."""
        output = ""
        for line in block.strip().splitlines():
            match shlex.split(line):
                case ["docker", "compose", "exec", name, *words]:
                    command = [self.translate(name, word) for word in words]
                    output += run(*command, env=os.environ | self.environment(name), cwd=self.home, input="")
                case ["docker", "compose", "cp", source, target]:
                    name, path = source.split(":")
                    shutil.copy(self.translate(name, path), self.home / "host" / target)
                case ["mkdir", *_]:
                    self.on_host(line)
                case _:
                    raise AssertionError(f"this command needs more than Docker: {line}")
        return output

    def on_host(self, script: str) -> str:
        """Runs a user's own programs. They reach only published ports."""
        published = {
            port["published"]: self.ports[name, port["target"]]
            for name, service in self.services.items()
            for port in service.get("ports", [])
        }
        return run("sh", "-ec", ADDRESS.sub(lambda it: f"{it[1]}:{published[it[2]]}", script), cwd=self.home / "host")
