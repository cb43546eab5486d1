"""Runs tools/setup on a bare machine on which it may not install packages, and with old toolchains."""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def names_missing_packages() -> None:
    with tempfile.TemporaryDirectory() as work:
        for program in ("bash", "dirname", "sort", "tail"):
            Path(work, program).symlink_to(shutil.which(program))
        # `find` fails as it does where /usr/lib/postgresql is missing.
        for program, script in {"id": "echo 1000", "find": "exit 1", "apt-get": "exit 100"}.items():
            Path(work, program).write_text(f"#!/bin/sh\n{script}\n")
            Path(work, program).chmod(0o755)
        env = {"PATH": work, "QUORATE_TOOLS_DIR": f"{work}/tools"}
        done = subprocess.run([ROOT / "tools/setup", "test", "signers"], env=env, capture_output=True, text=True, check=False)
    (command,) = (line for line in done.stderr.splitlines() if "apt-get" in line)
    wanted = "build-essential age openssl curl procps postgresql softhsm2"
    assert done.returncode == 1 and command.endswith(f"--no-install-recommends {wanted}"), done.stderr
    assert all(site in done.stderr for site in ("go.dev", "nodejs.org", "python.org", "rustup.rs")), done.stderr
    print("tools/setup names all missing packages in one command")


def names_old_toolchains() -> None:
    banners = {
        "rustc": "rustc 1.99.0 (0123abcde 2026-10-01)",
        "python3": "Python 3.11.2",
        "javac": "javac 17.0.16",
        "mvn": "Apache Maven 3.9.11",
    }
    with tempfile.TemporaryDirectory() as work:
        for program, banner in banners.items():
            Path(work, program).write_text(f"#!/bin/sh\necho '{banner}'\n")
            Path(work, program).chmod(0o755)
        env = {"PATH": f"{work}:{os.environ['PATH']}", "QUORATE_TOOLS_DIR": f"{work}/tools"}
        done = subprocess.run([ROOT / "tools/setup", "spec"], env=env, capture_output=True, text=True, check=False)
    assert done.returncode == 1, done.stderr
    for found in ("Rust 1.99.0", "Python 3.11.2", "JDK 17.0.16", "Maven 3.9.11"):
        assert f"{found} is too old" in done.stderr, done.stderr
    print("tools/setup names all toolchains that are too old")


if __name__ == "__main__":
    names_missing_packages()
    names_old_toolchains()
