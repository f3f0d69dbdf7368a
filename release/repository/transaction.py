"""What a transaction does, whether the repository is in a directory or in a bucket."""

from abc import ABC, abstractmethod
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from release.repository.bucket.contents import Progress

TIMESTAMP = "timestamp.json"


@dataclass(frozen=True, slots=True)
class Copy:
    """A file to copy into `targets/`, with its expected size and SHA-256.

    If `allow_hardlink` is set, the file is hard-linked instead when it is on the same file system.
    """

    source: Path
    location: str
    sha256: str
    size: int
    allow_hardlink: bool = False


class Transaction(ABC):
    """The uncommitted writes to a repository. Use `Store.transaction` to create one.

    Attributes:
        written: the files that clients can reach once the transaction is published.
    """

    def __init__(self) -> None:
        self.written: set[Path] = set()

    @property
    @abstractmethod
    def published(self) -> bool:
        """Whether the transaction is committed and visible to clients."""

    @abstractmethod
    def copy(self, copies: list[Copy], progress: Progress = lambda _: None) -> None:
        """Copy files into `targets/` in parallel, verifying their sizes and digests.

        Raises:
            DamagedError: a source file does not have the expected size or digest.
        """

    @abstractmethod
    def link(self, old: str, new: str) -> None:
        """Give a file in `targets/` a second location there."""

    @abstractmethod
    def put(self, location: str, data: bytes) -> None:
        """Write a small file into `targets/`."""

    @abstractmethod
    def write_metadata(self, name: str, data: bytes) -> bool:
        """Write a new version of a role's metadata. Nothing references it yet.

        Return False, and write nothing, if another publisher has taken that version.
        """

    @abstractmethod
    def publish(self, timestamp: bytes, roots: Mapping[str, bytes]) -> None:
        """Commit the transaction by replacing the timestamp atomically.

        `roots` maps the file names of new roots to their content. Clients probe for a new root by
        file name, so the roots are written immediately before the timestamp. A client that arrives
        in between is affected only if the timestamp key was rotated. It then rejects the old
        timestamp, and succeeds on its next attempt.
        """

    @abstractmethod
    def undo(self) -> None:
        """Give up the transaction, unless it was already committed."""
