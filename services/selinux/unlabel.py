"""Removes the SELinux labels from stored containers, so that they start on a release without it.

podman and Docker Engine store a container's labels when they create it, and pass them to every
mount, which a kernel without SELinux refuses. tmpfiles.d/selinux-rollback.conf copies this file to
STATE, and the older release runs it before any container engine. It must therefore import only the
standard library.

The last base without SELinux is 2026-12-26.
"""

from __future__ import annotations

import json
import os
import pwd
import sqlite3
import sys
import tomllib
from collections.abc import Callable, Iterator
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Any

_LABEL_KEYS = ("mountlabel", "processlabel", "selinuxlabel")
_PODMAN_FILES = ("*-containers/*containers.json", "*-layers/*layers.json")


def without_labels(document: bytes) -> bytes | None:
    """Return a JSON document with its labels blanked, or None if it has none."""
    found = False

    def blank(members: dict[str, Any]) -> dict[str, Any]:
        nonlocal found
        for key, value in members.items():
            if key.lower() in _LABEL_KEYS and isinstance(value, str) and value.count(":") >= 3:
                members[key] = ""
                found = True
        return members

    parsed = json.loads(document, object_hook=blank)
    return json.dumps(parsed, separators=(",", ":")).encode() if found else None


def unlabel_file(path: Path) -> None:
    """Rewrite a JSON file atomically."""
    content = without_labels(path.read_bytes())
    if content is None:
        return
    temporary = path.with_name(f".{path.name}.unlabelled")
    with temporary.open("wb") as file:
        os.fchmod(file.fileno(), path.stat().st_mode & 0o777)
        file.write(content)
        file.flush()
        os.fsync(file.fileno())
    temporary.replace(path)


def unlabel_database(path: Path) -> None:
    """Rewrite the containers in podman's SQLite database, in one transaction."""
    with closing(sqlite3.connect(path)) as database, database:
        rows = database.execute("SELECT ID, CAST(JSON AS BLOB) FROM ContainerConfig").fetchall()
        for identifier, document in rows:
            if content := without_labels(document):
                update = "UPDATE ContainerConfig SET JSON = ? WHERE ID = ?"
                database.execute(update, (content, identifier))


def unlabel_podman(default: Path, settings: Path) -> bool:
    """Unlabel the store that storage.conf names, or `default`. Return whether all went well."""
    store = Path(_setting(settings, tomllib.loads, "storage", "graphroot") or default)
    steps = [partial(unlabel_file, path) for name in _PODMAN_FILES for path in store.glob(name)]
    steps += [partial(unlabel_database, path) for path in store.glob("db.sql")]
    return _attempt_all(steps)


def unlabel_docker(default: Path, settings: Path) -> bool:
    """Unlabel the store that daemon.json names, or `default`. Return whether all went well."""
    store = Path(_setting(settings, json.loads, "data-root") or default)
    return _attempt_all(
        [partial(unlabel_file, path) for path in store.glob("containers/*/config.v2.json")]
    )


def _setting(path: Path, parse: Callable[[str], Any], *keys: str) -> str:
    try:
        value = parse(path.read_text("utf-8-sig"))
        for key in keys:
            value = value[key]
    except (OSError, ValueError, KeyError, TypeError):
        return ""
    return os.path.expandvars(str(value))


def _attempt_all(steps: list[partial[None]]) -> bool:
    """Run all steps, so that one damaged file does not keep the other containers from starting."""
    succeeded = True
    for step in steps:
        try:
            step()
        except (OSError, ValueError, sqlite3.Error) as error:
            print(f"cannot remove the labels from {step.args[0]}: {error}", file=sys.stderr)
            succeeded = False
    return succeeded


def _unlabel_rootless(user: pwd.struct_passwd) -> bool:
    """Work as the user, who controls these files and must still own them afterwards."""
    if child := os.fork():
        return os.waitpid(child, 0)[1] == 0
    succeeded = False
    try:
        os.setgroups([])
        os.setgid(user.pw_gid)
        os.setuid(user.pw_uid)
        os.environ.update(HOME=user.pw_dir, USER=user.pw_name, UID=str(user.pw_uid))
        home = Path(user.pw_dir)
        succeeded = unlabel_podman(
            home / ".local/share/containers/storage", home / ".config/containers/storage.conf"
        )
    finally:
        os._exit(0 if succeeded else 1)


def _rootless_users() -> Iterator[pwd.struct_passwd]:
    for user in pwd.getpwall():
        folders = (f"{user.pw_dir}/{name}/containers" for name in (".local/share", ".config"))
        if user.pw_uid and any(map(os.path.isdir, folders)):
            yield user


def main() -> int:
    """Unlabel the containers of root and of all users, and return the exit status."""
    results = [
        unlabel_podman(Path("/var/lib/containers/storage"), Path("/etc/containers/storage.conf")),
        unlabel_docker(Path("/var/lib/docker"), Path("/etc/docker/daemon.json")),
        *map(_unlabel_rootless, _rootless_users()),
    ]
    os.sync()
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
