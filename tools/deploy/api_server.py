"""Runs a real Kubernetes API server and its etcd on the loopback interface.

There is no controller and no kubelet, so objects are validated, admitted and stored, but nothing runs.
"""

import json
import secrets
import ssl
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from http.client import HTTPSConnection
from pathlib import Path


class ApiServer:
    def __init__(self, home: Path, port: int) -> None:
        self.port = port
        self.token = secrets.token_hex(16)
        self.certificate = home / "apiserver.crt"
        self.kubeconfig = home / "kubeconfig"
        cluster = {"server": f"https://127.0.0.1:{port}", "certificate-authority": str(self.certificate)}
        config = {
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        self.kubeconfig.touch(0o600)
        self.kubeconfig.write_text(json.dumps(config))

    def call(self, path: str, new: object = None) -> tuple[int, str]:
        """Reads a path, or creates an object there. Returns the status and the body."""
        context = ssl.create_default_context(cafile=self.certificate)
        connection = HTTPSConnection("127.0.0.1", self.port, timeout=60, context=context)
        headers = {"authorization": f"Bearer {self.token}", "content-type": "application/json"}
        connection.request("POST" if new else "GET", path, json.dumps(new) if new else None, headers)
        answer = connection.getresponse()
        return answer.status, answer.read().decode()

    def must(self, path: str, new: object = None) -> str:
        status, body = self.call(path, new)
        assert status in (200, 201), f"{path}: {body}"
        return body

    def is_ready(self) -> bool:
        with suppress(OSError):
            return self.call("/readyz")[0] == 200
        return False


@contextmanager
def running(port: int, etcd_port: int, etcd_peer_port: int) -> Iterator[ApiServer]:
    with ExitStack() as stack:
        home = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        server = ApiServer(home, port)
        (home / "tokens").write_text(f"{server.token},admin,admin,system:masters\n")
        subprocess.run(["openssl", "genrsa", "-out", home / "accounts.key", "2048"], check=True, capture_output=True)
        store = f"http://127.0.0.1:{etcd_port}"
        peer = f"http://127.0.0.1:{etcd_peer_port}"
        etcd = f"""etcd --data-dir etcd --listen-client-urls {store} --advertise-client-urls {store}
            --listen-peer-urls {peer} --initial-advertise-peer-urls {peer} --initial-cluster default={peer}"""
        # The reconciler would refuse to publish a loopback address.
        api = f"""kube-apiserver --etcd-servers {store} --bind-address 127.0.0.1 --secure-port {port}
            --advertise-address 127.0.0.1 --endpoint-reconciler-type none --cert-dir .
            --token-auth-file tokens --authorization-mode RBAC --service-cluster-ip-range 192.0.2.0/24
            --service-account-issuer https://127.0.0.1:{port} --service-account-key-file accounts.key
            --service-account-signing-key-file accounts.key"""
        log = stack.enter_context((home / "log").open("w"))
        processes = []
        for command in (etcd, api):
            process = stack.enter_context(subprocess.Popen(command.split(), cwd=home, stdout=log, stderr=log))
            stack.callback(process.kill)
            processes.append(process)
        deadline = time.monotonic() + 180
        while not server.is_ready():
            are_running = all(process.poll() is None for process in processes)
            assert are_running and time.monotonic() < deadline, (home / "log").read_text()[-4000:]
            time.sleep(0.2)
        yield server
