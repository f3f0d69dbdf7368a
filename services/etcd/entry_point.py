"""Entry point of the packaged server, which uses the compiled modules if present (see `BUILD`)."""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from importlib import import_module
from pathlib import Path

from services.lib.runtime.compiled import INDEX, ModuleIndex, install, library_file

NATIVE = Path(__file__).parent / "native"


def main(argv: Sequence[str] | None = None) -> int:
    """Run the server and return its exit status."""
    if (NATIVE / library_file()).is_file() and os.environ.get("STRAKE_COMPILED") != "no":
        _use_compiled()
    return int(import_module("services.etcd.server.__main__").main(argv))


def _use_compiled() -> None:
    """Make imports find the compiled modules, unless their shared library fails to load."""
    finder = install(NATIVE)
    try:
        import_module(ModuleIndex.read(NATIVE / INDEX).library)
    except ImportError as error:
        # Usually this machine's C library is older than the build machine's.
        sys.meta_path.remove(finder)
        print(
            f"note: cannot load the compiled modules, running at half speed: {error}",
            file=sys.stderr,
        )


if __name__ == "__main__":
    sys.exit(main())
