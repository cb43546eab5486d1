"""Finds a node's address and the TLS files for it, as the command line does."""

import codecs
import os
from dataclasses import dataclass
from pathlib import Path

import tomli

from quorate._errors import ConfigError

StrPath = str | os.PathLike[str]

_FIELDS = ("endpoint", "cacert", "cert", "key")


@dataclass(frozen=True)
class Config:
    """How to reach one node.

    Attributes:
        endpoint: `host:port`. Several addresses, separated by commas, are tried in turn.
        cacert: The file with the cluster CA's certificate.
        cert: The file with the client's TLS certificate.
        key: The file with that certificate's private key.
    """

    endpoint: str
    cacert: StrPath
    cert: StrPath
    key: StrPath

    @classmethod
    def from_env(cls) -> "Config":
        """Uses `QUORATE_ENDPOINT`, or else `QUORATE_CONTEXT`, or else the current context."""
        name = os.environ.get("QUORATE_CONTEXT")
        if not os.environ.get("QUORATE_ENDPOINT"):
            return cls.from_context(name)
        context = cls.from_context(name) if name else None
        values = []
        for field in _FIELDS:
            variable = f"QUORATE_{field.upper()}"
            if not (value := os.environ.get(variable) or getattr(context, field, None)):
                raise ConfigError(f"QUORATE_ENDPOINT also needs {variable}")
            values.append(value)
        return cls(*values)

    @classmethod
    def from_context(cls, name: str | None = None, path: StrPath | None = None) -> "Config":
        """Reads a context. The defaults are the current context and the command line's file."""
        path = path or os.environ.get("QUORATE_CONFIG") or _default_path()
        try:
            file = tomli.loads(read_text(path))
        except tomli.TOMLDecodeError as error:
            raise ConfigError(f"{path} is not a valid contexts file: {error}") from error
        name, contexts = name or file.get("current"), file.get("contexts")
        if not isinstance(name, str):
            raise ConfigError(f"{path} has no current context: run `quorate config use-context`")
        if not isinstance(contexts, dict) or not isinstance(context := contexts.get(name), dict):
            raise ConfigError(f"{path} has no context named {name!r}")
        for field in _FIELDS:
            if not isinstance(context.get(field), str):
                raise ConfigError(f"the context {name!r} in {path} has no {field}")
        return cls(*(context[field] for field in _FIELDS))


def _default_path() -> Path:
    return Path(
        os.environ.get("XDG_CONFIG_HOME") or Path.home() / ".config", "quorate/contexts.toml"
    )


def read_text(path: StrPath) -> str:
    """Reads UTF-8, or the UTF-16 that Windows PowerShell writes."""
    try:
        data = Path(path).read_bytes()
        is_wide = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
        return data.decode("utf-16" if is_wide else "utf-8-sig")
    except (OSError, UnicodeError) as error:
        raise ConfigError(f"cannot read {path}: {error}") from error
