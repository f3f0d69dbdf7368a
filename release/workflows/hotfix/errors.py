"""The exception of this package."""

from release.errors import ReleaseError


class HotfixError(ReleaseError):
    """A hotfix cannot be started, or a release cannot be tagged."""
