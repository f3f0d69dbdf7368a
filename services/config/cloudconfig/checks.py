"""Warnings about settings that no unit reads, and files that nothing provides."""

from __future__ import annotations

import re
from collections import Counter

from services.config.cloudconfig.services import SERVICES
from services.config.cloudconfig.values import Record, Report
from services.config.desired import Level

_ENVIRONMENT_FILE = re.compile(r"^EnvironmentFile=(/etc/\S+)", re.MULTILINE)
_PATH = re.compile(r"/etc/[^\s\"',;)}\\]+")


def check(config: Record, text: str, report: Report) -> None:
    """Report units and settings that will have no effect."""
    _check_etcd(config.record("coreos"), report)
    needed = [
        (unit.text("name"), part.line_of("content"), path)
        for unit in config.record("coreos").records("units")
        for part in (unit, *unit.records("drop_ins"))
        for path in _ENVIRONMENT_FILE.findall(part.text("content"))
        if path != "/etc/environment"
    ]
    mentions = Counter(match[0] for match in _PATH.finditer(text if needed else ""))
    for name, line, path in needed:
        if mentions[path] == 1:  # only the EnvironmentFile= line itself names the file
            report.remark(
                line, f"{name} needs {path}, which this config does not write", Level.INFO
            )


def _check_etcd(coreos: Record, report: Report) -> None:
    """Warn about a common error: configuring etcd but starting etcd2, or the reverse."""
    started = {unit.text("name") for unit in coreos.records("units")}
    for section, other in (("etcd", "etcd2"), ("etcd2", "etcd")):
        if (
            coreos.record(section).values
            and not coreos.record(other).values
            and SERVICES[section] not in started
            and SERVICES[other] in started
        ):
            reason = (
                f"coreos.{section} is for {SERVICES[section]}, which this config does not start"
            )
            advice = f"{SERVICES[other]} reads coreos.{other}"
            report.remark(coreos.line_of(section), f"{reason}: {advice}")
