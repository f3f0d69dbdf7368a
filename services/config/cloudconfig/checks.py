"""What a text needs that neither it nor this release has: true of it as a whole, and no error."""

from __future__ import annotations

import re
from collections.abc import Iterator

from services.config import spelling
from services.config.cloudconfig.services import LOCKSMITH, MISSING, SERVICES
from services.config.cloudconfig.values import Record, Report
from services.config.desired import Desired, Level

_NEEDED = re.compile(r"^EnvironmentFile=(/etc/\S+)", re.MULTILINE)
_TEMPLATE = re.compile(r"@.*(?=\.)")


def check(
    config: Record, desired: Desired, text: str, known: frozenset[str] | None, report: Report
) -> None:
    """Remarks on units and settings that will have no effect; `known` units are in the release."""
    _check_units(config, desired, known, report)
    _check_etcd(config.record("coreos"), report)
    for unit in config.record("coreos").records("units"):
        for part in (unit, *unit.records("drop_ins")):
            for path in _NEEDED.findall(part.text("content")):
                if text.count(path) == 1 and path != "/etc/environment":
                    reason = f"{unit.text('name')} needs {path}, which nothing here writes"
                    report.remark(part.line_of("content"), reason, Level.INFO)


def _check_units(
    config: Record, desired: Desired, known: frozenset[str] | None, report: Report
) -> None:
    there = {unit.name for unit in desired.units if unit.content}.union(known or ())
    there |= {file.path.rpartition("/")[2] for file in desired.files if "/systemd/" in file.path}
    told = set()
    for name, line in _used(config.record("coreos")):
        is_there = name in there or _TEMPLATE.sub("@", name) in there
        if is_there or name in told or (known is None and name not in MISSING):
            continue
        told.add(name)
        stem, _, kind = name.rpartition(".")
        alike = [other.removesuffix(f".{kind}") for other in there if other.endswith(f".{kind}")]
        near = spelling.closest(stem, alike)
        cure = f'did you mean "{near}.{kind}"?' if near else "what is said of it has no effect"
        report.remark(line, f"this release has no {name}: {cure}")


def _used(coreos: Record) -> Iterator[tuple[str, int]]:
    """Units that have to be there, with a line of each."""
    for section, name in SERVICES.items():
        if coreos.record(section).values:
            yield name, coreos.line_of(section)
    for unit in coreos.records("units"):
        name = unit.text("name")
        idle = unit.flag("mask") or unit.text("command") == "stop"
        if "." in name and not idle and name != LOCKSMITH:
            yield name, unit.line_of("name")


def _check_etcd(coreos: Record, report: Report) -> None:
    """Settings of one etcd, while the other is started: a common mistake."""
    started = {unit.text("name") for unit in coreos.records("units")}
    for section, other in (("etcd", "etcd2"), ("etcd2", "etcd")):
        if (
            coreos.record(section).values
            and not coreos.record(other).values
            and SERVICES[section] not in started
            and SERVICES[other] in started
        ):
            reason = f"coreos.{section} is for {SERVICES[section]}, which nothing here starts"
            cure = f"{SERVICES[other]} reads coreos.{other}"
            report.remark(coreos.line_of(section), f"{reason}: {cure}")
