"""Keep os/rootfs/maintainer-scripts.toml in step with the lock, as far as that needs no person.

The build does not run the maintainer scripts of these packages, so the file says for each package
what takes their place. Packages without scripts are added, and packages that are gone are removed.
A script that nobody has read yet stops the update.

The file lists a package under `no_script`, under `routine` or in `[replaced]`. The last two count
as reviewed.
"""

import re
import textwrap
import tomllib
from collections.abc import Callable, Collection, Sequence
from pathlib import Path

from release.workflows.bump.errors import BumpError
from tools.debian.lock import Lock, LockedPackage

FILE = Path("os/rootfs/maintainer-scripts.toml")

_SETS = frozenset({"docker", "image", "kubernetes", "metal"})
"""The sets of the lock whose packages need a review."""
_KERNEL = re.compile(r"linux-image-(\d.*|arm64)")
"""The kernel's packages, whose names vary. Their entry is `linux-image-amd64`."""


def updated(
    text: str,
    locks: Sequence[Lock],
    changed: Collection[str],
    has_scripts: Callable[[LockedPackage], bool],
) -> str:
    """Return the file's text for `locks`, in which the packages named in `changed` differ.

    Of a package that several architectures have, the one in the first lock is looked at.

    Raises:
        BumpError: the file is invalid, or a package has scripts and no entry that covers them.
    """
    try:
        groups = tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        raise BumpError(f"{FILE}: {error}", "correct the file") from error
    packages = _packages_to_review(locks)
    reviewed = {*groups.get("routine", ()), *groups.get("replaced", ())}
    still_without_scripts = set(groups.get("no_script", ())).difference(changed)
    unread = [
        name
        for name, package in packages.items()
        if name not in reviewed and name not in still_without_scripts and has_scripts(package)
    ]
    if unread:
        raise BumpError(
            f"nobody has reviewed the new maintainer scripts of {', '.join(unread)}",
            f"read them above, list each package under routine or [replaced] in {FILE}, and run "
            "this command again; it commits that file too",
        )
    lists = {
        "no_script": packages.keys() - reviewed,
        "routine": packages.keys() & set(groups.get("routine", ())),
    }
    for key, names in lists.items():
        if names != set(groups.get(key, ())):
            text = _with_list(text, key, names)
    for name in set(groups.get("replaced", ())) - packages.keys():
        # Remove its line, such as `"libc-bin" = "TEXT"`, from the table [replaced].
        text = re.sub(rf'(?m)^"?{re.escape(name)}"? *= *".*"\n?', "", text)
    return text


def _packages_to_review(locks: Sequence[Lock]) -> dict[str, LockedPackage]:
    return {
        package.name: package
        for lock in reversed(locks)
        for package in lock.packages
        if _SETS.intersection(package.sets) and not _KERNEL.fullmatch(package.name)
    }


def _with_list(text: str, key: str, names: Collection[str]) -> str:
    words = " ".join(f'"{name}",' for name in sorted(names))
    body = textwrap.indent(textwrap.fill(words, 98, break_on_hyphens=False), "  ")
    new, count = re.subn(rf"(?m)^{key} *= *\[[^\]]*\]", f"{key} = [\n{body}\n]", text)
    if count != 1:
        raise BumpError(f"{FILE} has no list {key}", "restore the file from version control")
    return new
