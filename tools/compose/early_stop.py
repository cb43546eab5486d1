"""Stops a node and the gateway while they start, as process 1 if this user may create namespaces.

The kernel drops a signal for process 1 unless it has a handler. Any other process is killed by such
a signal, so the exit code shows a missing handler there too.
"""

import os
import shutil
import signal
import socket
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from stack import PATIENCE, Stack

UNSHARE = ["unshare", *(["--map-root-user"] if os.geteuid() else []), "--pid", "--fork", "--kill-child"]


@contextmanager
def stopped_afterwards(stack: Stack, name: str, wrapper: list[str], words: list[str]) -> Iterator[None]:
    process = stack.spawn(name, [*wrapper, "quorate", *words])
    try:
        yield
        os.kill(child_of(process.pid) if wrapper else process.pid, signal.SIGTERM)
        assert process.wait(35) == 0, f"{name} exited with {process.returncode}"
        assert "panicked" not in (stack.home / "logs" / name).read_text()
    finally:
        process.kill()
        process.wait()


def child_of(parent: int) -> int:
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if f"\nPPid:\t{parent}\n".encode() in (process / "status").read_bytes():
                return int(process.name)
    raise AssertionError("the program has exited before it was stopped")


def while_a_file_hangs(stack: Stack, name: str, wrapper: list[str]) -> None:
    pipe = stack.home / f"{name}.pipe"
    os.mkfifo(pipe)
    words = [*stack.services[name]["command"][:-1], str(pipe)]
    with ExitStack() as open_files, stopped_afterwards(stack, name, wrapper, words):

        def is_read() -> bool:
            # Opening fails until the pipe has a reader.
            with suppress(OSError):
                open_files.callback(os.close, os.open(pipe, os.O_WRONLY | os.O_NONBLOCK))
                return True
            return False

        stack.wait(f"{name} to open its configuration", is_read)


def while_etcd_is_silent(stack: Stack, name: str, wrapper: list[str]) -> None:
    running = stack.processes.pop(name)
    running.terminate()
    running.wait(PATIENCE)
    with socket.create_server(("127.0.0.1", 0)) as etcd, ExitStack() as connections:
        etcd.settimeout(PATIENCE)
        words = [stack.translate(name, word) for word in stack.services[name]["command"]]
        words.append(f"--set=storage.etcd_endpoints=http://127.0.0.1:{etcd.getsockname()[1]}")
        with stopped_afterwards(stack, name, wrapper, words):
            connections.enter_context(etcd.accept()[0])


def check(stack: Stack) -> None:
    """Needs a running cluster, and leaves node5 stopped."""
    wrapper = UNSHARE
    if not shutil.which("unshare") or subprocess.run([*UNSHARE, "true"], capture_output=True, check=False).returncode:
        wrapper = []
    while_etcd_is_silent(stack, "node5", wrapper)
    for name in ("node5", "gateway"):
        while_a_file_hangs(stack, name, wrapper)
    how = "as process 1" if wrapper else "not as process 1, because `unshare` does not work here"
    print(f"compose: a node and the gateway stop while they start ({how})")
