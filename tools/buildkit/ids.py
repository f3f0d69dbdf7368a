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
            text = "".join(f"{start} {start} {count}\n" for start, count in ranges)
            (maps / f"{kind}_map").write_text(text)
        return sum(count for _, count in own["uid"]) > 1
    if _map_subordinate(pid):
        return True
    (maps / "setgroups").write_text("deny")
    for kind, number in (("uid", os.geteuid()), ("gid", os.getegid())):
        # A map can be written only once, and newuidmap may have worked before newgidmap failed.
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
    """Return the start and the size of each range of IDs that this process's namespace has."""
    rows = (line.split() for line in Path(f"/proc/self/{kind}_map").read_text().splitlines())
    return [(int(start), min(int(count), _MAX_IDS)) for start, _outside, count in rows]


def _map_subordinate(pid: int) -> bool:
    """Write the maps with newuidmap and newgidmap. Return whether that has worked."""
    names: tuple[str, ...] = (str(os.geteuid()),)
    with suppress(KeyError):
        names += (pwd.getpwuid(os.geteuid()).pw_name,)
    commands = []
    for kind, own_id in (("uid", os.geteuid()), ("gid", os.getegid())):
        program = shutil.which(f"new{kind}map")
        try:
            subordinate = subordinate_range(
                Path(f"/etc/sub{kind}").read_text(errors="replace"), names
            )
        except OSError:
            return False
        if not program or not subordinate:
            return False
        # A mapping is the first ID inside the namespace, the first outside, and their number.
        as_root = (0, own_id, 1)
        from_one_up = (1, *subordinate)
        commands.append([program, *map(str, (pid, *as_root, *from_one_up))])
    return all(proc.run(command, check=False).returncode == 0 for command in commands)
