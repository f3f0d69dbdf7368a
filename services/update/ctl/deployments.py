"""The output formats of `rpm-ostree status` and `rpm-ostree db diff`.

A *deployment* is rpm-ostree's word for a release that is staged, running, or in the other slot.
"""

from __future__ import annotations

import datetime
import json
import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any

from services.lib.errors import StrakeError
from services.lib.release import debian_version
from services.lib.release.version import Version
from services.lib.text.times import rfc3339
from services.update import settings
from services.update.ctl.local import Releases
from services.update.extensions.host import ExtensionHost
from services.update.history import catalog, contents
from services.update.history.catalog import Catalog
from services.update.history.inventory import LocalRelease, Place
from services.update.history.store import HistoryStore
from services.update.machine import status
from services.update.machine.status import Operation

_ORDER = (Place.STAGED, Place.RUNNING, Place.SLOT)
"""The first deployment is the one that boots next."""
_KINDS = ("Added", "Removed", "Upgraded", "Downgraded")
"""The kinds of package changes. JSON has their index."""
_LABEL_WIDTH = 26


def read(releases: Releases) -> dict[str, Any]:
    """Return the JSON document of `status` for this machine. Raises StrakeError."""
    state = status.load()
    known = catalog.load(HistoryStore())
    with suppress(StrakeError):
        known = Catalog(settings.load().effective_channel(state), known.published)
    os_id = ExtensionHost().os_release().get("ID", "")
    return document(releases, os_id, known, state.pin, status.load_status().operation)


def document(
    releases: Releases, name: str, known: Catalog, pin: Version | None, operation: Operation
) -> dict[str, Any]:
    """Return the JSON document of `status`. `name` is the ID in os-release."""

    def deployment(release: LocalRelease) -> dict[str, object]:
        published = known.published.get(release.version)
        time = datetime.datetime.fromisoformat(published).timestamp() if published else 0
        return {
            "id": f"{name}-{_checksum(releases, release.version)}.0",
            "osname": name,
            "serial": 0,
            "origin": f"{name}:{name}/{os.uname().machine}/{known.channel}",
            "checksum": _checksum(releases, release.version),
            "version": str(release.version),
            "timestamp": int(time),
            "booted": release.place is Place.RUNNING,
            "staged": release.place is Place.STAGED,
            "pinned": release.version == pin,
            "unlocked": "none",
            "packages": [],
            "requested-packages": [],
        }

    is_idle = operation in (Operation.IDLE, Operation.UPDATED_NEED_REBOOT)
    kept = [
        release for release in releases.all if release.place is Place.KEPT and not release.problem
    ]
    return {
        "deployments": [deployment(release) for release in map(releases.at, _ORDER) if release],
        "transaction": None if is_idle else ["Upgrade", str(operation), "/"],
        "cached-update": None,
        "update-driver": None,
        "kept": [str(release.version) for release in kept],
    }


def as_text(status_document: Mapping[str, Any], *, booted: bool, verbose: bool) -> str:
    """Format the document of `status`."""
    blocks = [
        "\n".join(_deployment_lines(deployment)) for deployment in status_document["deployments"]
    ]
    if verbose and status_document["kept"]:
        blocks.append(f"Kept: {' '.join(status_document['kept'])}")
    state = f"State: {'busy' if status_document['transaction'] else 'idle'}"
    return "\n".join(
        [state, "BootedDeployment:" if booted else "Deployments:", "\n\n".join(blocks)]
    )


def package_diff(
    releases: Releases,
    sides: Sequence[tuple[str, Version]],
    changes: Sequence[contents.PackageChange],
    style: str,
) -> str:
    """Format the output of `db diff`. `sides` has a description and the version of both ends."""
    (old_name, old), (new_name, new) = sides
    if style == "json":
        diff_document = {
            "ostree-commit-from": _checksum(releases, old),
            "ostree-commit-to": _checksum(releases, new),
            "pkgdiff": [_change_as_json(change) for change in changes],
            "advisories": [],
        }
        return json.dumps(diff_document, indent=2)
    lines = [
        f"ostree diff commit from: {old_name} ({_checksum(releases, old)})",
        f"ostree diff commit to:   {new_name} ({_checksum(releases, new)})",
    ]
    lines += _diff_lines(changes) if style == "diff" else _block_lines(changes)
    return "\n".join(lines)


def _deployment_lines(deployment: Mapping[str, Any]) -> Iterator[str]:
    yield f"{'●' if deployment['booted'] else ' '} {deployment['origin']}"
    published = f" ({rfc3339(deployment['timestamp'])})" if deployment["timestamp"] else ""
    fields = {"Version": deployment["version"] + published, "Commit": deployment["checksum"]}
    fields |= {key.capitalize(): "yes" for key in ("staged", "pinned") if deployment[key]}
    yield from (f"{label:>{_LABEL_WIDTH}}: {value}" for label, value in fields.items())


def _checksum(releases: Releases, version: Version) -> str:
    """Return a release's root hash, or its version if it is not on this machine."""
    release = releases.of(version)
    return (release.root_hash if release else "") or str(version)


def _kind(change: contents.PackageChange) -> str:
    if not (change.before and change.after):
        return "Added" if change.after else "Removed"
    return "Downgraded" if debian_version.compare(change.before, change.after) > 0 else "Upgraded"


def _change_as_json(change: contents.PackageChange) -> list[object]:
    versions = {"PreviousPackage": change.before, "NewPackage": change.after}
    details = {
        key: [change.name, version, os.uname().machine]
        for key, version in versions.items()
        if version
    }
    return [change.name, _KINDS.index(_kind(change)), details]


def _block_lines(changes: Sequence[contents.PackageChange]) -> Iterator[str]:
    for kind in ("Upgraded", "Downgraded", "Removed", "Added"):
        if group := [change for change in changes if _kind(change) == kind]:
            yield f"{kind}:"
        for change in group:
            if change.before and change.after:
                yield f"  {change.name} {change.before} -> {change.after}"
            else:
                yield f"  {change.name}-{change.before or change.after}"


def _diff_lines(changes: Sequence[contents.PackageChange]) -> Iterator[str]:
    """Yield `!old` and `=new` for a changed package, `-old` if removed, and `+new` if added."""
    for change in changes:
        signs = "!=" if change.before and change.after else "-+"
        for sign, version in zip(signs, (change.before, change.after), strict=True):
            if version:
                yield f"{sign}{change.name}-{version}"
