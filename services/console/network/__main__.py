"""Prints the network's state as JSON. `time` is the seconds since the boot, for computing rates."""

from __future__ import annotations

import json
import sys
import time
from pathlib import Path
from typing import Any

from services.console.network import links
from services.lib import proc

_MAX_ROUTES = 5000


def main() -> int:
    """Run the command, and return the exit status."""
    try:
        networkd = _json("networkctl", "--json=short", "list")
        # networkd does not know the routes of the interfaces that it does not manage.
        show = ("-json", "route", "show", "table", "all")
        routes = links.routes({f"IPv{n}": _json("ip", f"-{n}", *show) for n in (4, 6)})
    except proc.ProgramError as error:
        error.hint = "check systemd-networkd.service"
        print(error.render(), file=sys.stderr)
        return 1
    counters = Path("/proc/net/dev").read_text(errors="replace")
    state = {"time": time.monotonic(), "interfaces": links.interfaces(networkd, counters)}
    print(json.dumps(state | {"routes": routes[:_MAX_ROUTES], "route_count": len(routes)}))
    return 0


def _json(*argv: str) -> Any:
    return json.loads(proc.run(argv, timeout=30).text or "[]")


if __name__ == "__main__":
    sys.exit(main())
