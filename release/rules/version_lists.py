"""Lists of versions in messages."""

from collections.abc import Iterable

from services.lib.release.version import Version

_MAX_NAMED = 8


def named_versions(versions: Iterable[Version]) -> str:
    """List versions for a message. A long list is abridged in the middle."""
    names = [str(version) for version in sorted(versions)]
    if len(names) > _MAX_NAMED:
        names[3:-3] = [f"{len(names) - 6} more"]
    return ", ".join(names)
