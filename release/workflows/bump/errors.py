"""The exception of `release.workflows.bump`."""

from release.errors import ReleaseError


class BumpError(ReleaseError):
    """The update was refused, or it failed a check. The work tree is unchanged."""
