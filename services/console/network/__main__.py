"""Prints the network's state as JSON. `time` is the seconds since the boot, for computing rates."""

from __future__ import annotations

import json
import sys
import time
from pathlib import Path

from services.console.network import links
from services.lib import proc


def main() -> int:
    """Run the command, and return the exit status."""
    try:
        networkd = json.loads(proc.run(["networkctl", "--json=short", "list"], timeout=30).text)
    except proc.ProgramError as error:
        error.hint = "check systemd-networkd.service"
        print(error.render(), file=sys.stderr)
        return 1
    counters = Path("/proc/net/dev").read_text(errors="replace")
    print(json.dumps({"time": time.monotonic()} | links.describe(networkd, counters)))
    return 0


if __name__ == "__main__":
    sys.exit(main())
