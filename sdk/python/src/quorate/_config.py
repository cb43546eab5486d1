"""Finds a node's address and the TLS files for it, as the command line does."""

import codecs
import os
import tomllib
from dataclasses import dataclass
from pathlib import Path

from quorate._errors import ConfigError, InputError
from quorate._names import parse_cluster_id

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
        cluster_id: 64 hexadecimal digits. Every call names this id, so that a node of another
            cluster refuses the call.
    """

    endpoint: str
    cacert: StrPath
    cert: StrPath
    key: StrPath
    cluster_id: str | None = None

    def __post_init__(self) -> None:
        if self.cluster_id is not None:
            try:
                parse_cluster_id(str(self.cluster_id))
            except InputError as error:
                raise ConfigError(str(error)) from None

    @classmethod
    def from_env(cls) -> Config:
        """Uses `QUORATE_ENDPOINT`, or else `QUORATE_CONTEXT`, or else the current context.

        `QUORATE_ACCOUNT` chooses an account of the context. With `QUORATE_ENDPOINT`, the cluster id
        is that of the named context, or else `QUORATE_CLUSTER_ID`.
        """
        name, account = os.environ.get("QUORATE_CONTEXT"), os.environ.get("QUORATE_ACCOUNT")
        if not os.environ.get("QUORATE_ENDPOINT"):
            return cls.from_context(name, account=account)
        if account and not name:
            raise ConfigError("QUORATE_ACCOUNT with QUORATE_ENDPOINT also needs QUORATE_CONTEXT")
        context = cls.from_context(name, account=account) if name else None
        values = {}
        for field in _FIELDS:
            variable = f"QUORATE_{field.upper()}"
            if not (value := os.environ.get(variable) or getattr(context, field, None)):
                raise ConfigError(f"QUORATE_ENDPOINT also needs {variable}")
            values[field] = value
        cluster_id = getattr(context, "cluster_id", None) or os.environ.get("QUORATE_CLUSTER_ID")
        return cls(**values, cluster_id=cluster_id or None)

    @classmethod
    def from_context(
        cls, name: str | None = None, path: StrPath | None = None, *, account: str | None = None
    ) -> Config:
        """Reads one account of a context.

        The defaults are the current context, the command line's file and the first account.
        """
        path = path or os.environ.get("QUORATE_CONFIG") or _default_path()
        try:
            file = tomllib.loads(read_text(path))
        except tomllib.TOMLDecodeError as error:
            raise ConfigError(f"{path} is not a valid contexts file: {error}") from error
        name, contexts = name or file.get("current"), file.get("contexts")
        if not isinstance(name, str):
            raise ConfigError(f"{path} has no current context: run `quorate config use-context`")
        if not isinstance(contexts, dict) or not isinstance(context := contexts.get(name), dict):
            raise ConfigError(f"{path} has no context named {name!r}")
        if account and account != (first := context.get("account")):
            others = context["accounts"] if isinstance(context.get("accounts"), dict) else {}
            if not isinstance(other := others.get(account), dict):
                names = ", ".join(str(it) for it in (first, *sorted(others)) if it)
                raise ConfigError(
                    f"the context {name!r} in {path} has no account named {account!r} "
                    f"(its accounts: {names or 'none is named'})"
                )
            context |= {field: other.get(field) for field in ("endpoint", "cluster_id")}
        for field in _FIELDS:
            if not isinstance(context.get(field), str):
                raise ConfigError(f"the context {name!r} in {path} has no {field}")
        return cls(**{it: context[it] for it in _FIELDS}, cluster_id=context.get("cluster_id"))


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
