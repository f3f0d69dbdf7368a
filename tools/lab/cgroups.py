"""Create and remove the cgroup v2 subtree that is delegated to a container."""

import json
import os
import select
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from services.lib.proc import run
from tools.lab import enter
from tools.lab.errors import LabError, NotAllowed
from tools.lab.subordinate_ids import mappers

_KILL_TIMEOUT_S = 60


def own_cgroup(mounts: str, groups: str) -> Path | None:
    """Return the directory of this process's cgroup, or None if cgroup v2 is not mounted.

    Args:
        mounts: the contents of /proc/self/mountinfo (proc_pid_mountinfo(5)).
        groups: the contents of /proc/self/cgroup (cgroups(7)).
    """
    # The line for cgroup v2 looks like `0::/user.slice`.
    v2_lines = (line for line in groups.splitlines() if line.startswith("0::"))
    own_path = next((line.removeprefix("0::") for line in v2_lines), None)
    for line in mounts.splitlines():
        # For example: `35 24 0:30 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw`
        fields, _, rest = line.partition(" - ")
        if rest.startswith("cgroup2 ") and own_path is not None:
            _, _, _, mounted_root, mount_point, *_ = fields.split()
            return Path(mount_point) / os.path.relpath(own_path, mounted_root)
    return None


def can_create_cgroups(pid: str) -> bool:
    """Return whether a process of this user is in a cgroup that is delegated to the user."""
    group = own_cgroup(_read("mountinfo"), Path("/proc", pid, "cgroup").read_text("utf-8"))
    return group is not None and os.access(group, os.W_OK)


@contextmanager
def new_cgroup(name: str) -> Iterator[Path]:
    """Create a child of this process's cgroup, and remove it when the block exits.

    Raises:
        NotAllowed: cgroup v2 is not mounted, or the cgroup cannot be created.
    """
    own = own_cgroup(_read("mountinfo"), _read("cgroup"))
    if own is None:
        raise NotAllowed("cgroup v2 is not mounted", "mount -t cgroup2 …")
    group = own / name
    try:
        group.mkdir()
    except OSError as error:
        raise NotAllowed(
            f"cannot create cgroup {group}: {error.strerror}",
            "run as root, or under systemd-run --user --scope -p Delegate=yes",
        ) from error
    try:
        yield group
    finally:
        _remove(group)


def _remove(group: Path) -> None:
    """Kill all processes in a cgroup, then remove the cgroup and its descendants."""
    (group / "cgroup.kill").write_text("1")
    with (group / "cgroup.events").open() as events:
        poll = select.poll()
        poll.register(events, select.POLLPRI)
        while "populated 1" in events.read():
            if not poll.poll(_KILL_TIMEOUT_S * 1000):
                raise LabError(f"processes in {group} are still running after SIGKILL")
            events.seek(0)
    try:
        for directory, _, _ in os.walk(group, topdown=False):
            os.rmdir(directory)
    except PermissionError:  # The container has delegated a cgroup to one of its own users.
        run([*enter.ARGV, enter.RESET, group, json.dumps(mappers())], env=enter.ENV)
        group.rmdir()


def _read(name: str) -> str:
    return Path("/proc/self", name).read_text(encoding="utf-8")
