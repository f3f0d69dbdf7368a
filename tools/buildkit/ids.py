"""The user and group IDs of the private daemon's user namespace. See user_namespaces(7)."""

import os
import pwd
import shutil
from contextlib import suppress
from pathlib import Path

from services.lib import proc

_MAX_IDS = 1 << 31
"""With all 2^32 - 1 IDs, dockerd and runc would not notice that they are in a user namespace."""


def map_ids(pid: int) -> bool:
    """Make the caller root in a process's new user namespace. Return whether it has other IDs too.

    Root passes on its own IDs. Another user passes on the ranges in /etc/subuid and /etc/subgid, if
    newuidmap and newgidmap are installed.

    Raises:
        OSError: the kernel refused the maps.
    """
    maps = Path(f"/proc/{pid}")
    if os.geteuid() == 0:
        own = {kind: _own_ranges(kind) for kind in ("uid", "gid")}
        for kind, ranges in own.items():
            (maps / f"{kind}_map").write_text("".join(f"{at} {at} {n}\n" for at, n in ranges))
        return sum(count for _, count in own["uid"]) > 1
    if _map_subordinate(pid):
        return True
    (maps / "setgroups").write_text("deny")
    for kind, number in (("uid", os.geteuid()), ("gid", os.getegid())):
        if not (maps / f"{kind}_map").read_text():
            (maps / f"{kind}_map").write_text(f"0 {number} 1\n")
    return False


def subordinate_range(table: str, names: tuple[str, ...]) -> tuple[int, int] | None:
    """Return the start and the size of a user's first range in the text of subuid(5)."""
    for line in table.splitlines():
        match line.strip().split(":"):
            case [name, start, count] if name in names and start.isdigit() and count.isdigit():
                return int(start), int(count)
    return None


def _own_ranges(kind: str) -> list[tuple[int, int]]:
    rows = (line.split() for line in Path(f"/proc/self/{kind}_map").read_text().splitlines())
    return [(int(row[0]), min(int(row[2]), _MAX_IDS)) for row in rows]


def _map_subordinate(pid: int) -> bool:
    names: tuple[str, ...] = (str(os.geteuid()),)
    with suppress(KeyError):
        names += (pwd.getpwuid(os.geteuid()).pw_name,)
    commands = []
    for kind, number in (("uid", os.geteuid()), ("gid", os.getegid())):
        program = shutil.which(f"new{kind}map")
        try:
            found = subordinate_range(Path(f"/etc/sub{kind}").read_text(errors="replace"), names)
        except OSError:
            return False
        if not program or not found:
            return False
        commands.append([program, *map(str, (pid, 0, number, 1, 1, *found))])
    return all(proc.run(command, check=False).returncode == 0 for command in commands)
