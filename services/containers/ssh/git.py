"""Run Git for a client that has logged in to a repository's account."""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
import sys

from services.containers.api.errors import Forbidden, NotFound
from services.containers.repositories import limits, repository
from services.containers.ssh import connection
from services.lib import proc


def service_for(name: str, command: str, *, write: bool) -> str:
    """Return the Git command that a client asks for, if it may run it.

    The account alone selects the repository. The path is checked only to catch mistakes.
    """
    match = re.fullmatch(r"git[- ](upload-pack|upload-archive|receive-pack) (.*)", command)
    if not match:
        raise Forbidden(
            "this account serves only Git", command=f"git clone git-{name}@HOST:~ {name}"
        )
    service = match[1]
    path = match[2].strip("'")
    if path.removeprefix("/").removeprefix("~").strip("/") not in ("", ".", name, f"{name}.git"):
        raise NotFound(f"this account has only the repository {name}", f"use git-{name}@HOST:~")
    if service == "receive-pack" and not write:
        hint = f"ask the host's administrator for `gear add-keys --write repo://{name}`"
        raise Forbidden(f"this key may only read {name}", hint)
    return service


def serve(name: str, command: str, *, write: bool) -> int:
    """Run Git on this process's input and output, and return its exit status."""
    service = service_for(name, command, write=write)
    record = repository.get(name)
    path = record.path
    # The hook is named here too, so that no setting of the host can turn it off.
    argv = [
        *limits.git_command(record),
        "-c",
        f"core.hooksPath={path / 'hooks'}",
        service,
        str(path),
    ]
    if service != "receive-pack":
        return _run(argv)
    # The lock is taken before Git tells the client its branches. Otherwise, the second of two
    # pushes would be deployed, and then be refused because the branch has moved.
    with repository.locked(path, lambda line: print(line, file=sys.stderr)) as lock:
        # An interrupted push leaves the directory in which Git has collected its objects.
        for quarantine in path.glob("objects/tmp_objdir-incoming-*"):
            shutil.rmtree(quarantine, ignore_errors=True)
        return _run(argv, lock)


def _run(argv: list[str], *inherited: int) -> int:
    """Run Git. It would not notice that the client has left, so it and its hook are then ended.

    Git gets the `inherited` file descriptors, so that a lock stays held until Git itself has ended.
    """
    env = dict(proc.FIXED_ENV)
    process = subprocess.Popen(argv, env=env, cwd="/", pass_fds=inherited, process_group=0)
    try:
        return connection.wait(process)
    finally:
        if process.returncode is None:
            os.killpg(process.pid, signal.SIGTERM)
