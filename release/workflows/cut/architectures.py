"""What a cut and a promotion have to know about architectures."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from pathlib import Path

from release.canonical import Json
from release.repository import RefusedError, State
from services.lib.release import architectures
from services.lib.release.variants import Variant
from services.lib.release.version import Version
from tools.brand import Brand
from tools.debian import lock

_LOCK = Path("os/packages/packages.lock")


def manifest_fields(brand: Brand) -> dict[str, Json]:
    """Return the field that lists a release's architectures, if it has more than x86-64."""
    names: list[Json] = [architectures.DEFAULT.name, *brand.architectures]
    return {"architectures": names} if brand.architectures else {}


def image_packages(root: Path, variant: Variant) -> Sequence[lock.LockedPackage]:
    """Return the locked packages that every image of a variant's architecture has."""
    return lock.load(lock.for_architecture(root / _LOCK, variant.architecture.debian)).subset(
        "image"
    )


def require_kept(
    state: State | None,
    channel: str,
    version: Version,
    has: Collection[str],
    dropped: Collection[str],
) -> None:
    """Check that a release leaves no machines of a channel behind, unless that is intended.

    Args:
        has: the architectures of the release.
        dropped: the architectures that the publisher means to end.

    Raises:
        RefusedError: the channel's preceding release has an architecture that this one lacks, or
            `dropped` names one that it has.
    """
    if kept := sorted(set(dropped) & set(has)):
        raise RefusedError(
            f"{version} has {kept[0]}, and a channel gets all architectures of a release",
            f"leave out --drop-architecture, or remove {kept[0]} from brand.toml and cut again",
        )
    found = state.channel(channel) if state else None
    previous = next((e for e in found.offers if e.version < version), None) if found else None
    if previous and (lost := sorted(set(previous.architecture_names) - {*has, *dropped})):
        raise RefusedError(
            f"{version} lacks {lost[0]}, which {previous.version} in {channel} has, so the"
            f" {lost[0]} machines on {channel} would get no more updates",
            f'cut a release with architectures = ["{lost[0]}"] in [add] of brand.toml, or pass'
            f" --drop-architecture {lost[0]} if you mean to end it",
        )
