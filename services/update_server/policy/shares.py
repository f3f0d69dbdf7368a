"""Which machines a percentage includes, and which are the canaries that a rollout updates first.

A hash of the machine's ID and the version puts all machines in an order, and 10 % means the first
tenth of the hash's range. The order differs from version to version, except that a hotfix keeps the
order of the unfinished rollout that it continues.

The update agent computes the same hash, in `choice.in_rollout`. The first 10 % of a rollout are
therefore the same machines as the first 10 % of a percentage that is signed in the repository.
"""

from __future__ import annotations

import functools
import hashlib
import math
import re

from services.update_server.model import MachineRecord, Rollout
from services.update_server.model.settings import REPORTED_LABELS

PLACES = 1 << 32


def place(machine_id: str, version: str) -> int:
    """Return a machine's place in the order for a version, from 0 to `PLACES` - 1."""
    return int.from_bytes(hashlib.sha256(f"{machine_id} {version}".encode()).digest()[:4], "big")


def bound(percent: float) -> int:
    """Return the first place that a percentage does not include."""
    return math.ceil(percent * PLACES / 100)


def includes(percent: float, machine_id: str, version: str) -> bool:
    """Return whether the first `percent` of all machines include this one."""
    return percent >= 100 or place(machine_id, version) < bound(percent)


def is_canary(rollout: Rollout, machine: MachineRecord) -> bool:
    """Return whether a rollout's plan names a machine."""
    return any(is_selected(machine, canary) for canary in rollout.plan.canaries)


def is_selected(machine: MachineRecord, canary: str) -> bool:
    """Return whether one entry in a plan's list of canaries matches a machine.

    An entry such as `web-*` is a pattern for the machine's ID or alias. One such as `role=web` is a
    pattern for a label that an operator has set. A key of `REPORTED_LABELS`, as in `zone=eu-1`,
    names an attribute of the machine instead. `store.evidence` has this test in SQL.
    """
    key, is_label, value = canary.partition("=")
    if not is_label:
        return any(_pattern(canary).fullmatch(name) for name in (machine.id, machine.alias))
    if key.lower() in REPORTED_LABELS:
        return bool(_pattern(value).fullmatch(getattr(machine, key.lower())))
    # `labels` is a text such as "rack=3,role=web".
    return any(_pattern(canary).fullmatch(label) for label in machine.labels.split(","))


@functools.lru_cache(maxsize=1024)
def _pattern(text: str) -> re.Pattern[str]:
    """Compile a pattern in which `*` stands for any text, and the case of letters is ignored."""
    first, *rest = map(re.escape, text.split("*"))
    # Atomic groups keep the time linear, however many stars there are.
    middle = "".join(f"(?>.*?{part})" for part in rest[:-1])
    return re.compile(first + middle + (f".*{rest[-1]}" if rest else ""), re.I | re.ASCII)
