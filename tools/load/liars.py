"""Lets trustees of a cluster of tools/cluster lie, with `quorate test-byzantine`."""

import json
from pathlib import Path

from measured import Cluster

# Each lie, and the violation that its ban must name.
LIES = {"double-vote": "DOUBLE_VOTING", "minority": "MINORITY_VOTE", "forger": "INVALID_SIGNATURE"}


def as_dev_directory(cluster: Cluster, honest: list[str], liars: list[str]) -> Path:
    """Presents the cluster's files in the layout of `quorate dev`, which `test-byzantine` reads."""
    directory, keys = cluster.state / "dev", cluster.state / "keys"
    directory.mkdir()
    (directory / "genesis.rules").symlink_to(keys / "genesis.rules")
    for name in ("ca", *liars):
        (directory / name).symlink_to(keys)

    nodes = [
        {
            "node_id": node,
            "endpoint": cluster.setting(node, "advertise_addr"),
            "health": cluster.setting(node, "health_addr"),
            "cacert": keys / "ca.crt",
            "cert": keys / f"{node}-client.crt",
            "key": keys / f"{node}-client.key",
            "operator_cert": keys / f"{node}-operator.crt",
            "operator_key": keys / f"{node}-operator.key",
            "vote_key": keys / f"{node}-vote.key",
            "node_key": keys / f"{node}-node.key",
            "config": keys / f"{node}.toml",
            "pid": int((cluster.state / "run" / node).read_text().split()[0]),
        }
        for node in honest
    ]
    ready = {"cluster_id": cluster.setting(honest[0], "cluster_id"), "data_dir": directory, "nodes": nodes}
    (directory / "ready.json").write_text(json.dumps(ready, default=str))
    return directory
