"""Generates the gRPC stubs when the package is built from a checkout."""

import subprocess
import sys
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class GenerateStubs(BuildHookInterface[Any]):
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        root = Path(self.root)
        if (root / "PKG-INFO").exists():
            return  # A source distribution already contains the stubs.
        protos = root.parents[1] / "proto"
        for plugins, files in (
            (("python", "mypy"), "quorate/v1/*.proto"),
            (("grpc_python", "mypy_grpc"), "quorate/v1/*_service.proto"),
        ):
            protoc = [sys.executable, "-m", "grpc_tools.protoc", f"-I{protos}"]
            outputs = [f"--{plugin}_out={root / 'src'}" for plugin in plugins]
            subprocess.run([*protoc, *outputs, *sorted(protos.glob(files))], check=True)
