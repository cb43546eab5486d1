#!/usr/bin/env python3
"""Runs a command once for a request that the trustees have approved, with the approved file as its input.

Run it on the machine that has the command's credential. Whoever else holds that credential can act
without a vote.

Example: gate.py --cluster-id HEX --records /var/lib/gate release-3 release.txt -- ./deploy
"""

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

ALREADY_STARTED = 7


def is_approved(args: argparse.Namespace, value: bytes) -> bool:
    """The node only fetches the proof. The cluster id decides whether that proof counts."""
    with tempfile.TemporaryDirectory() as directory:
        proof = args.proof or Path(directory, "proof")
        fetch = ["certificate", "--tx-id", args.id, "--wait", f"--timeout={args.timeout}", "-o", proof]
        verify = ["verify", proof, "--tx-id", args.id, "--data", value.hex()]
        verify += ["--cluster-id", args.cluster_id, f"--min-epoch={args.min_epoch}"]
        steps = [verify] if args.proof else [fetch, verify]
        return all(subprocess.run(["quorate", *step], check=False).returncode == 0 for step in steps)


def record(records: Path, tx_id: str) -> bool:
    """Stores an id on the disk. Returns False if it is there already, even if two runs race."""
    try:
        os.close(os.open(records / f"{tx_id}.started", os.O_CREAT | os.O_EXCL | os.O_SYNC, 0o644))
    except FileExistsError:
        return False
    directory = os.open(records, os.O_RDONLY)
    os.fsync(directory)
    os.close(directory)
    return True


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--cluster-id", required=True, help="the cluster that you trust")
    parser.add_argument("--min-epoch", type=int, default=1, help="raise this after a key was replaced")
    parser.add_argument("--records", type=Path, required=True, help="a directory that is kept for ever")
    parser.add_argument("--proof", type=Path, help="a decision certificate, instead of asking a node")
    parser.add_argument("--timeout", type=int, default=3600, help="seconds to wait for the trustees")
    parser.add_argument("id", help="the id of the request")
    parser.add_argument("file", type=Path, help="your own copy of the value")
    parser.add_argument("command", nargs="+", help="the command to run")
    args = parser.parse_args()
    # Quorate also reads "a/b" as the id "a-b", which would give one id two records.
    if not re.fullmatch(r"[A-Za-z0-9._:-]+", args.id):
        parser.error("write the id exactly as `quorate status` shows it")
    # An empty new directory would let every old certificate act again.
    if not args.records.is_dir():
        parser.error(f"{args.records} is not a directory. Create it once, and never delete its files")
    # A typing error must not use the approval up.
    for program in ("quorate", args.command[0]):
        if not shutil.which(program):
            parser.error(f"{program} is not a program that can be run")
    # The file is read once, so that it cannot change between the check and the command.
    try:
        value = args.file.read_bytes()
    except OSError as error:
        parser.error(f"cannot read the value: {error}")

    if not is_approved(args, value):
        print(f"{args.id} is not approved with this value, so nothing was run.", file=sys.stderr)
        return 1
    # A certificate never expires, and a crash may come at any time. So the record comes first.
    if not record(args.records, args.id):
        print(f"{args.id} was started before. If it did not finish, request a new id.", file=sys.stderr)
        return ALREADY_STARTED
    return subprocess.run(args.command, input=value, check=False).returncode


if __name__ == "__main__":
    sys.exit(main())
