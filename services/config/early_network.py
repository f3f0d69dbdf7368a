"""Puts a config's network settings in force before its downloads, which may need them.

A config is all or nothing, so nothing may be written to /etc before the downloads have succeeded.
But systemd-networkd and systemd-resolved also read /run. For example, the inline file
/etc/systemd/network/10-static.network gets a copy in /run/systemd/network. The copy is removed once
the file in /etc exists. If the config fails, the copy stays until the reboot, so that the owner can
log in.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from dataclasses import replace

from services.config.apply import units
from services.config.apply.steps import Remove
from services.config.desired import DesiredState, File
from services.config.machine import MachineView

_SETTINGS = re.compile(r"/(?:etc|run)/systemd/(?:network|(?:networkd|resolved)\.conf\.d)/.+")


def copies(desired: DesiredState, machine: MachineView) -> tuple[File, ...]:
    """Return the config's network files, with their paths moved to /run.

    A file is left out if its content needs a download, or if the machine has the file already.
    """
    found = {}
    for file in (*desired.files, *_unit_files(desired)):
        is_inline = all(isinstance(part, bytes) for part in (file.content, *file.append))
        if is_inline and _SETTINGS.fullmatch(file.path) and not machine.node(file.path):
            # This also works for a path in /run, since "/etc" and "/run" have the same length.
            path = f"/run{file.path[len('/etc') :]}"
            found[path] = replace(file, path=path, overwrite=True, keep_existing=False, once=False)
    return tuple(found.values())


def removals(paths: Iterable[str], machine: MachineView) -> list[Remove]:
    """Return a step to remove each copy in `paths` whose original now exists in /etc."""
    return [Remove(path) for path in paths if machine.node(f"/etc{path[len('/run') :]}")]


def _unit_files(desired: DesiredState) -> Iterator[File]:
    """Yield the networkd files and drop-ins that a config gives as units, and not as files.

    `own_files` yields the path of the unit's file, if it has content, and then those of its
    drop-ins. For a masked unit it yields no path, so that unit is skipped.
    """
    for unit in desired.units:
        if unit.name.endswith(units.NETWORK) and "/" not in unit.name:
            texts = [] if unit.content is None else [unit.content]
            texts += [drop_in.content for drop_in in unit.drop_ins]
            for path, text in zip(units.own_files(unit), texts, strict=False):
                yield File(path, text.encode())
