"""The commands of the Storage page. Each prints JSON."""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Sequence
from pathlib import Path

from services.console.storage import usage
from services.lib.cli.exits import report_errors
from services.lib.machine import unused_images

_VAR = Path("/var")


@report_errors()
def main(arguments: Sequence[str]) -> int:
    """Run a command, and return the exit status."""
    parser = argparse.ArgumentParser(prog="console storage")
    parser.add_argument("command", choices=("state", "usage", "unused-images", "remove-images"))
    parser.add_argument("images", nargs="*", help="the IDs for remove-images")
    options = parser.parse_args(arguments)
    print(json.dumps(_run(options.command, options.images)))
    return 0


def _run(command: str, identifiers: Sequence[str]) -> object:
    match command:
        case "state":
            volatile = Path("/run/strake/volatile")
            return usage.capacity(_VAR) | {
                "encrypted": Path("/run/strake/encrypted").exists(),
                "volatile": volatile.read_text().strip() if volatile.exists() else None,
            }
        case "usage":
            return usage.measure(_VAR)
        case "unused-images":
            return unused_images.find()
        case _:
            return unused_images.remove(identifiers)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
