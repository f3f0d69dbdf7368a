"""Plans a config against the machine's originals, and carries out the plan in memory.

The result is every path that the config sets, including the links of enabled units, before any of
them is touched.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Sequence
from dataclasses import replace

from services.config.apply.accounts import KeyStore
from services.config.apply.plan import plan
from services.config.apply.steps import Run, Step
from services.config.desired import DesiredState
from services.config.errors import ConfigError
from services.config.group_config.file_copies import FileCopies
from services.config.machine import Node
from services.config.predict.execute import execute
from services.config.predict.intent import Intent
from services.config.predict.simulation import LowerLayer, Simulation
from services.lib import files

KEYS = KeyStore("cluster")


class Draft(Simulation):
    """The machine as the config wants it. `held` lists the paths that the config sets."""

    def __init__(self, base: LowerLayer) -> None:
        super().__init__(base)
        self.held: set[str] = set()
        self.notes: tuple[str, ...] = ()

    def put(self, path: str, node: Node | None, data: bytes | None = None) -> None:
        self.held.add(self.resolve(path, follow=False))
        super().put(path, node, data)

    def save(self, copies: FileCopies) -> None:
        """Put the held paths into a new directory. Raises OSError."""
        copies.directory.mkdir()
        for path in self.held:
            node = self.node(path)
            if node is not None:
                self._save_copy(path, node, copies)
        files.sync_directory(copies.directory)

    def _save_copy(self, path: str, node: Node, copies: FileCopies) -> None:
        copy = copies.slot(path)
        if node.kind == "link":
            copy.symlink_to(self.readlink(path))
        elif node.kind == "directory":
            copy.mkdir()
        else:
            files.write_synced(copy, self.content(path))
        if os.geteuid() == 0:
            os.lchown(copy, node.uid, node.gid)
        if node.kind != "link":
            copy.chmod(node.mode)


class _BeforeUsers(Simulation):
    """A machine without the users that the config has created, whose files it must plan again."""

    def __init__(self, base: LowerLayer, created: Collection[str]) -> None:
        super().__init__(base)
        self._created = created

    def uid(self, name: str) -> int | None:
        return None if name in self._created else super().uid(name)


def build(
    desired: DesiredState, base: LowerLayer, created: Collection[str], rendered: Sequence[str]
) -> Draft:
    """Return the draft for a config whose accounts exist and whose downloads are complete.

    `created` are the users that the config has created, and `rendered` the files of its templates.

    Raises:
        ConfigError: the config cannot be applied to this machine.
    """
    desired = replace(desired, passwords=(), scripts=())
    changes = plan(desired, _BeforeUsers(base, created), KEYS)
    if changes.refusals:
        raise ConfigError(changes.refusals[0])
    draft = Draft(base)
    draft.notes = changes.notes
    for failure in execute(filter(_changes_files, changes.steps), draft):
        raise ConfigError(failure.notice.text)  # the first failure is enough
    for path in rendered:
        draft.make_directories(path.rpartition("/")[0])
        if (node := draft.node(path)) and node.kind == "directory":
            raise ConfigError(f"{path} is a directory")
    # A file that is right already is held too, so that the platform's config cannot change it.
    declared = (*Intent.of(desired).paths, *rendered)
    draft.held.update(draft.resolve(path, follow=False) for path in declared)
    return draft


def _changes_files(step: Step) -> bool:
    if not isinstance(step, Run):
        return True
    return step.argv[0] == "systemctl" and ("enable" in step.argv or "disable" in step.argv)
