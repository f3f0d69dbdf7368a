"""Signed files that are published beside a channel's releases, and can change without a release.

`services.lib.trust.layout` describes their roles.
"""

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass, field

from tuf.api.metadata import TargetFile, Targets

from release.repository.bucket.contents import is_intact
from release.repository.documents import location
from release.repository.edit import Edit
from release.repository.errors import RepositoryError
from release.repository.state import State
from release.repository.store import Store
from release.repository.transaction import Transaction
from services.lib.release.version import Version
from services.lib.trust.file_names import is_file_name
from services.lib.trust.layout import (
    CUSTOM_KEY,
    SOURCES,
    SUPPLEMENTS,
    VULNERABILITIES,
    custom_fields,
    supplement_role,
    target_path,
)

DECISIONS = "decisions"
"""The field of a list of vulnerabilities with the revision of the decisions behind it.

The *decisions* are the vendor's judgements about vulnerabilities, which each channel publishes.
"""


@dataclass(frozen=True, slots=True)
class File:
    """A file to publish. `version` is the release that it is about, if it is about one.

    `fields` are signed with it, so that readers know them without a download.
    """

    name: str
    data: bytes
    version: Version | None = None
    fields: Mapping[str, str | int] = field(default_factory=dict)


def listed(state: State, channel: str, kind: str) -> dict[str, TargetFile]:
    """Return the files of one of a channel's supplements, by name."""
    if kind not in state.supplements(channel):
        return {}
    files = state.roles[supplement_role(channel, kind)].signed.targets
    return {path.rpartition("/")[2]: file for path, file in files.items()}


def read(store: Store, file: TargetFile) -> bytes | None:
    """Return the content of a listed file, or None if it is missing or damaged."""
    path = store.targets / location(file)
    if not path.is_file() or path.stat().st_size != file.length:
        return None
    data = path.read_bytes()
    return data if hashlib.sha256(data).hexdigest() == file.hashes["sha256"] else None


class Change:
    """The changes to one supplement within an edit. `files` can be read, and entries deleted."""

    def __init__(
        self, store: Store, edit: Edit, transaction: Transaction, channel: str, kind: str
    ) -> None:
        self._store = store
        self._edit = edit
        self._transaction = transaction
        self._channel = channel
        self._kind = kind
        self.files = listed(edit.state, channel, kind)

    def put(self, file: File) -> None:
        """Add or replace a file. It is a hard link if another channel has the same one."""
        if not is_file_name(file.name):
            raise RepositoryError(f"{file.name!r} is not a valid name for a published file")
        fields = dict(file.fields)
        if file.version:
            fields["version"] = str(file.version)
        new = self._entry(file.name, hashlib.sha256(file.data).hexdigest(), len(file.data), fields)
        state = self._edit.state
        others = (
            listed(state, channel, self._kind).get(file.name) for channel in state.channel_names()
        )
        for other in filter(None, others):
            if other.hashes == new.hashes and _is_intact(self._store, other):
                self._transaction.link(location(other), location(new))
                break
        # After a link, this finds the file in place and writes nothing.
        self._transaction.put(location(new), file.data)
        self.files[file.name] = new

    def adopt(self, other: TargetFile) -> None:
        """Add a file of another channel, unless it is damaged there."""
        if _is_intact(self._store, other):
            name = other.path.rpartition("/")[2]
            fields = custom_fields(other.custom)
            new = self._entry(name, other.hashes["sha256"], other.length, fields)
            self._transaction.link(location(other), location(new))
            self.files[name] = new

    def finish(self) -> None:
        """Put the files into the edit, if they differ from the published ones."""
        if self.files != listed(self._edit.state, self._channel, self._kind):
            content = Targets(targets={file.path: file for file in self.files.values()})
            self._edit.set_supplement(self._channel, self._kind, content)

    def _entry(self, name: str, sha256: str, size: int, fields: Mapping[str, object]) -> TargetFile:
        path = target_path(self._channel, self._kind, name)
        return TargetFile(size, {"sha256": sha256}, path, {"custom": {CUSTOM_KEY: dict(fields)}})


def carry_over(
    store: Store, edit: Edit, transaction: Transaction, version: Version, channels: tuple[str, str]
) -> None:
    """Copy the files about a release from the first channel to the second, for a promotion.

    Advisories stay behind if they rest on older decisions than the second channel's. So do the
    lists of vulnerabilities, and only the supplement `SOURCES` is copied.
    """
    source, destination = channels
    lists = listed(edit.state, source, VULNERABILITIES).values()
    is_outdated = any(
        fields.get(DECISIONS, 0) < edit.published.channel(destination).decisions.revision
        for fields in (custom_fields(file.custom) for file in lists)
        if fields.get("version") == str(version)
    )
    kinds = (SOURCES,) if is_outdated else SUPPLEMENTS
    for kind in kinds:
        change = Change(store, edit, transaction, destination, kind)
        for file in listed(edit.state, source, kind).values():
            if custom_fields(file.custom).get("version") == str(version):
                change.adopt(file)
        change.finish()


def _is_intact(store: Store, file: TargetFile) -> bool:
    return is_intact(store.targets / location(file), file.hashes["sha256"], file.length)
