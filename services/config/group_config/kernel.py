"""State in the kernel that outlives the file or command that set it: sysctls and firewall rules."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress

from services.config.group_config.file_copies import FileCopies, Tree
from services.config.group_config.system import System
from services.config.hostnames import HOSTNAME

_SYSCTL_FILE = re.compile(r"/(?:etc|run)/sysctl\.d/[^/]+\.conf|/etc/sysctl\.conf")
_ASSIGNMENT = re.compile(r"^[ \t]*-?([\w./-]+)[ \t]*=", re.MULTILINE)
_SWAPPED = str.maketrans("./", "/.")


def parameters(held: Iterable[str], wanted: FileCopies) -> Iterator[str]:
    """Yield the paths in /proc/sys that the config's files, `held`, set; see sysctl.d(5)."""
    for path in held:
        if path == HOSTNAME:
            yield "/proc/sys/kernel/hostname"
        elif _SYSCTL_FILE.fullmatch(path):
            for name in _ASSIGNMENT.findall(wanted.text(path)):
                # If the first separator is a dot, dots and slashes swap their meanings.
                has_dots = re.match(r"[^/]*\.", name)
                yield f"/proc/sys/{name.translate(_SWAPPED) if has_dots else name}"


def read(paths: Iterable[str], tree: Tree) -> dict[str, str]:
    """Return the values of those parameters that can be read."""
    values = {}
    for path in paths:
        with suppress(OSError):
            values[path] = tree.slot(path).read_text()
    return values


def write(values: Mapping[str, str], tree: Tree) -> list[str]:
    """Set parameters. Return a note for each one that the kernel does not let go back."""
    notes = []
    for path, present in read(values, tree).items():
        try:
            if present != values[path]:
                tree.slot(path).write_text(values[path])
        except OSError:
            notes.append(f"{path} keeps its value until the next boot")
    return notes


def firewall(system: System) -> list[str] | None:
    """Return an nft command that cancels each table, rule and dropping policy.

    The list also serves as a snapshot: the commands that an earlier list lacks undo what has been
    added since. Return None if the firewall cannot be read.
    """
    listed = system.run(("nft", "--json", "list", "ruleset"))
    # The output includes nft's warnings. The JSON is one line: {"nftables": [{"table": {…}}, …]}
    json_start = listed.output.find("{")
    json_line = listed.output[json_start:].partition("\n")[0]
    try:
        objects = json.loads(json_line)["nftables"]
    except (ValueError, LookupError):
        return None
    commands = []
    for kind, item in (entry for wrapper in objects for entry in wrapper.items()):
        if kind == "table":
            commands.append(f"delete table {item['family']} {item['name']}")
        elif kind == "chain" and item.get("policy") == "drop":
            chain = f"{item['family']} {item['table']} {item['name']}"
            commands.append(f"chain {chain} {{ policy accept ; }}")
        elif kind == "rule":
            chain = f"{item['family']} {item['table']} {item['chain']}"
            commands.append(f"delete rule {chain} handle {item['handle']}")
    return commands


def remove_new_firewall_rules(before: list[str], system: System) -> None:
    """Cancel what has been added to the firewall since `before`."""
    known = set(before)
    for command in reversed(firewall(system) or []):
        if command not in known:
            system.run(("nft", command))
