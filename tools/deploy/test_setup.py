"""Runs tools/setup as it finds a bare machine on which it may not install packages."""

import shutil
import subprocess
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def main() -> None:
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
    wanted = "build-essential age openssl curl procps postgresql softhsm2 npm python3-venv"
    assert done.returncode == 1 and command.endswith(f"--no-install-recommends {wanted}"), done.stderr
    assert "go.dev" in done.stderr and "rustup.rs" in done.stderr, done.stderr
    print("tools/setup names all missing packages in one command")


if __name__ == "__main__":
    main()
