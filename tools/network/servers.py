"""etcd, PostgreSQL and an Ethereum node, each on its own hosts."""

import json
import os
import shlex
import time
from typing import Any

from network.hosts import Host
from network.waiting import wait

NEW_CERTIFICATE = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 30"
CHAIN_ID = 11155111
PGBOUNCER = """[databases]
quorate = host=127.0.0.1 user=quorate
[pgbouncer]
listen_addr = *
unix_socket_dir =
auth_type = any
pool_mode = session
client_tls_sslmode = require
client_tls_cert_file = /etc/server.crt
client_tls_key_file = /etc/server.key
tcp_keepidle = 10
tcp_keepintvl = 5
tcp_keepcnt = 3
tcp_user_timeout = 25000
"""


class Authority:
    """The CA of the stores and of the gateway."""

    def __init__(self, host: Host) -> None:
        self.home = host.home
        self.certificate = host.home / "ca.crt"
        host.must(f"{NEW_CERTIFICATE} -subj /CN=servers -keyout ca.key -out ca.crt")

    def certify(self, host: Host) -> None:
        host.must(
            f"{NEW_CERTIFICATE} -subj /CN={host.name} -CA {self.certificate} -CAkey {self.home}/ca.key"
            f" -addext subjectAltName=DNS:{host.domain} -addext basicConstraints=CA:FALSE"
            " -keyout /etc/server.key -out /etc/server.crt"
        )


class Etcd:
    def __init__(self, members: list[Host], authority: Authority) -> None:
        self.members = members
        self.endpoints = [f"https://{member.domain}:2379" for member in members]
        for member in members:
            authority.certify(member)

    def start_member(self, member: Host) -> None:
        peers = ",".join(f"{peer.name}=http://{peer.ip}:2380" for peer in self.members)
        wait("etcd's ports to be free", lambda: not member.must("ss -Hltn"))
        member.launch(
            "etcd",
            f"exec etcd --name {member.name} --data-dir /var/lib/member --initial-cluster {peers} --log-level warn"
            f" --listen-peer-urls http://{member.ip}:2380 --initial-advertise-peer-urls http://{member.ip}:2380"
            " --listen-client-urls https://0.0.0.0:2379,http://127.0.0.1:2378"
            # On a port that also serves HTTP with TLS, etcd sends no gRPC keep-alive.
            " --listen-client-http-urls http://127.0.0.1:2381"
            f" --advertise-client-urls https://{member.domain}:2379"
            " --cert-file /etc/server.crt --key-file /etc/server.key --grpc-keepalive-interval 20s",
        )

    def start(self) -> None:
        for member in self.members:
            self.start_member(member)
        self.wait_until_healthy()

    def wait_until_healthy(self) -> None:
        health = "curl -sf -m 5 127.0.0.1:2381/health"
        wait("etcd", lambda: all(member.run(health)[0] == 0 for member in self.members))

    def destroy(self) -> None:
        for member in self.members:
            member.kill("etcd")
            member.must("rm -r /var/lib/member")

    def stored_keys(self) -> list[str]:
        return self.members[0].must("etcdctl --endpoints 127.0.0.1:2378 get --prefix --keys-only /").split()


class Postgres:
    """A server with PostgreSQL's default keep-alive, which notices a dead client only after two hours."""

    AS_OWNER = "setpriv --reuid 65534 --regid 65534 --clear-groups"

    def __init__(self, host: Host, authority: Authority) -> None:
        self.host = host
        self.url = f"postgresql://quorate@{host.domain}/quorate"
        authority.certify(host)

    def start(self) -> None:
        self.host.must(
            f"""install -d -o 65534 /var/lib/audit; chown 65534 /etc/server.key; cd /var/lib/audit
            {self.AS_OWNER} initdb --no-sync -U postgres -E UTF8 -A trust .
            echo host all all samenet trust >>pg_hba.conf"""
        )
        # The server's shared memory must not outlast the host.
        self.host.launch(
            "postgres",
            f"cd /; exec unshare --ipc {self.AS_OWNER} postgres -D /var/lib/audit -h '*' -k '' -l"
            " -c dynamic_shared_memory_type=mmap -c ssl_cert_file=/etc/server.crt -c ssl_key_file=/etc/server.key",
        )
        wait("PostgreSQL", lambda: self.host.run("pg_isready -h 127.0.0.1 -U postgres")[0] == 0)
        create = "-c 'CREATE USER quorate' -c 'CREATE DATABASE quorate OWNER quorate'"
        self.host.must(f"psql -h 127.0.0.1 -U postgres {create}")

    def start_pgbouncer(self) -> str:
        """Starts a pool with the settings of docs/operate/network.md, and returns its URL."""
        self.host.write("/etc/pool.ini", PGBOUNCER)
        self.host.must("chown 65534 /etc/pool.ini; install $(type -P pgbouncer) /run/pgbouncer")
        self.host.launch("pgbouncer", f"exec {self.AS_OWNER} /run/pgbouncer /etc/pool.ini")
        wait("PgBouncer", lambda: self.host.must("ss -Hltn sport = 6432"))
        return f"postgresql://quorate@{self.host.domain}:6432/quorate"

    def destroy(self) -> None:
        self.host.must(f"cd /; {self.AS_OWNER} pg_ctl stop -D /var/lib/audit -m immediate; rm -r /var/lib/audit")
        self.host.kill("postgres")

    def rows(self, query: str) -> list[str]:
        code, said = self.host.run(f"PGSSLMODE=disable psql -h 127.0.0.1 -U postgres quorate -Atc {shlex.quote(query)}")
        assert code == 0, said
        return said.splitlines()


class Ethereum:
    def __init__(self, host: Host) -> None:
        self.host = host
        self.url = f"http+insecure://{host.domain}:8545"

    def start(self) -> None:
        self.host.launch(
            "anvil",
            f"exec anvil --quiet --host 0.0.0.0 --init {os.environ['QUORATE_TOOLS_DIR']}/safe-genesis.json"
            f" --chain-id {CHAIN_ID} --block-time 1 --slots-in-an-epoch 1 --timestamp {int(time.time())}",
        )
        wait("anvil", lambda: self.call("eth_chainId"))

    def call(self, method: str, *params: str) -> Any:
        body = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": params})
        code, said = self.host.run(f"curl -sS -m 60 -H 'content-type: application/json' -d '{body}' 127.0.0.1:8545")
        assert code == 0, said
        return json.loads(said)["result"]

    def fund(self, address: str) -> None:
        self.call("anvil_setBalance", address, hex(100 * 10**18))

    def balance(self, address: str) -> int:
        return int(self.call("eth_getBalance", address, "latest"), 16)
