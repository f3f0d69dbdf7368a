"""Format the agent's preview as the output of `strakectl update --dry-run`."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

KERNEL = "linux"
_MAX_LISTED = 4
"""Maximum number of vulnerabilities listed per package. `--json` lists all of them."""
_HOW = {
    "modified": "you changed it; the first boot merges both changes, or else keeps your file",
    "deleted": "you deleted it, and it stays deleted",
    "overridden": "{by} overrides it",
}


def as_text(preview: Mapping[str, Any]) -> str:
    """Format the new version, the download size and the package changes as text."""
    if preview.get("held"):  # A release is held back, and this is what to do about it.
        return f"{preview['why']}\nhint: {preview['held']}"
    if not preview["version"]:
        return str(preview["why"])
    return "\n".join(_lines(preview))


def _lines(preview: Mapping[str, Any]) -> Iterator[str]:
    yield f"version:    {preview['version']}"
    yield f"reason:     {preview['why']}"
    yield f"download:   {_size(preview['bytes'], preview['exact'])}"
    yield f"reboot:     {'required' if preview['restart'] else 'not required'}"
    if preview["packages"] is None:
        yield f"changes:    unknown: {preview['unknown']}"
    else:
        yield from package_lines(preview["packages"])
    if preview.get("hidden_unknown"):
        yield f"hidden:     unknown: {preview['hidden_unknown']}"
    yield from hidden_warning(preview["version"], preview.get("hidden") or ())


def hidden_warning(version: object, hidden: Sequence[Mapping[str, str]]) -> Iterator[str]:
    """Yield the lines that name the files of a release which the owner's files hide."""
    if hidden:
        yield f"warning: your changes in /etc hide these files, which change in {version}:"
    for file in hidden:
        yield f"  {file['path']}: {_HOW[file['how']].format(by=file['by'])}"


def package_lines(changes: Sequence[Mapping[str, Any]]) -> Iterator[str]:
    """Yield the lines that describe the changes of the kernel and the packages."""
    packages = {package["name"]: package for package in changes}
    kernel = packages.pop(KERNEL, None)
    yield f"kernel:     {_change(kernel) if kernel else 'unchanged'}"
    fixed = sum(bool(package["fixes"]) for package in packages.values())
    yield f"packages:   {len(packages)} changed, {fixed} with security fixes"
    for name, package in packages.items():
        yield f"  {name} {_change(package)}"


def _size(size: int, exact: bool) -> str:
    if not exact:
        return f"at most {size:,} bytes (blocks already on this machine are reused)"
    return f"{size:,} bytes" if size else "nothing"


def _change(package: Mapping[str, Any]) -> str:
    text = f"{package['before'] or '(new)'} -> {package['after'] or '(removed)'}"
    for key, words in (("fixes", "fixes"), ("loses", "reintroduces")):
        if package[key]:
            text += f", {words} {_abbreviate(package[key])}"
    return text


def _abbreviate(names: Sequence[str]) -> str:
    """List the newest vulnerabilities and count the rest. `names` is in ascending order."""
    more = len(names) - _MAX_LISTED
    shown = ", ".join(names[-_MAX_LISTED:])
    return f"{shown} and {more} more" if more > 0 else shown
