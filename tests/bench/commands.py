"""Measure how long `strakectl status` and `strakectl health` take on an idle machine.

Their times are compared with the start of Python on the same machine, which they cannot beat.
"""

import json
from collections.abc import Mapping, Sequence

from tests.harness.measurements import Row, ratio_row
from tools.vm import VirtualMachine

RATIO_TARGET = 7.0
ROUNDS = 9

_BASELINE = "python3 -c pass"
_COMMANDS = ("strakectl status", "strakectl health")
_TIMEOUT_S = 600.0
_SCRIPT = f"""\
import json, subprocess, time
times = {{command: [] for command in {(_BASELINE, *_COMMANDS)!r}}}
for _ in range(1 + {ROUNDS}):
    for command, seconds in times.items():
        started = time.monotonic()
        subprocess.run(command.split(), stdout=subprocess.DEVNULL, check=True)
        seconds.append(time.monotonic() - started)
print(json.dumps({{command: seconds[1:] for command, seconds in times.items()}}))
"""
"""Runs the commands in turn. The first round only fills the page cache."""


def measure(machine: VirtualMachine) -> list[Row]:
    """Time the commands as `core`, on a machine that has booted."""
    output = machine.ssh("python3 -", stdin=_SCRIPT.encode(), timeout=_TIMEOUT_S)
    return rows(json.loads(output.text))


def rows(times: Mapping[str, Sequence[float]]) -> list[Row]:
    """Compare the median time of each command with that of an empty Python program."""
    return [
        ratio_row(f"{command}, beside {_BASELINE}", times[command], times[_BASELINE], RATIO_TARGET)
        for command in times
        if command != _BASELINE
    ]
