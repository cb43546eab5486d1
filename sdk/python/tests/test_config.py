import os
from pathlib import Path

import pytest

from quorate import Config, ConfigError

FILE = """current = "a"
contexts.a = { endpoint = "a:1", cacert = "ca", cert = "crt", key = "é" }
contexts.b = { endpoint = "b:1" }
"""
A, B, C = ("a" * 64, "b" * 64, "c" * 64)
FILE += f"""[contexts.m]
endpoint = "m:1"
cacert = "ca"
cert = "crt"
key = "key"
account = "main"
cluster_id = "{A}"
accounts.base = {{ endpoint = "m:2", cluster_id = "{B}" }}
accounts.bare = {{ endpoint = "m:3" }}
accounts.typo = {{ endpoint = "m:4", cluster_id = "12" }}
"""


@pytest.fixture(autouse=True)
def file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    path = tmp_path / "contexts.toml"
    path.write_bytes(FILE.encode())
    monkeypatch.setattr(os, "environ", {"QUORATE_CONFIG": str(path)})
    return path


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be"])
def test_a_file_as_windows_saves_it(file: Path, encoding: str) -> None:
    file.write_text("\ufeff" + FILE, encoding, newline="\r\n")
    assert Config.from_env() == Config("a:1", "ca", "crt", "é")


def test_variables_override_a_named_context() -> None:
    os.environ.update(QUORATE_ENDPOINT="c:1", QUORATE_KEY="own")
    with pytest.raises(ConfigError, match="QUORATE_CACERT"):
        Config.from_env()
    os.environ.update(QUORATE_CONTEXT="a")
    assert Config.from_env() == Config("c:1", "ca", "crt", "own")


@pytest.mark.parametrize(("name", "cause"), [("b", "no cacert"), ("c", "no context named 'c'")])
def test_a_mistake_is_named(name: str, cause: str) -> None:
    with pytest.raises(ConfigError, match=cause):
        Config.from_context(name)


@pytest.mark.parametrize(
    ("account", "endpoint", "cluster_id"),
    [("", "m:1", A), ("main", "m:1", A), ("base", "m:2", B), ("bare", "m:3", None)],
)
def test_an_account_is_chosen(account: str, endpoint: str, cluster_id: str | None) -> None:
    os.environ.update(QUORATE_CONTEXT="m", QUORATE_ACCOUNT=account)
    assert Config.from_env() == Config(endpoint, "ca", "crt", "key", cluster_id)


@pytest.mark.parametrize(
    ("name", "account", "cause"),
    [("m", "x", "main, bare, base, typo"), ("a", "x", "none is named"), ("m", "typo", "64 hex")],
)
def test_a_mistake_in_an_account_is_named(name: str, account: str, cause: str) -> None:
    with pytest.raises(ConfigError, match=cause):
        Config.from_context(name, account=account)


def test_the_cluster_id_of_an_endpoint() -> None:
    os.environ.update(QUORATE_ENDPOINT="c:1", QUORATE_ACCOUNT="base", QUORATE_CLUSTER_ID=C)
    with pytest.raises(ConfigError, match="QUORATE_CONTEXT"):
        Config.from_env()
    os.environ.update(QUORATE_CONTEXT="m")
    assert Config.from_env() == Config("c:1", "ca", "crt", "key", B)
    os.environ.update(QUORATE_ACCOUNT="bare")
    assert Config.from_env().cluster_id == C
    os.environ.update(QUORATE_CLUSTER_ID="12")
    with pytest.raises(ConfigError, match="64 hex"):
        Config.from_env()
