"""Load a repository whose metadata is damaged, with the help of its copies."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from tuf.api.metadata import Root

from release.repository.errors import DamagedMetadataError, RepositoryError
from release.repository.shell_directory import ShellDirectory
from release.repository.state import State, load_state
from release.repository.store import Store


class SalvagedStore(Store):
    """A view of a directory in which files from `copies` replace damaged metadata.

    A replacement is verified like the original. The directory itself does not change.

    Attributes:
        replacements: the content that `load` has taken from the copies, by file name.
    """

    def __init__(self, directory: Path, copies: Sequence[ShellDirectory]) -> None:
        super().__init__(directory)
        self._copies = copies
        self.replacements: dict[str, bytes] = {}

    def read(self, name: str) -> bytes | None:
        """Return a metadata file or its replacement, or None if it is missing."""
        return self.replacements.get(name) or super().read(name)

    def load(self, roots: Sequence[Root]) -> State | None:
        """Return the verified metadata, if any. Raises DamagedError if no copy can complete it."""
        # Each failure names one file. Try the next copy's content for it, and load again.
        untried: dict[str, Iterator[bytes]] = {}
        while True:
            try:
                return load_state(self, roots)
            except DamagedMetadataError as error:
                candidates = untried.setdefault(error.name, self._candidates(error.name))
                if (data := next(candidates, None)) is None:
                    raise
                self.replacements[error.name] = data

    def _candidates(self, name: str) -> Iterator[bytes]:
        for copy in self._copies:
            with suppress(RepositoryError):
                yield copy.read(f"metadata/{name}")
