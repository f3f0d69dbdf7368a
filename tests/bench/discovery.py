"""Measure how soon the DNS name of a moved unit resolves to its new address."""

import json
import math
from collections.abc import Callable, Iterator, Sequence

from tests.clusters import unit_history
from tests.harness.measurements import Row, median_row
from tools.lab import System

_MOVES = 7
_UNIT = "moved.service"
_TARGET_MS = 1000
_UNIT_FILE = """\
[Service]
ExecStart=/usr/bin/sleep infinity
[X-Fleet]
MachineID={machine}
"""
_OBSERVER = """\
import socket, sys, time
deadline = time.monotonic() + 60
while time.monotonic() < deadline:
    try:
        if sys.argv[1] in socket.gethostbyname_ex("moved.cluster.internal")[2]:
            print(time.time())
            break
    except OSError:
        pass
    time.sleep(0.02)
"""
"""Prints the time at which the machine's resolver first returns the expected address.

The old address stays too, until the new copy has been up for `MIN_HEALTHY_S`.
"""


def measure(systems: Sequence[System], log: Callable[[str], object]) -> Iterator[Row]:
    """Move a unit between machines, and yield the delay until another machine resolves it.

    The first system must be allowed to submit units. The systems must share one clock.
    """
    log(f"moving a unit {_MOVES} times")
    _move(systems[0], systems[0], systems[0])
    delays = [
        _move(systems[0], systems[step % len(systems)], systems[(step + 1) % len(systems)])
        for step in range(1, _MOVES + 1)
    ]
    systems[0].run(f"fleetctl destroy {_UNIT}")
    milliseconds = [1000 * delay for delay in delays]
    yield median_row("DNS record of a moved unit", milliseconds, "ms", target=_TARGET_MS)


def _move(admin: System, target: System, observer: System) -> float:
    """Return the seconds from the unit's start on `target` until `observer` resolves it there."""
    machine = target.run("cat /etc/machine-id").text.strip()
    address = next(
        row["primaryIP"]
        for row in json.loads(admin.run("fleetctl list-machines --json").text)
        if row["id"] == machine
    )
    admin.run(f"cat >/run/{_UNIT}", stdin=_UNIT_FILE.format(machine=machine).encode())
    observer.run("cat >/run/observer.py", stdin=_OBSERVER.encode())
    observer.run(
        "systemd-run --collect --unit=observer --property=StandardOutput=truncate:/run/observed"
        f" python3 /run/observer.py {address}"
    )
    admin.run(f"cd /run && fleetctl start --replace {_UNIT}")
    wait = "while systemctl --quiet is-active observer; do sleep 0.1; done"
    seen = observer.run(f"{wait}; cat /run/observed").text.strip()
    started = max(run.begin for run in unit_history.gather([target]) if run.unit == _UNIT)
    return float(seen) - started if seen else math.inf
