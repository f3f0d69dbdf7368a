"""An import hook for protobuf modules that were generated outside their packages.

`editor_venv` copies this file into a virtual environment, whose Python loads it at every start.
"""

import os
import sys
from importlib.machinery import ModuleSpec, PathFinder

DIRECTORY = "generated"
"""The directory of the modules, below the virtual environment."""


class GeneratedFinder:
    """A finder for `sys.meta_path`."""

    def find_spec(self, name: str, path: object, target: object = None) -> ModuleSpec | None:
        """Return the spec of a generated module, or None for any other."""
        if not name.endswith(("_pb2", "_pb2_grpc")):
            return None
        packages = name.split(".")[:-1]
        return PathFinder.find_spec(name, [os.path.join(sys.prefix, DIRECTORY, *packages)])


def install() -> None:
    """Add the finder after Python's own."""
    sys.meta_path.append(GeneratedFinder())
