"""The ID mappings of the user namespace in which an ordinary user runs a container (subuid(5))."""

import os
import pwd
import shutil
from pathlib import Path

from tools.lab.errors import NotAllowed

SYSTEM_IDS = 65535
"""A system needs the IDs 1 to 65535 besides root, which is mapped to the user."""
ISOLATED_BASE = 0x70000000
"""Where `gear install --isolate` allocates its ranges.

The user's further IDs are mapped there, if there are more than `SYSTEM_IDS` of them.
"""


def extents(text: str, names: tuple[str, ...], own: int) -> list[int] | None:
    """Return the arguments of newuidmap(1) for the contents of /etc/subuid, or None.

    A line such as `ann:100000:65536` has a user, a first ID and a count. Only the user's largest
    range is used. The result is None if that is too small.

    Args:
        names: the user's name and UID, either of which a line may start with.
        own: the user's ID, which becomes root.
    """
    ranges = []
    for line in text.splitlines():
        user, *numbers = line.strip().split(":")
        if user in names and len(numbers) == 2 and all(map(str.isdecimal, numbers)):
            first, count = map(int, numbers)
            ranges.append((count, first))
    count, first = max(ranges, default=(0, 0))
    if count < SYSTEM_IDS:
        return None
    # An extent is the first ID inside the namespace, the first ID outside, and a count.
    root_extent = (0, own, 1)
    system_extent = (1, first, SYSTEM_IDS)
    arguments = [*root_extent, *system_extent]
    spare_ids = count - SYSTEM_IDS
    if spare_ids > SYSTEM_IDS:
        arguments += [ISOLATED_BASE, first + SYSTEM_IDS, spare_ids]
    return arguments


def mappers() -> list[list[str]]:
    """Return the commands that map this user's IDs, without the PID. Root needs none.

    Raises:
        NotAllowed: the programs are missing, or the user has too few subordinate IDs.
    """
    uid = os.geteuid()
    if uid == 0:
        return []
    name = _user_name(uid)
    commands = []
    for kind, own in (("uid", uid), ("gid", os.getegid())):
        program = shutil.which(f"new{kind}map", path="/usr/bin:/bin:/usr/local/bin")
        if program is None:
            raise NotAllowed(f"new{kind}map is missing", "install uidmap, or shadow-utils")
        file = Path(f"/etc/sub{kind}")
        arguments = extents(file.read_text() if file.exists() else "", (name, str(uid)), own)
        if arguments is None:
            ids = "1000000-2048575"
            raise NotAllowed(
                f"{file} gives {name} fewer than {SYSTEM_IDS} subordinate IDs",
                f"sudo usermod --add-subuids {ids} --add-subgids {ids} {name}",
            )
        commands.append([program, *map(str, arguments)])
    return commands


def _user_name(uid: int) -> str:
    try:
        return pwd.getpwuid(uid).pw_name
    except KeyError:
        return str(uid)
