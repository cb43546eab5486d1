#!/usr/bin/env python3
"""Runs a two-way bridge between two local chains. It tops up both Safes, and then deposits in both directions.

Example: make bridge
"""

import argparse
import contextlib
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
ETHER = 10**18
TOP_UP = 5 * ETHER
# Each direction has a source chain, a target chain, a payee and an amount.
DIRECTIONS = [
    ("anvil", "geth", "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed", 3 * ETHER // 2),
    ("geth", "anvil", "0xfB6916095ca1df60bB79Ce92cE3Ea74c37c5d359", ETHER // 4),
]
PATIENCE = 240


def until(what: str, look: Callable[[], Any]) -> Any:
    """Waits until `look` finds something, and returns it."""
    end = time.monotonic() + PATIENCE
    while not (found := look()):
        if time.monotonic() > end:
            sys.exit(f"Gave up waiting for {what} after {PATIENCE} s.")
        time.sleep(0.5)
    return found


def expect(what: str, found: object, expected: object) -> None:
    if found != expected:
        sys.exit(f"Expected {expected} as {what}, but found {found}.")


class Side:
    """One side of the bridge: a chain, the trustees' account on it, and the deposit contract."""

    def __init__(self, account: dict[str, Any]) -> None:
        self.url: str = account["chain"]["rpc_url"]
        self.safe: str = account["chain"]["account"]
        self.data_dirs = [Path(node["config"]).parent / "data" for node in account["nodes"]]
        self.chain_id = int(self.ask("eth_chainId"), 16)
        code = re.sub(r"#.*|\s", "", (HERE / "deposit.hex").read_text()).replace("SAFE", self.safe[2:])
        # The first nine bytes are a constructor that returns the code after them.
        self.contract: str = self.send(data=f"0x60{len(code) // 2:02x}8060095f395ff3{code}")["contractAddress"]

    def ask(self, method: str, *params: object) -> Any:
        """Makes one JSON-RPC call to the chain."""
        body = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": params}).encode()
        request = urllib.request.Request(self.url, body, {"Content-Type": "application/json"})
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=30) as response:
            answer = json.load(response)
        if "error" in answer:
            sys.exit(f"{method} failed at {self.url}: {answer['error']}")
        return answer["result"]

    def send(self, **fields: str) -> Any:
        """Sends a transaction from the chain's test wallet, and returns its receipt."""
        tx_hash = self.ask("eth_sendTransaction", {"from": self.ask("eth_accounts")[0], **fields})
        receipt = until(f"the receipt of {tx_hash}", lambda: self.ask("eth_getTransactionReceipt", tx_hash))
        expect(f"the status of {tx_hash}", receipt["status"], "0x1")
        return receipt

    def balance(self, address: str) -> int:
        return int(self.ask("eth_getBalance", address, "latest"), 16)

    def watch(self, source: Side) -> None:
        """Lets each trustee's node on this side pay for the deposits on the other side."""
        policy = (HERE / "policy.toml").read_text()
        policy = re.sub(r"(?m)^chain_id = .*", f"chain_id = {source.chain_id}", policy)
        policy = re.sub(r"(?m)^contract = .*", f'contract = "{source.contract}"', policy)
        for data in self.data_dirs:
            # Both names lead to the one local node. A real trustee uses independent providers.
            (data / "source-endpoints").touch(mode=0o600)
            (data / "source-endpoints").write_text(f"{source.url}\n{source.url.replace('127.0.0.1', 'localhost')}\n")
            (data / "policy.toml").write_text(policy)

    def deposit(self, payee: str, wei: int) -> str:
        """Makes a deposit, and returns the id of its payment."""
        receipt = self.send(to=self.contract, value=hex(wei), data=f"0xf340fa01{payee[2:]:0>64}")
        position = [log["address"] for log in receipt["logs"]].index(self.contract)
        return f"evm:{self.chain_id}:{receipt['transactionHash']}:{position}"


def run(quorate: str, keep: bool, stack: contextlib.ExitStack) -> None:
    work = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="quorate-bridge-")))
    env = {name: value for name, value in os.environ.items() if not name.startswith("QUORATE_") or "TOOLS" in name}
    env["QUORATE_CONFIG"] = str(work / "contexts.toml")

    print("1. Starting two chains, and three trustees who own a Safe on each.", flush=True)
    ready, log = work / "ready.json", work / "cluster.log"
    command = [quorate, "dev", "--chain", "anvil,geth", "--nodes", "3", "--base-port", "0"]
    command += ["--data-dir", str(work / "cluster"), "--ready-file", str(ready)]
    with log.open("w") as file:
        dev = stack.enter_context(subprocess.Popen(command, env=env, stdout=file, stderr=file))
    stack.callback(dev.terminate)

    def running() -> bool:
        return dev.poll() is None or sys.exit(f"`quorate dev` has stopped:\n{log.read_text()}")

    def show(account: str, *words: str) -> str:
        line = [quorate, *words, "--account", account]
        done = subprocess.run(line, env=env, capture_output=True, text=True, check=False, timeout=60)
        return done.stdout if running() else ""

    def wait_for_payment(account: str, tx_id: str, top_up_block: int) -> None:
        until(f"the payment {tx_id}", lambda: "CONFIRMED" in show(account, "status", tx_id))
        print(f"\nOn {account}:", show(account, "status", tx_id).split("\n\n")[0], sep="\n", flush=True)

        def has_passed(node: str) -> bool:
            answer = show(account, "policy", "explain", "--json", "--node", node)
            watchers = json.loads(answer)["policy"]["programs"] if answer else []
            return any((watcher["block"] or 0) >= top_up_block for watcher in watchers)

        until(f"the watchers of {account}", lambda: all(map(has_passed, ["node1", "node2", "node3"])))

    accounts = json.loads(until("the trustees", lambda: running() and ready.exists() and ready.read_text()))["accounts"]

    print("2. Deploying the deposit contracts, and letting each account watch the other chain.", flush=True)
    sides = {name: Side(account) for name, account in accounts.items()}
    for source, target, _, _ in DIRECTIONS:
        sides[target].watch(sides[source])
    funds = {name: side.balance(side.safe) + TOP_UP for name, side in sides.items()}

    print(f"3. Topping up each Safe with a plain transfer of {TOP_UP / ETHER:g} ether.", flush=True)
    top_ups = {name: side.send(to=side.safe, value=hex(TOP_UP)) for name, side in sides.items()}

    ids = {}
    for step, (source, target, payee, wei) in enumerate(DIRECTIONS, start=4):
        print(f"{step}. Depositing {wei / ETHER:g} ether on {source} for {payee} on {target}.", flush=True)
        ids[target] = sides[source].deposit(payee, wei)
        funds[source] += wei
        funds[target] -= wei

    print("6. Waiting for both payments. On geth, only every 32nd block becomes final.", flush=True)
    for source, target, _, _ in DIRECTIONS:
        wait_for_payment(target, ids[target], int(top_ups[source]["blockNumber"], 16))

    print()
    for source, target, payee, wei in DIRECTIONS:
        ballots = json.loads(show(target, "list", "--json"))["ballots"]
        expect(f"the payments on {target}", [ballot["tx_id"] for ballot in ballots], [ids[target]])
        expect(f"the payee's wei on {target}", sides[target].balance(payee), wei)
        expect(f"the payee's wei on {source}", sides[source].balance(payee), 0)
        expect(f"the Safe's wei on {target}", sides[target].balance(sides[target].safe), funds[target])
        print(f"The payee has {wei / ETHER:g} ether on {target}, and that account has made no other payment.")
    print("The top-ups paid nothing, and no person approved anything.", flush=True)
    if keep:
        for name, side in sides.items():
            print(f"\n{name} is at {side.url}.\n  Safe              {side.safe}\n  deposit contract  {side.contract}")
        print("\nPress Ctrl-C to stop. In another terminal, run:")
        print(f"  export QUORATE_CONFIG={env['QUORATE_CONFIG']}\n  quorate list --account geth", flush=True)
        signal.pause()


def main() -> None:
    target = Path(os.environ.get("CARGO_TARGET_DIR", HERE.parent.parent / "target"))
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quorate", default=str(target / "debug/quorate"), help="the program to run")
    parser.add_argument("--keep", action="store_true", help="keep everything running until Ctrl-C")
    args = parser.parse_args()
    if not shutil.which(args.quorate):
        sys.exit(f"The program {args.quorate} does not exist. Run `make bridge`, which builds it.")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    with contextlib.suppress(KeyboardInterrupt), contextlib.ExitStack() as stack:
        run(args.quorate, args.keep, stack)


if __name__ == "__main__":
    main()
