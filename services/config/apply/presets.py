"""Applies the preset files that a config writes; see systemd.preset(5).

systemd applies presets only when an image is built. `systemctl preset` would not help either,
because the image's own preset file ends with `disable *`, which hides every later file.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from fnmatch import fnmatchcase

from services.config.apply.steps import Step, Write
from services.config.machine import MachineView

PRESET = re.compile(r"/(?:etc|run)/systemd/(system|user)-preset/[^/]+\.preset")
FROM_IGNITION = "/etc/systemd/system-preset/05-ignition.preset"
"""It repeats the `enabled` fields of an Ignition config, which are applied directly."""


def rules(text: str) -> Iterator[tuple[str, str, list[str]]]:
    """Yield the verb, the unit pattern and the instances of each rule: `enable a@.service x y`."""
    for words in (line.split() for line in text.lstrip("\ufeff").splitlines()):
        if len(words) > 1 and not words[0].startswith(("#", ";")):
            yield words[0], words[1], words[2:]


def is_applied(verb: str, pattern: str) -> bool:
    """Return False for `enable *` and `disable *`, which would also change the image's units."""
    return verb in ("enable", "disable") and not re.fullmatch(r"\*+(\.\w+)?", pattern)


def selection(scope: str, steps: Sequence[Step], machine: MachineView) -> dict[str, bool]:
    """Return whether each unit that a newly written preset names is to be enabled.

    `scope` is "system" or "user". The first rule that matches a unit wins.
    """
    writes = {step.path: step.content for step in steps if isinstance(step, Write)}
    writes.pop(FROM_IGNITION, None)
    presets = [p for p in writes if (match := PRESET.fullmatch(p)) and match[1] == scope]
    if not presets:
        return {}
    units = _unit_names(scope, writes, machine)
    decided: dict[str, bool | None] = {}  # None: the first matching rule is not applied
    for path in sorted(presets, key=lambda path: path.rpartition("/")[2]):
        for unit, decision in _decisions(writes[path].decode(errors="replace"), units):
            decided.setdefault(unit, decision)
    return {
        name: enabled
        for name, enabled in decided.items()
        if enabled is not None and "@." not in name
    }


def _unit_names(scope: str, written: Iterable[str], machine: MachineView) -> list[str]:
    """Return the units that the machine has, and those among the `written` paths."""
    directories = [f"{root}/systemd/{scope}" for root in ("/etc", "/run", "/usr/lib")]
    names = {name for directory in directories for name in machine.listdir(directory)}
    names |= {path.rpartition("/")[2] for path in written if path.rpartition("/")[0] in directories}
    return sorted(name for name in names if not name.endswith((".d", ".wants", ".requires")))


def _decisions(preset: str, units: Sequence[str]) -> Iterator[tuple[str, bool | None]]:
    """Yield each unit that a rule matches, and whether that rule enables it."""
    for verb, pattern, instances in rules(preset):
        decision = (verb == "enable") if is_applied(verb, pattern) else None
        for name in (name for name in units if fnmatchcase(name, pattern)):
            instance_names = [name.replace("@.", f"@{instance}.") for instance in instances]
            for unit in instance_names or [name]:
                yield unit, decision
