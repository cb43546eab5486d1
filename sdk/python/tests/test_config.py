import os
from pathlib import Path

import pytest

from quorate import Config, ConfigError

FILE = """current = "a"
contexts.a = { endpoint = "a:1", cacert = "ca", cert = "crt", key = "é" }
contexts.b = { endpoint = "b:1" }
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
