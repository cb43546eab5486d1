"""Reads the kernel's counters of the nodes' TCP connections."""

import re
import subprocess

from pipeline.files import Node


def sent(nodes: list[Node]) -> dict[str, int]:
    """The bytes that each node's end of an open connection has sent, with TLS but without TCP's headers.

    Call it while no client is connected, so that it finds only the connections between peers.
    """
    ports = " or ".join(f"sport = :{node.port} or dport = :{node.dialled_port}" for node in nodes)
    listed = subprocess.check_output(["ss", "-tinHO", "state", "established", f"( {ports} )"], text=True, timeout=120)
    found = {}
    for line in listed.splitlines():
        addresses = " ".join(line.split()[2:4])
        counters = dict(re.findall(r"bytes_(\w+):(\d+)", line))
        found[addresses] = int(counters.get("sent", 0)) - int(counters.get("retrans", 0))
    return found


def sent_since(nodes: list[Node], before: dict[str, int]) -> float:
    """What the average node has sent since then. Connections that have closed meanwhile are not counted."""
    return sum(count - before.get(addresses, 0) for addresses, count in sent(nodes).items()) / len(nodes)
