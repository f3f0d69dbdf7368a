"""Lay files over /usr and /etc until the next reboot, and restart the units that use them.

The files of /usr become a system extension in /run, in which a whiteout stands for a deleted file.
The files of /etc come in the extension's /usr/lib/strake/etc.tar, which hides the image's archive
of that name. `strakectl etc merge` then merges them into /etc, as it does after an update. At the
next boot the extension is gone, and the image's own archive is merged again.
"""

from __future__ import annotations

import errno
import fcntl
import importlib.util
import json
import marshal
import os
import stat
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from services.lib import proc
from services.lib.errors import StrakeError
from services.lib.release import development
from services.lib.systemd import systemctl
from services.update.push import facts
from services.update.push.server import Read

Entry = Mapping[str, Any]
"""A path of the extension, with the fields of `tools.push.plan.Entry`.

`kind` is file, directory or whiteout, and `label` is the SELinux label. `digest` covers the content
and the attributes. `source` is set only for a .pyc file, and names the module to compile.
"""

_ROOT = Path("/")
_WORK = "run/strake/push"
_EXTENSION = f"run/extensions/{development.EXTENSION}"
_UNCHECKED_HASH = (1).to_bytes(4, "little")
_POLL_S = 0.5
_MAX_POLLS = 20
_IDLE_NS = 25_000_000
"""A unit that uses less CPU time than this between two polls has finished starting."""


def apply(
    read: Read,
    entries: Sequence[Entry],
    digests: Mapping[str, str],
    stop: Sequence[str],
    commands: Sequence[Sequence[str]],
) -> list[str]:
    """Stop units, replace the pushed files, and run commands. Return the output of /etc's merge.

    `entries` is the whole new extension, and if it is empty, the extension is removed. `digests`
    has a digest for each pushed path, to be recorded for the next push.

    Raises:
        StrakeError: a step failed. The next push repeats it.
    """
    (_ROOT / _WORK).mkdir(parents=True, exist_ok=True)
    with (_ROOT / _WORK / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        before = facts.pushed()
        changed = [path for path in {*before, *digests} if before.get(path) != digests.get(path)]
        draft = assemble(read, entries)
        # An empty digest marks a path as unfinished, in case a later step fails.
        _record({**before, **dict.fromkeys(changed, "")})
        if stop:
            systemctl.run("stop", "--", *stop, check=False)
        _load(draft if entries else None)
        merged = ""
        if any(path.startswith("etc/") for path in changed):
            merged = proc.run(["strakectl", "etc", "merge"]).text
        for command in commands:
            proc.run(command)
        _record(digests)
    return merged.splitlines()


def restart(_: Read, units: Sequence[str], links: Mapping[str, str]) -> dict[str, str | None]:
    """Restart `units`, and start the units that the push has enabled.

    `links` maps a link in /etc to the unit that it enables. The unit is started only if the link
    exists, because the merge of /etc keeps a link away if the owner has disabled the unit.

    The result has None for each unit that has started and stayed up. For any other unit, it has the
    end of the unit's log.
    """
    chosen = sorted({*units, *(unit for link, unit in links.items() if os.path.lexists(link))})
    if not chosen:
        return {}
    systemctl.run("reset-failed", "--", *chosen, check=False)  # This also resets the start limit.
    done = systemctl.run("restart", "--", *chosen, check=False)
    failed: set[str] = set()
    if done.returncode != 0:
        refusals = done.stderr.decode(errors="replace")
        # If systemctl's message names none of the units, all of them count as failed.
        failed = {unit for unit in chosen if unit in refusals} or {*chosen}
    failed |= _crashing([unit for unit in chosen if unit not in failed])
    return {unit: _log(unit) if unit in failed else None for unit in chosen}


def _crashing(units: Sequence[str]) -> set[str]:
    """Watch units that were just started until they are idle, and return those that fail.

    systemd counts a simple service as started before its program has even been executed.
    """
    failed: set[str] = set()
    used: dict[str, int] = {}
    watched = list(units)
    for _ in range(_MAX_POLLS):
        for unit, shown in systemctl.show(watched, ("Result", "NRestarts", "CPUUsageNSec")).items():
            usage = shown.get("CPUUsageNSec", "")
            before = used.get(unit)
            used[unit] = int(usage) if usage.isdigit() else 0
            if _has_crashed(shown):
                failed.add(unit)
            is_idle = before is not None and 0 <= used[unit] - before < _IDLE_NS
            if unit in failed or is_idle:
                watched.remove(unit)
        if not watched:
            break
        time.sleep(_POLL_S)
    return failed


def _has_crashed(shown: Mapping[str, str]) -> bool:
    was_restarted = shown.get("NRestarts", "0") != "0"
    return was_restarted or shown.get("Result", "success") != "success"


def _log(unit: str) -> str:
    argv = ["journalctl", "--boot", "--lines=8", "--output=cat", f"--unit={unit}"]
    return proc.run(argv, check=False).text


def assemble(read: Read, entries: Sequence[Entry], root: Path = _ROOT) -> Path:
    """Build the new extension in a draft directory, and return that directory.

    `entries` lists each directory before its contents. Files are hard links into a store, where
    they are named by digest, so a file that an earlier push has sent is not sent again.

    Raises:
        StrakeError: a module does not compile, or /run is full.
    """
    draft = root / _WORK / "draft"
    store = root / _WORK / "files"
    _remove(draft)
    store.mkdir(mode=0o700, parents=True, exist_ok=True)
    for unused in {*os.listdir(store)} - {entry["digest"] for entry in entries}:
        (store / unused).unlink()
    for entry in entries:
        path = draft / entry["path"]
        stored = store / entry["digest"]
        if entry["kind"] == "directory":
            path.mkdir()
            _set_attributes(path, entry)
        elif entry["kind"] == "whiteout":
            os.mknod(path, stat.S_IFCHR, 0)
            _set_attributes(path, entry)
        else:
            if not stored.exists():
                _store(read, entry, store / "part")
                (store / "part").rename(stored)
            os.link(stored, path, follow_symlinks=False)
    return draft


def _store(read: Read, entry: Entry, file: Path) -> None:
    try:
        with file.open("wb") as stream:
            if source := entry["source"]:
                stream.write(_bytecode(b"".join(read(source)), f"/{source}"))
            else:
                stream.writelines(read(entry["path"]))
    except OSError as error:
        if error.errno != errno.ENOSPC:
            raise
        file.unlink()
        raise StrakeError(f"/run has no space for /{entry['path']}", "push with --image") from error
    _set_attributes(file, entry)


def _bytecode(source: bytes, path: str) -> bytes:
    """Compile a module into the content of its .pyc file.

    Python never compares the image's .pyc files with their sources (PEP 552's unchecked hashes), so
    a pushed module would have no effect without a new .pyc file.
    """
    try:
        code = compile(source, path, "exec", dont_inherit=True)
    except (SyntaxError, ValueError) as error:
        raise StrakeError(f"{path} does not compile: {error}") from error
    header = importlib.util.MAGIC_NUMBER + _UNCHECKED_HASH + importlib.util.source_hash(source)
    return header + marshal.dumps(code)


def _set_attributes(path: Path, entry: Entry) -> None:
    os.chown(path, entry["uid"], entry["gid"])
    path.chmod(entry["mode"])
    if entry["label"]:
        os.setxattr(path, "security.selinux", entry["label"].encode())


def _load(draft: Path | None) -> None:
    """Replace the extension with `draft`, or remove it if `draft` is None.

    The old directory is only renamed at first, because the overlay uses it until the refresh.
    """
    extension = _ROOT / _EXTENSION
    old = _ROOT / _WORK / "old"
    _remove(old)
    extension.parent.mkdir(exist_ok=True)
    if extension.exists():
        extension.rename(old)
    if draft is not None:
        draft.rename(extension)
    proc.run(["systemd-sysext", "refresh", "--no-reload"])
    _remove(old)
    if (_ROOT / development.RELEASE_FILE).exists() != (draft is not None):
        raise StrakeError("systemd-sysext has not merged the files", "see: systemd-sysext status")


def _record(digests: Mapping[str, str]) -> None:
    (_ROOT / facts.PUSHED).write_text(json.dumps(digests))


def _remove(top: Path) -> None:
    """Like `shutil.rmtree`, whose import takes a third of a second under emulation."""
    for folder, _, names in os.walk(top, topdown=False):
        for name in names:
            os.unlink(f"{folder}/{name}")
        os.rmdir(folder)
