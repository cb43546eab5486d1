"""Runs a command with a plain HTTP relay on 127.0.0.1 in front of $QUORATE_GATEWAY.

On Linux, URLSession trusts only the system's CAs, so it cannot reach the test gateway itself.
Under /scripts/NAME, the relay first gives the replies that a test has posted (see Script.swift).
"""

import contextlib
import json
import os
import re
import ssl
import subprocess
import sys
import threading
from collections import defaultdict
from dataclasses import dataclass, field
from http.client import HTTPSConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

GATEWAY = os.environ["QUORATE_GATEWAY"]
TRUST = ssl.create_default_context(cafile=os.environ["QUORATE_GATEWAY_CA"])


@dataclass
class Script:
    replies: dict[str, list[dict[str, Any]]] = field(default_factory=dict)
    calls: list[str] = field(default_factory=list)
    hanging: list[threading.Thread] = field(default_factory=list)


SCRIPTS: defaultdict[str, Script] = defaultdict(Script)


class Relay(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        with contextlib.suppress(ConnectionError):
            self.answer(self.rfile.read(int(self.headers.get("Content-Length", 0))))

    def do_POST(self) -> None:
        self.do_GET()

    def answer(self, body: bytes) -> None:
        path = re.sub("^/scripts/[^/]+", "", self.path)
        script = SCRIPTS[self.path.removesuffix(path)]
        if path == "/v1/script":
            script.replies.update(json.loads(body or "{}"))
            for thread in script.hanging:
                thread.join(30)
            self.begin(500 if any(it.is_alive() for it in script.hanging) else 200, {})
            self.chunk(json.dumps(script.calls).encode())
            self.chunk(b"")
            return
        script.calls.append(f"{path} {body.decode()}")
        if replies := script.replies.get(path.partition("?")[0]):
            self.play(script, replies.pop(0))
        else:
            self.forward(path, body)

    def play(self, script: Script, reply: dict[str, Any]) -> None:
        if reply["end"] == "hang":
            script.hanging.append(threading.current_thread())
        self.begin(reply["status"], reply["headers"])
        # Single bytes split every line and every character.
        for byte in reply["body"].encode():
            self.chunk(bytes([byte]))
        if reply["end"] == "hang":
            self.rfile.read()
        elif reply["end"] != "cut":
            self.chunk(b"")

    def forward(self, path: str, body: bytes) -> None:
        with contextlib.closing(HTTPSConnection(GATEWAY.removeprefix("https://"), context=TRUST)) as gateway:
            gateway.request(self.command, path, body, dict(self.headers))
            response = gateway.getresponse()
            framing = ("content-length", "transfer-encoding")
            self.begin(response.status, {name: text for name, text in response.getheaders() if name not in framing})
            while data := response.read1():
                self.chunk(data)
            self.chunk(b"")

    def begin(self, status: int, headers: dict[str, str]) -> None:
        self.send_response_only(status)
        for name, text in {**headers, "Transfer-Encoding": "chunked", "Connection": "close"}.items():
            self.send_header(name, text)
        self.end_headers()

    def chunk(self, data: bytes) -> None:
        self.wfile.write(b"%x\r\n%s\r\n" % (len(data), data))


if __name__ == "__main__":
    server = ThreadingHTTPServer(("127.0.0.1", 0), Relay)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    os.environ.update(
        QUORATE_TLS_GATEWAY=GATEWAY,
        QUORATE_GATEWAY=f"http://127.0.0.1:{server.server_port}",
        no_proxy="127.0.0.1,localhost",
    )
    sys.exit(subprocess.call(sys.argv[1:]))
