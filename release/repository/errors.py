"""Exceptions of repository operations. Unless one says otherwise, nothing was published."""

from __future__ import annotations

from release.errors import ReleaseError


class RepositoryError(ReleaseError):
    """The repository or the requested operation is invalid."""


class BusyError(RepositoryError):
    """Another process is publishing to the repository."""


class ConflictError(BusyError):
    """Another publisher changed the bucket during a transaction."""


class UncertainError(RepositoryError):
    """The bucket did not tell whether it has taken the commit. It is whole either way."""


class DiskFullError(RepositoryError):
    """The disk is full."""


class DamagedError(RepositoryError):
    """Metadata or files in the repository do not match their signatures or digests."""


class AlreadyPublishedError(RepositoryError):
    """The version was already published or withdrawn."""


class RefusedError(RepositoryError):
    """The operation is possible, but was refused because it is unsafe."""
