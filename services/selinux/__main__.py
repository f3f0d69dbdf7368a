"""`strakectl denials`: list what SELinux has denied, why, and what to do about it."""

from __future__ import annotations

import argparse
import json
import os
import sys
import textwrap
from collections.abc import Mapping, Sequence
from dataclasses import asdict
from datetime import datetime
from pathlib import Path
from typing import Any

from services.lib import proc
from services.lib.cli.exits import report_errors
from services.lib.errors import StrakeError
from services.lib.machine import label_table
from services.selinux import advice, audit, paths, rules

_ENFORCE = Path("/sys/fs/selinux/enforce")
_DOCKER_PID = Path("/run/docker.pid")
_TABLE = Path("/", label_table.TABLE)
_WIDTH = 100


@report_errors()
def main(argv: Sequence[str] | None = None) -> int:
    """Run the command and return its exit status."""
    parser = argparse.ArgumentParser(
        prog="strakectl denials", description="List what SELinux denied, and what to do about it."
    )
    parser.add_argument("--all", action="store_true", help="include earlier boots")
    parser.add_argument("--json", action="store_true", help="print a JSON list")
    options = parser.parse_args(argv)
    messages = _kernel_messages(all_boots=options.all)
    groups = audit.group(messages)
    names = _container_names() if groups else {}
    denied_paths = paths.find(group.denial for group in groups)
    table = label_table.parse(_TABLE.read_text()) if denied_paths else []
    reports = [report(group, names, denied_paths.get(group.denial, ""), table) for group in groups]
    if options.json:
        print(json.dumps(reports, indent=2))
    elif reports:
        print("\n\n".join(map(render, reports)))
    elif not _ENFORCE.exists():
        print("No denials: SELinux is not enabled in this kernel.")
    else:
        print("No denials in the journal." if options.all else "No denials since the last boot.")
    if lost := audit.suppressed(messages):
        print(f"note: the kernel's rate limit dropped {lost} further messages", file=sys.stderr)
    return 0


def report(
    group: audit.Group,
    names: Mapping[str, str],
    path: str = "",
    table: Sequence[label_table.Rule] = (),
) -> dict[str, Any]:
    """Describe a group of denials. `names` has the names of containers by their process label."""
    denial = group.denial
    # The path is a place for the owner's data if it is not on /boot or /oem, and no rule labels it.
    is_data = not path.startswith(("/boot/", "/oem/")) and rules.rule_for(table, path) is None
    return {
        "first": _timestamp(group.first),
        "last": _timestamp(group.last),
        "count": group.count,
        "container": names.get(denial.source),
        "command": denial.command,
        "permissions": list(denial.permissions),
        "class": denial.kind,
        "name": denial.name,
        "path": path or None,
        "source": denial.source,
        "target": denial.target,
        **asdict(advice.explain(denial, path if is_data else "")),
    }


def render(entry: Mapping[str, Any]) -> str:
    """Format a report as a paragraph. Names are quoted, because a container chooses them."""
    source = audit.type_of(entry["source"])
    if entry["container"]:
        place = f"the container {entry['container']}"
    elif source in advice.CONTAINER_TYPES:
        place = f"a container ({audit.level_of(entry['source'])})"
    else:
        place = advice.DAEMONS.get(source, source)
    name = entry["path"] or entry["name"]
    target = f"{entry['class']} {name!r}" if name else entry["class"]
    repeated = f", {entry['count']} times" if entry["count"] > 1 else ""
    lines = [
        f"{entry['last']}  {entry['command']!r} in {place}{repeated}",
        f"  denied: {', '.join(entry['permissions'])} on {target} "
        f"({audit.type_of(entry['target'])})",
    ]
    for key in ("why", "fix"):
        lines += textwrap.wrap(
            entry[key],
            _WIDTH,
            initial_indent=f"  {key}:".ljust(10),
            subsequent_indent=" " * 10,
            break_long_words=False,
            break_on_hyphens=False,
        )
    return "\n".join(lines)


def _timestamp(seconds: float) -> str:
    return datetime.fromtimestamp(seconds).astimezone().isoformat(timespec="seconds")


def _kernel_messages(*, all_boots: bool) -> list[tuple[float, str]]:
    """Return the time and text of each kernel message. Raises StrakeError if they are hidden."""
    argv = ["journalctl", "--output=json", "--output-fields=MESSAGE", "_TRANSPORT=kernel"]
    result = proc.run(argv if all_boots else [*argv, "--boot"], check=False)
    if os.geteuid() != 0 and not result.stdout:
        raise StrakeError(
            "you are not allowed to read the kernel's messages in the journal",
            "run it as root",
            command="sudo strakectl denials",
        )
    if result.returncode != 0:
        raise StrakeError(f"cannot read the journal: {result.stderr.decode(errors='replace')}")
    entries = map(json.loads, result.stdout.splitlines())
    return [
        (int(entry["__REALTIME_TIMESTAMP"]) / 1e6, entry["MESSAGE"])
        for entry in entries
        if isinstance(entry.get("MESSAGE"), str)
    ]


def _container_names() -> dict[str, str]:
    """Return the names of the caller's containers by label. An engine that fails adds none."""
    names: dict[str, str] = {}
    engines = ("podman", "docker") if _DOCKER_PID.exists() else ("podman",)
    for engine in engines:
        try:
            identifiers = _ask(engine, "ls", "--all", "--quiet").split()
            template = "--format={{.ProcessLabel}} {{.Name}}"
            lines = _ask(engine, "inspect", template, *identifiers) if identifiers else ""
        except StrakeError:
            continue
        for line in lines.splitlines():
            label, _, name = line.partition(" ")
            # The containers of a pod have one label.
            names[label] = " or ".join(filter(None, (names.get(label), name.lstrip("/"))))
    return names


def _ask(engine: str, *arguments: str) -> str:
    return proc.run([engine, "container", *arguments], env=os.environ, timeout=30).text


if __name__ == "__main__":
    sys.exit(main())
