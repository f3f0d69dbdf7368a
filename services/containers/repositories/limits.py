"""The limit on what pushes can store in a repository, and unpack from it."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Sequence
from pathlib import Path

from services.containers.api.errors import Forbidden
from services.containers.build import sandbox
from services.containers.repositories.repository import Repository
from services.lib import proc
from services.lib.text.sizes import exact_size

_BLOCK_BYTES = 4096
"""What a file or a directory takes at the least."""


def git_command(record: Repository) -> list[str]:
    """Return the command for a Git that receives a push. It stops reading at the limit.

    With `unpackLimit=1`, Git stores the pack as it arrives, and not as a file for each object.
    """
    settings = (f"receive.maxInputSize={record.max_bytes}", "receive.unpackLimit=1")
    return [*sandbox.in_slice(), "git", *(word for setting in settings for word in ("-c", setting))]


def check_repository(record: Repository) -> None:
    """Refuse a push that leaves the repository too large.

    The pushed objects are counted too: Git keeps them in a quarantine directory in the repository.
    """
    size = sum(
        max(os.lstat(Path(parent, name)).st_size, _BLOCK_BYTES)
        for parent, _, names in os.walk(record.path)
        for name in names
    )
    if size > record.max_bytes:
        raise _too_large(record, "with this push, the repository is")
    sandbox.require_free_space()


def check_commit(record: Repository, objects: Sequence[Path], commit: str) -> None:
    """Refuse a commit whose files are too large. They can be far larger than Git's objects."""
    env = {**proc.FIXED_ENV, "GIT_ALTERNATE_OBJECT_DIRECTORIES": ":".join(map(str, objects))}
    argv = ["git", f"--git-dir={record.path}", "ls-tree", "-r", "-t", "--long", commit]
    total_bytes = 0
    with subprocess.Popen(argv, env=env, stdout=subprocess.PIPE) as git:
        for line in git.stdout or ():
            # A line is `MODE TYPE OBJECT SIZE PATH`. A directory has the size "-".
            file_size = line.split(maxsplit=4)[3]
            total_bytes += max(int(file_size) if file_size.isdigit() else 0, _BLOCK_BYTES)
            if total_bytes > record.max_bytes:
                git.kill()
                raise _too_large(record, "the files of this commit are")


def _too_large(record: Repository, subject: str) -> Forbidden:
    return Forbidden(
        f"{subject} larger than the limit of {exact_size(record.max_bytes)}",
        "leave large files out, or ask the host's administrator to raise the limit",
        command=f"gear create-repo {record.name} --max-size SIZE",
    )
