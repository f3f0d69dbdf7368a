"""The steps of a merge, in the order that makes it safe to interrupt."""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from dataclasses import dataclass, field, replace

from services.etcmerge import accounts, certificates, legacy, plan, record, units
from services.etcmerge.machine import RUNTIME, LocalFiles
from services.etcmerge.record import Record
from services.etcmerge.snapshot import EtcFile, Kind, Snapshot, encode
from services.lib import files
from services.lib.errors import StrakeError

FAILURE_NOTES = f"{RUNTIME}/notes"
"""/usr/lib/strake/merge-etc creates this file, and a merge that succeeds removes it."""


@dataclass(slots=True)
class MergeOutcome:
    """What a merge did, and what the administrator should know, as lines of text."""

    messages: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)


def merge(machine: LocalFiles, *, at_boot: bool = False) -> MergeOutcome:
    """Merge the running release's /etc into the local one. The caller holds `machine.locked()`.

    Raises:
        StrakeError: a step failed. The other steps have run, and the next merge tries again.
    """
    machine.drop_files_in_memory()
    merger = _Merger(machine, at_boot=at_boot)
    failures = []
    steps: tuple[Callable[[], None], ...] = (merger.accounts, merger.certificates, merger.files)
    for step in steps:
        try:
            step()
        except (OSError, StrakeError) as error:
            failures.append(str(error))
    record.save(machine, merger.record)
    if failures:
        raise StrakeError(f"cannot merge /etc: {'; '.join(failures)}")
    archive = machine.path(record.IMAGE).read_bytes()
    if merger.base != merger.image:
        machine.put(record.BASE, EtcFile(archive, mode=0o600))
    machine.stamp("release", f"{hashlib.sha256(archive).hexdigest()}\n".encode())
    machine.check_stored()
    machine.path(FAILURE_NOTES).unlink(missing_ok=True)
    return MergeOutcome(merger.messages, list(merger.record.notes()))


class _Merger:
    def __init__(self, machine: LocalFiles, *, at_boot: bool) -> None:
        self.machine = machine
        self.at_boot = at_boot
        self.image = record.load_image(machine)
        self.base = record.load_base(machine)
        """None if no base is stored. The image stands in for it then, or `legacy` for accounts."""
        self.record: Record = record.load(machine)
        self.messages: list[str] = []

    def accounts(self) -> None:
        paths = {path: self.machine.resolve(path) for path in accounts.FILES}
        entries = {path: entry for path in paths if (entry := self.machine.read(paths[path]))}
        local = _account_texts(entries)
        base = _account_texts(self.base) if self.base else legacy.account_files(local)
        result = accounts.merge(base, _account_texts(self.image), local, self.record.history)
        for path, text in result.texts.items():
            old = entries.get(path) or self.image[path]
            self._change(paths[path], replace(old, content=encode(text)))
        self.record.history = result.history
        for path, notes in result.notes.items():
            earlier = self.record.account_notes.get(path, [])
            self.record.account_notes[path] = list(dict.fromkeys([*earlier, *notes]))

    def certificates(self) -> None:
        base = self.base or self.image
        report = certificates.update(self.machine, base, self.image, at_boot=self.at_boot)
        self.messages += [*report.warnings, *report.errors]
        if report.added or report.removed:
            self.messages.append(
                f"CA certificates: {len(report.added)} added, {len(report.removed)} removed"
            )

    def files(self) -> None:
        base = self.base or self.image
        stored = self.record
        added = self.image.keys() - {*base, *stored.departed}
        unwanted = units.unwanted_links(self.machine, base, added)
        result = plan.make(
            base, self.image, self.machine.read, stored.bases, stored.departed, unwanted
        )
        for path, entry in result.changes.items():
            try:
                self._change(path, entry)
            except (FileExistsError, NotADirectoryError):
                self.messages.append(f"{path} is left out, because its directory was replaced")
        stored.bases = result.bases
        stored.conflicts = result.conflicts
        # Remember the paths that images no longer have, unless this merge itself removed the file.
        # `plan.make` needs them to tell a file that the administrator deleted from a new one.
        departed = {*stored.departed, *base} - {*self.image, *result.changes}
        stored.departed = {path for path in departed if not plan.is_generated(path)}

    def _change(self, path: str, entry: EtcFile | None) -> None:
        record.back_up(self.machine, path)
        self.machine.put(path, entry)
        if entry is None or entry.kind is Kind.SYMLINK:
            self.machine.attempt(lambda: files.sync_directory(self.machine.path(path).parent))
        self.messages.append(f"{'updated' if entry else 'removed'} {path}")


def _account_texts(entries: Snapshot) -> dict[str, str]:
    return {path: entries[path].text for path in accounts.FILES if path in entries}
