"""Decides what a new release means for each file in /etc, except accounts and the CA store.

This is a three-way merge. For each path, `old` is the *base*: the version of an earlier image from
which the local file was derived. `new` is the new image's version, and `local` is the machine's.
None stands for a file that does not exist.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field, replace

from services.etcmerge import accounts, lines
from services.etcmerge.snapshot import EtcFile, Kind, Snapshot, encode, same_content
from services.lib.certificates import ca_store

GENERATED = frozenset({*accounts.FILES, ca_store.SELECTION, "/etc/ld.so.cache", "/etc/machine-id"})
"""Files that have their own rules, or that a program generates."""

_TABLES = re.compile(
    r"/etc/(environment|ethertypes|hosts|networks|nsswitch\.conf|protocols|rpc|services|shells)"
)
"""Files whose lines are independent of each other."""
_BANNERS = frozenset({"/etc/issue", "/etc/issue.net", "/etc/motd"})
_NOT_LINE_BASED = (".json", ".conflist", ".xml", ".yaml", ".yml", ".pem", ".crt")
_MASK = EtcFile.symlink("/dev/null")


@dataclass(slots=True)
class MergePlan:
    """The result of `make`.

    Attributes:
        changes: the new entry of each path that changes. None removes the path.
        bases: the base of each file that stays behind the image, for the next merge. None means
            that the file was not derived from the image's.
        conflicts: the paths among `bases` that the administrator should look at.
    """

    changes: dict[str, EtcFile | None] = field(default_factory=dict)
    bases: dict[str, EtcFile | None] = field(default_factory=dict)
    conflicts: list[str] = field(default_factory=list)


def is_generated(path: str) -> bool:
    """Return whether `make` leaves this path to others."""
    return path in GENERATED or path.startswith(f"{ca_store.STORE}/")


def make(
    base: Snapshot,
    image: Snapshot,
    read: Callable[[str], EtcFile | None],
    older: Mapping[str, EtcFile | None],
    departed: Collection[str] = (),
    unwanted: Collection[str] = (),
) -> MergePlan:
    """Plan the merge of the local files, which `read` returns.

    Args:
        older: `MergePlan.bases` of the last merge.
        departed: the paths that an earlier image had and `base` lacks. If one of them is back in
            `image` but is missing locally, the administrator deleted it before a rollback.
        unwanted: new paths of `image` to leave out.
    """
    plan = MergePlan()
    for path in sorted({*base, *image, *older}):
        old = older.get(path, base.get(path))
        new = image.get(path)
        if old == new or is_generated(path):
            continue
        local = read(path)
        if path in unwanted:
            if local == new:  # It shows through the overlay, so it has to be deleted.
                plan.changes[path] = None
        elif local is None:
            # A new file of the image normally shows through the overlay. It is missing if its
            # directory was deleted, as `systemctl disable` deletes a .wants directory with its
            # last symlink, so write it. Any other missing file was deleted on purpose.
            if old is None and path not in departed:
                plan.changes[path] = new
        elif local != new:
            _merge_file(plan, path, old, new, local)
    return plan


def _merge_file(
    plan: MergePlan, path: str, old: EtcFile | None, new: EtcFile | None, local: EtcFile
) -> None:
    if new is None:
        if local == old:
            plan.changes[path] = None
        else:
            plan.bases[path] = old
        return
    merged = _merge_content(path, old, new, local)
    if merged is None:
        plan.bases[path] = old
        is_harmless = local == _MASK or path in _BANNERS or _only_comments_changed(old, new)
        if not is_harmless:
            plan.conflicts.append(path)
        return
    if old is not None and (local.mode, local.uid, local.gid) == (old.mode, old.uid, old.gid):
        merged = replace(merged, mode=new.mode, uid=new.uid, gid=new.gid)
    if merged != local:
        plan.changes[path] = merged


def _merge_content(path: str, old: EtcFile | None, new: EtcFile, local: EtcFile) -> EtcFile | None:
    """Return the file with the changes of both sides, or None if they cannot be merged."""
    if same_content(new, old) or same_content(new, local):
        return local
    if same_content(local, old):
        return replace(local, content=new.content) if local.kind is new.kind else new
    all_text = all(_is_text(entry) for entry in (old, new, local) if entry)
    if path.endswith(_NOT_LINE_BASED) or not all_text:
        return None
    if _TABLES.fullmatch(path):
        text = lines.merge_table(old.text if old else "", new.text, local.text)
    else:
        text = lines.merge(old.text, new.text, local.text) if old else None
    return None if text is None else replace(local, content=encode(text))


def _only_comments_changed(old: EtcFile | None, new: EtcFile) -> bool:
    old = old or EtcFile(b"")
    return _is_text(old) and _is_text(new) and lines.same_settings(old.text, new.text)


def _is_text(entry: EtcFile) -> bool:
    return entry.kind is Kind.FILE and b"\0" not in entry.content
