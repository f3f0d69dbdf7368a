"""Exceptions of repository operations. Unless one says otherwise, nothing was published."""

from release.errors import AlreadyPublishedError as AlreadyPublishedError
from release.errors import RefusedError as RefusedError
from release.errors import RepositoryError as RepositoryError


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


class DamagedMetadataError(DamagedError):
    """The file `metadata/<name>` is not the one that the timestamp leads to."""

    def __init__(self, name: str, message: str) -> None:
        command = "./strake repository restore --served COPY --backup BACKUP"
        super().__init__(message, "restore it from a mirror or a backup", command=command)
        self.name = name
