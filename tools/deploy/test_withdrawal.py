"""Follows docs/recover/money.md on the account of a stopped cluster, and then starts that cluster again.

    test_withdrawal.py QUORATE TOOLS
"""

import json
import os
import re
import runpy
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

from asn1crypto.algos import DSASignature
from ports import free_port

ROOT = Path(__file__).resolve().parents[2]
QUORATE, TOOLS = (Path(it).resolve() for it in sys.argv[1:])
NAMES = ["alice", "bob", "carol", "dave"]
PAYEE = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed"
RECIPIENT = "0xfB6916095ca1df60bB79Ce92cE3Ea74c37c5d359"
# The first contract that anvil's first account creates.
TOKEN = "0x5FbDB2315678afecb367f032d93F642f64180aa3"
MODULE = "/usr/lib/softhsm/libsofthsm2.so"
ETHER, PORT = 10**18, free_port()
VARIABLES = {"RPC_URL": f"http://127.0.0.1:{PORT}", "RECIPIENT": RECIPIENT, "TOKEN": TOKEN}
difference = runpy.run_path(str(ROOT / "tools/session"))["difference"]


def rpc(method: str, *params: object) -> Any:
    with closing(HTTPConnection("127.0.0.1", PORT, timeout=60)) as connection:
        body = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": params})
        connection.request("POST", "/", body, {"content-type": "application/json"})
        return json.load(connection.getresponse())["result"]


def until(what: str, look: Callable[[], object]) -> None:
    deadline = time.monotonic() + 120
    while time.monotonic() < deadline:
        with suppress(OSError):
            if look():
                return
        time.sleep(0.2)
    raise AssertionError(f"gave up waiting for {what}:\n" + "".join(it.read_text() for it in Path().glob("*/node.log")))


def shell(name: str, command: str) -> dict[str, Any]:
    home = Path(name).resolve()
    own = {"HOME": str(home), "NAME": name, "QUORATE_SETUP_DIR": f"{home}/etc", "SOFTHSM2_CONF": f"{home}/hsm.conf"}
    own["PATH"] = f"{TOOLS}/withdraw/bin:{QUORATE.parent}:{os.environ['PATH']}"
    command = command.replace("/etc/quorate", f"{home}/etc").replace("/usr/lib/hsm.so", MODULE)
    return {"args": ["bash", "-ec", command], "cwd": home, "env": VARIABLES | own, "stdin": subprocess.DEVNULL}


def run(name: str, command: str) -> tuple[int, str]:
    done = subprocess.run(**shell(name, command), capture_output=True, text=True, check=False, timeout=180)
    return done.returncode, done.stdout + done.stderr


def must(name: str, command: str, *shown: str) -> str:
    code, said = run(name, command)
    wrong = difference(code, said.splitlines(), shown)
    assert not wrong, f"{name}# {command}\n{wrong}\n{said}"
    return said


@contextmanager
def serving(names: list[str], command: str) -> Iterator[None]:
    with ExitStack() as stack:
        for name in names:
            stack.callback(stack.enter_context(subprocess.Popen(**shell(name, f"exec {command}"))).kill)
        yield


def set_up() -> None:
    for name in NAMES:
        Path(name, "etc").mkdir(parents=True)
        shutil.copy(ROOT / "examples/withdraw/withdraw.mjs", name)
        Path(name, "node_modules").symlink_to(TOOLS / "withdraw/node_modules")
    must("carol", "mkdir hsm; echo directories.tokendir = $PWD/hsm > hsm.conf; echo 123456 > etc/pin")
    must("carol", "softhsm2-util --init-token --free --label quorate --so-pin officer --pin 123456")
    terms = f"--cluster treasury --trustees {','.join(NAMES)} -t 3 --chain-id 11155111"
    must("alice", f"{QUORATE} setup invite {terms} --rpc-url $RPC_URL")
    for name in NAMES:
        address = f"127.0.0.1:{free_port()}"
        flags = f"--name {name} --address {address} --listen-addr {address} --rpc-url $RPC_URL"
        if name == "carol":
            flags += " --pkcs11 'pkcs11:token=quorate?module-path=/usr/lib/hsm.so&pin-source=/etc/quorate/pin'"
        must(name, f"{QUORATE} setup join ../alice/treasury.invitation {flags}")
    cluster_id = re.search(r"cluster id +(\w+)", must("alice", f"{QUORATE} setup finish ../*/*.enrolment"))[1]
    for name in NAMES:
        said = must(name, f"{QUORATE} setup accept ../alice/treasury.cluster --cluster-id {cluster_id}")
        rpc("anvil_setBalance", re.search(r"your gas wallet, (0x\w+)", said)[1], hex(ETHER))
    said = must("alice", f"{QUORATE} safe create --config etc/config.toml")
    VARIABLES["ACCOUNT"] = re.search(r"the account (0x\w+)", said)[1]
    artefacts = TOOLS / "chain/node_modules/@safe-global/safe-contracts/build/artifacts/contracts"
    code = json.loads((artefacts / "test/ERC20Token.sol/ERC20Token.json").read_text())["bytecode"]
    transact(data=code)


def transact(**call: str) -> None:
    sent = rpc("eth_sendTransaction", {"from": rpc("eth_accounts")[0], "gas": hex(3_000_000), **call})
    until("a block", lambda: rpc("eth_getTransactionReceipt", sent))


def pay(tx_id: str) -> None:
    rpc("anvil_setBalance", VARIABLES["ACCOUNT"], hex(5 * ETHER))
    request = f"{QUORATE} request {tx_id} --pay {PAYEE} --amount '1 ETH' --yes"
    until("the request", lambda: run("alice", request)[0] == 0)
    for name in NAMES[:3]:
        until("an approval", lambda name=name: run(name, f"{QUORATE} approve {tx_id} --yes")[0] == 0)
    until(tx_id, lambda: "CONFIRMED" in run("alice", f"{QUORATE} status {tx_id}")[1])


def make_mistakes() -> None:
    script = "node withdraw.mjs"
    # The second file has Carol's signature in DER, so there are only two signers.
    der = DSASignature.from_p1363(bytes.fromhex(Path("alice/carol.sig").read_text())).dump()
    Path("alice/der").write_text(der.hex())
    must("alice", f"{script} send etc/alice-gas.key carol.sig der bob.sig", "error: …1 signature missing")
    must("bob", f"sed -i s/{RECIPIENT}/{PAYEE}/ plan.json")
    must("bob", f"{script} sign $HASH etc/bob-chain.key", "error: plan.json does not have the hash…")
    must("bob", f"echo secret > pass; {QUORATE} keygen --kind ethereum -o wallet.json --password-file pass")
    must("bob", f"PASSWORD_FILE=pass {script} send wallet.json bob.sig", "error: bob.sig is not an owner's…")


def follow(page: str, when_repeated: str) -> None:
    rpc("anvil_setBalance", VARIABLES["ACCOUNT"], hex(4 * ETHER))
    transact(to=TOKEN, data=f"0xa9059cbb{VARIABLES['ACCOUNT'][2:]:0>64}{25_000_000:064x}")
    VARIABLES.pop("HASH", None)
    parts = r"^<!-- (\S+) sends (\S+) to (\S+) -->|^```console\n(\S+)# (.*?)^```"
    for senders, file, receivers, names, step in re.findall(parts, page, re.MULTILINE | re.DOTALL):
        for name in (senders or names).split(","):
            if senders:
                for receiver in receivers.split(","):
                    must(name, f"cp {file} ../{receiver}")
                continue
            command, *shown = step.replace("\\\n", "").splitlines()
            command = command.replace("recover sign", "recover sign --yes")
            if "withdraw.mjs send" in command:
                make_mistakes()
            if found := re.search(r"^hash +(\w+)", must(name, command, *shown), re.MULTILINE):
                assert VARIABLES.setdefault("HASH", found[1]) == found[1]
    must(name, command, when_repeated)


def check() -> None:
    until("anvil", lambda: rpc("eth_chainId"))
    set_up()
    node = f"{QUORATE} run --config etc/config.toml --set node.health_addr=none --log-level warn > node.log 2>&1"
    with serving(NAMES, node):
        pay("before")
    command, sdk = (ROOT / "docs/recover/money.md").read_text().split("## Without any Quorate software")
    follow(sdk, "error: The plan has nonce 1, but the account is at nonce 2…")
    follow(command, "The chain has already executed this plan.")
    assert int(rpc("eth_getBalance", RECIPIENT, "latest"), 16) == 8 * ETHER
    assert int(rpc("eth_call", {"to": TOKEN, "data": f"0x70a08231{RECIPIENT[2:]:0>64}"}, "latest"), 16) == 50_000_000
    with serving(NAMES, node):
        pay("after")
        until("the alert", lambda: re.search("orphan_submission|nonce_taken", Path("alice/node.log").read_text()))
    assert int(rpc("eth_getBalance", PAYEE, "latest"), 16) == 2 * ETHER
    print("docs/recover/money.md moves ether and tokens without a node, and the cluster pays again afterwards")


if __name__ == "__main__":
    anvil = (
        f"anvil --silent --port {PORT} --init {TOOLS}/safe-genesis.json --chain-id 11155111"
        f" --block-time 1 --slots-in-an-epoch 0 --timestamp {int(time.time())}"
    )
    os.umask(0o077)
    with tempfile.TemporaryDirectory() as work:
        os.chdir(work)
        with serving(["."], anvil):
            check()
