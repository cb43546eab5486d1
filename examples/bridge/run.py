#!/usr/bin/env python3
"""Runs two local chains and five trustees, deposits on the first chain, and waits for the payment on the second.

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
VAULT = "0x000000000000000000000000000000000000b71d"
PAYEE = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed"
WEI = 3 * 10**18 // 2
PATIENCE = 180


def ask(url: str, method: str, *params: object) -> Any:
    """Makes one JSON-RPC call to a chain on this machine."""
    body = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": params}).encode()
    request = urllib.request.Request(url, body, {"Content-Type": "application/json"})
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=30) as answer:
        return json.load(answer)["result"]


def run(quorate: str, anvil: str, keep: bool, stack: contextlib.ExitStack) -> None:
    work = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="quorate-bridge-")))
    env = {name: value for name, value in os.environ.items() if not name.startswith("QUORATE_") or "TOOLS" in name}
    env["QUORATE_CONFIG"] = str(work / "contexts.toml")
    servers: dict[Path, subprocess.Popen[bytes]] = {}

    def start(log: Path, *command: str) -> None:
        with log.open("w") as file:
            servers[log] = stack.enter_context(subprocess.Popen(command, env=env, stdout=file, stderr=file))
        stack.callback(servers[log].terminate)

    def until(what: str, look: Callable[[], Any]) -> Any:
        end = time.monotonic() + PATIENCE
        while not (found := look()):
            for log, server in servers.items():
                if server.poll() is not None:
                    sys.exit(f"A server has stopped:\n{log.read_text()}")
            if time.monotonic() > end:
                sys.exit(f"Gave up waiting for {what} after {PATIENCE} s.")
            time.sleep(0.2)
        return found

    def show(*words: str) -> str:
        return subprocess.run([quorate, *words], env=env, capture_output=True, text=True, check=False, timeout=60).stdout

    print("1. Starting the source chain, with a contract that takes deposits.", flush=True)
    log = work / "source.log"
    start(log, anvil, "--port", "0", "--chain-id", "900", "--block-time", "1", "--slots-in-an-epoch", "1")
    port = until("the source chain", lambda: re.search(r"Listening on \S+:(\d+)\n", log.read_text()))[1]
    source = f"http://127.0.0.1:{port}"
    ask(source, "anvil_setCode", VAULT, "0x" + re.sub(r"#.*|\s", "", (HERE / "vault.hex").read_text()))

    print("2. Starting the second chain, with five trustees who own a Safe there.", flush=True)
    ready = work / "ready.json"
    files = ["--data-dir", str(work / "cluster"), "--ready-file", str(ready)]
    start(work / "cluster.log", quorate, "dev", "--chain", "anvil", "--base-port", "0", *files)
    cluster = json.loads(until("the trustees", lambda: ready.exists() and ready.read_text()))

    print("3. Giving each trustee the policy and its endpoints.", flush=True)
    for node in cluster["nodes"]:
        data = Path(node["config"]).parent / "data"
        # Both names lead to the one local node. A real trustee uses independent providers.
        (data / "source-endpoints").touch(mode=0o600)
        (data / "source-endpoints").write_text(f"{source}\nhttp://localhost:{port}\n")
        shutil.copy(HERE / "policy.toml", data)

    print(f"4. Depositing 1.5 ether on the source chain for {PAYEE}.\n", flush=True)
    deposit = {"to": VAULT, "value": hex(WEI), "data": f"0xf340fa01{PAYEE[2:]:0>64}"}
    tx_id = f"evm:900:{ask(source, 'eth_sendTransaction', {'from': ask(source, 'eth_accounts')[0], **deposit})}:0"
    until("the payment", lambda: "CONFIRMED" in show("status", tx_id))
    print(show("status", tx_id).split("\n\n")[0], show("policy", "explain"), sep="\n\n")
    balance = int(ask(cluster["chain"]["rpc_url"], "eth_getBalance", PAYEE, "latest"), 16)
    if balance != WEI:
        sys.exit(f"The payee has {balance} wei instead of {WEI}.")
    print("The payee has 1.5 ether on the second chain, and no person approved anything.", flush=True)
    if keep:
        print(f"\nThe source chain is at {source}. Press Ctrl-C to stop. In another terminal, first run:")
        print(f"  export QUORATE_CONFIG={env['QUORATE_CONFIG']}", flush=True)
        signal.pause()


def main() -> None:
    target = Path(os.environ.get("CARGO_TARGET_DIR", HERE.parent.parent / "target"))
    tools = Path(os.environ.get("QUORATE_TOOLS_DIR", HERE.parent.parent / "target/tools"))
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quorate", default=str(target / "debug/quorate"), help="the program to run")
    parser.add_argument("--keep", action="store_true", help="keep everything running until Ctrl-C")
    args = parser.parse_args()
    anvil = shutil.which("anvil", path=tools / "bin") or shutil.which("anvil")
    if not anvil or not shutil.which(args.quorate):
        sys.exit("The example needs quorate and anvil. Run `make bridge`, which provides both.")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    with contextlib.suppress(KeyboardInterrupt), contextlib.ExitStack() as stack:
        run(args.quorate, anvil, args.keep, stack)


if __name__ == "__main__":
    main()
