"""Parses the `coreos.units` section: systemd units, drop-ins and commands."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from services.config.apply.units import MISSPELLED
from services.config.cloudconfig.keys import COMMANDS
from services.config.cloudconfig.values import Record, Report
from services.config.desired import DropIn, Unit

_NAME = re.compile(r"[A-Za-z0-9:_.\\@-]{1,255}")
_TYPES = (
    "service socket target timer mount automount path slice swap device scope snapshot"
    " network netdev link"
).split()
_MAX_DROP_IN_NAME = 250
_NETWORK = (".network", ".netdev", ".link")


def read(records: Sequence[Record], report: Report) -> Iterator[Unit]:
    """Yield the units that have a valid name."""
    for record in records:
        if name := _name(record, report):
            yield _unit(name, record, report)


def _name(record: Record, report: Report) -> str:
    name = record.text("name").strip()
    line = record.line_of("name")
    if not name:
        report.remark(line, "a unit without a name is skipped")
    elif not _NAME.fullmatch(name):
        report.remark(line, f"{name}: not a valid unit name, so it is skipped")
        name = ""
    elif name.rpartition(".")[2] not in _TYPES:
        name += ".service"
        report.remark(line, f'the unit name has no type suffix: read as "{name}"')
    return name


def real_name(record: Record) -> str:
    """Return the name of the unit that an entry means."""
    name = record.text("name").strip()
    if name.rpartition(".")[2] not in _TYPES:
        name += ".service"
    turns_off = record.flag("mask") or record.text("command") == "stop"
    return MISSPELLED.get(name, name) if turns_off else name


def _unit(name: str, record: Record, report: Report) -> Unit:
    """Build a unit from its entry. Empty content and false flags are treated as unset."""
    masked = record.flag("mask")
    runtime = record.flag("runtime")
    network = name.endswith(_NETWORK)
    command = record.text("command")
    if name.endswith((".mount", ".automount")) and record.text("content"):
        _check_mount(name, record, report)
    return Unit(
        name,
        content=None if masked else record.text("content") or None,
        drop_ins=tuple(_drop_ins(name, record, report)),
        enabled=True if record.flag("enable") and not network else None,
        # False removes an existing mask, which is done only in /run. None leaves a mask alone.
        masked=masked if masked or runtime else None,
        runtime=runtime,
        command=command if command in COMMANDS and not network else "",
    )


def _check_mount(name: str, record: Record, report: Report) -> None:
    # Imported lazily: most cloud-configs do not need the large Ignition parser.
    from services.config.ignition.unsupported import mount_problem

    if problem := mount_problem({"name": name, "contents": record.text("content")}):
        report.remark(record.line_of("content"), problem)


def _drop_ins(unit: str, record: Record, report: Report) -> Iterator[DropIn]:
    for drop_in in record.records("drop_ins"):
        name = drop_in.text("name").strip()
        content = drop_in.text("content")
        if not (name and content):
            missing = "content" if name else "name"
            report.remark(drop_in.line, f"a drop-in of {unit} without {missing} is skipped")
        elif "/" in name or "\0" in name or len(name.encode()) > _MAX_DROP_IN_NAME:
            report.remark(drop_in.line, f"{name}: not a valid drop-in name, so it is skipped")
        else:
            if not name.endswith(".conf"):
                name += ".conf"
                report.remark(drop_in.line, f'systemd reads only *.conf: written as "{name}"')
            yield DropIn(name, content)
