"""A trustee's gateway, which runs in the office and calls the trustee's node over the network."""

import secrets

from network.cluster import Cluster
from network.hosts import Host
from network.waiting import wait


class Gateway:
    def __init__(self, cluster: Cluster, node: Host) -> None:
        """The office must have been admitted to the node."""
        self.host = cluster.office
        self._caller = cluster.network.hub
        token = secrets.token_hex(24)
        self._flags = f"--cacert {cluster.authority.certificate} -H 'Authorization: Bearer {token}'"
        cluster.authority.certify(self.host)
        self.host.write("shop.token", token)
        self.host.write(
            "gateway.toml",
            f"""listen_addr = "0.0.0.0:8443"
            cert_path = "/etc/server.crt"
            key_path = "/etc/server.key"
            [callers.shop]
            token_path = "shop.token"
            context = "{node.name}"
            """,
        )
        self.host.launch("gateway", "exec quorate gateway --config gateway.toml")
        wait("the gateway to reach its node", lambda: self.get("/v1/rules"))

    def curl(self, path: str) -> str:
        return f"curl -4 -sSN --fail-with-body {self._flags} 'https://{self.host.domain}:8443{path}'"

    def get(self, path: str) -> str:
        code, said = self._caller.run(f"{self.curl(path)} -m 60")
        assert code == 0, said
        return said
