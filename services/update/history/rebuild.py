"""Rebuild the parts of a kept release from its chain of deltas, and verify them."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryFile
from typing import IO

from services.lib import files
from services.lib.release.version import Version
from services.update.errors import IntegrityError
from services.update.extensions.host import ExtensionHost
from services.update.extensions.store import ExtensionStore
from services.update.history import inventory, reverse_delta
from services.update.history.reverse_delta import EMPTY, View
from services.update.history.store import (
    EXTENSION,
    KERNEL,
    ROOT,
    HistoryStore,
    Record,
    UnusableReleaseError,
)
from services.update.machine.disk import BootDisk
from services.update.machine.space import require_space

_CHUNKS_PER_SYNC = 8
"""Dirty pages count as the agent's memory, so a copy is synced at this interval."""


class KeptRelease:
    """A kept release, and the deltas that lead to it from a slot.

    With `use_inactive`, the chain may end in the inactive slot. Without it, that slot can be
    written while the release is read.

    Raises:
        UnusableReleaseError: a record is damaged, or a release of the chain is gone.
    """

    def __init__(
        self,
        store: HistoryStore,
        machine: BootDisk,
        version: Version,
        host: ExtensionHost | None = None,
        *,
        use_inactive: bool,
    ) -> None:
        self._store = store
        self._host = host
        slot = machine.device(machine.running_slot)
        kernel = machine.image(machine.running.partition)
        # The slots in which the chain may end, by root hash: the device, its size and the UKI.
        ends = {machine.running.root_hash: (slot, machine.running.end, kernel)}
        if use_inactive and (other := inventory.inactive_release(machine)):
            ends[other.verity.root_hash] = (other.slot, other.verity.end, other.kernel)
        self.chain = store.chain(version, ends)
        self.record = self.chain[0]
        self._slot, self._slot_size, self._kernel = ends[self.chain[-1].base_root_hash]

    def has(self, part: str) -> bool:
        """Return whether a part, and everything that it is stored against, is on this machine."""
        try:
            self._links(part)
        except UnusableReleaseError:
            return False
        return True

    @contextmanager
    def opened(self, part: str) -> Iterator[View]:
        """Rebuild a part, compare it with its digest, and yield it.

        Raises:
            UnusableReleaseError: the part or something that it is stored against is damaged.
            NoSpaceError: /var has no room for the blocks that the slot lacks.
        """
        links, source = self._links(part)
        for record in links:
            self._check_delta(record, part)
        with ExitStack() as stack:
            view = EMPTY
            if source is not None:
                file = stack.enter_context(source.open("rb"))
                view = View.of(file, self._slot_size if part == ROOT else None)
            scratch = stack.enter_context(TemporaryFile(dir=self._store.top))
            try:
                for record in reversed(links):
                    view = self._apply(record, part, view, scratch)
                matches = view.sha256() == self.record.parts[part].sha256
            except (IntegrityError, IndexError):
                matches = False
            if not matches:
                raise UnusableReleaseError(
                    f"its {_describe(part)} does not match the digest in release.json; that file is"
                    f" damaged, or {source or 'a delta'} has changed since the release was kept"
                )
            yield view

    def _apply(self, record: Record, part: str, base: View, scratch: IO[bytes]) -> View:
        def reserve(size: int) -> None:
            require_space(self._store.top, size, f"rebuilding {self.record.version}")

        with self._store.delta(record.version, part).open("rb") as delta:
            return reverse_delta.decode(delta, base, scratch, reserve)

    def _links(self, part: str) -> tuple[list[Record], Path | None]:
        """Return the records whose deltas a part needs, and the file that the last one needs."""
        links = []
        for record in self.chain:
            if part not in record.parts:
                raise UnusableReleaseError(f"the {_describe(part)} of {record.version} is not kept")
            links.append(record)
            if not record.parts[part].has_base:
                return links, None
        base = links[-1].base
        source = {ROOT: self._slot, KERNEL: self._kernel}.get(part)
        if part.startswith(EXTENSION) and self._host is not None:
            source = ExtensionStore(self._host).file(base, part.removeprefix(EXTENSION))
        if source is None or not source.exists():
            raise UnusableReleaseError(f"the {_describe(part)} of {base} is not on this machine")
        return links, source

    def _check_delta(self, record: Record, part: str) -> None:
        path = self._store.delta(record.version, part)
        try:
            if files.sha256(path) != record.parts[part].delta_sha256:
                raise UnusableReleaseError(f"{path} is damaged: it does not match its digest")
        except OSError as error:
            raise UnusableReleaseError(f"{path} cannot be read: {error.strerror}") from error


def copy(view: View, file: IO[bytes]) -> None:
    """Write a view to a new file, with holes for runs of zeros. Raises OSError."""
    for number, chunk in enumerate(view.chunks(), 1):
        if chunk.count(0) == len(chunk):
            file.seek(len(chunk), os.SEEK_CUR)
        else:
            file.write(chunk)
        if number % _CHUNKS_PER_SYNC == 0:
            file.flush()
            os.fdatasync(file.fileno())
    file.truncate(view.size)
    file.flush()


def _describe(part: str) -> str:
    names = {ROOT: "root file system", KERNEL: "UKI"}
    return names.get(part) or f"extension {part.removeprefix(EXTENSION)}"
