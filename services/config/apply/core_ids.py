"""Gives `core` the IDs that it has on Flatcar, where 1000 is free for the first user of a config.

This happens only before `core` can own anything but its new home. Updates and rollbacks keep the
IDs, because the merge of /etc never renumbers an account.
"""

from __future__ import annotations

from collections.abc import Iterator

from services.config.apply.steps import Run
from services.config.desired import DEFAULT_USER, DesiredState, Directory, File, Link
from services.config.machine import MachineView

IMAGE_ID = 1000
FLATCAR_ID = 500
_HOME = f"/var/home/{DEFAULT_USER}"
_NEW_HOME = frozenset({".bashrc", ".profile"})
"""The files of a home directory that has never been used."""
_EARLIER_CONFIG = "/var/lib/strake/config/intent.json"
"""It exists once a first-boot config has been applied."""


def claims(desired: DesiredState, number: int) -> bool:
    """Return whether a config gives an ID to a user or a group other than `core`."""
    users = [user.name for user in desired.users if user.uid == number]
    groups = [group.name for group in desired.groups if group.gid == number]
    return any(name != DEFAULT_USER for name in (*users, *groups))


def relies_on_flatcar(desired: DesiredState) -> bool:
    """Return whether a config for Flatcar would give a file or an ID to the wrong account."""
    nodes: list[File | Directory | Link] = [*desired.files, *desired.directories, *desired.links]
    owners = {owner for node in nodes for owner in (node.user, node.group)}
    return claims(desired, IMAGE_ID) or bool(owners & {str(FLATCAR_ID), str(IMAGE_ID)})


def steps(desired: DesiredState, machine: MachineView) -> Iterator[Run]:
    """Yield the steps that renumber `core`, unless the config sets its IDs or uses 500 itself.

    The UID changes last. So after a power cut between two steps, all of them are planned again.
    """
    if not desired.renumber_core or claims(desired, FLATCAR_ID):
        return
    if any(user.name == DEFAULT_USER and user.uid for user in desired.users):
        return
    if any(group.name == DEFAULT_USER and group.gid for group in desired.groups):
        return
    is_used = machine.node(_EARLIER_CONFIG) or not _NEW_HOME.issuperset(machine.listdir(_HOME))
    if is_used or machine.uid(DEFAULT_USER) != IMAGE_ID:
        return
    for command in (
        ("chown", "--recursive", "{0}:{0}", _HOME),
        ("groupmod", "--gid", "{0}", DEFAULT_USER),
        ("usermod", "--uid", "{0}", DEFAULT_USER),
    ):
        undo = tuple(word.format(IMAGE_ID) for word in command)
        yield Run(tuple(word.format(FLATCAR_ID) for word in command), undo=undo)
