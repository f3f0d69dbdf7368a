"""The data model of a release diff."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, order=True)
class Change:
    """One changed item. `before` is empty if it was added, and `after` if it was removed.

    For a small text file, `lines` holds the changed lines, each prefixed with - or +.
    """

    name: str
    before: str
    after: str
    lines: tuple[str, ...] = ()

    @property
    def kind(self) -> str:
        """One of "added", "removed" and "changed"."""
        if not self.before:
            return "added"
        return "changed" if self.after else "removed"


@dataclass(frozen=True, slots=True)
class Section:
    """The changes of one category. `key` is the name of the section in JSON."""

    key: str
    title: str
    changes: tuple[Change, ...]


@dataclass(frozen=True, slots=True)
class DownloadSize:
    """The download size of an update in bytes.

    If `published` is true, this is the size of a published delta. Otherwise it is an estimate.
    """

    size: int
    published: bool

    def __str__(self) -> str:
        if self.published:
            return f"{self.size:,} bytes (published delta)"
        return f"about {self.size:,} bytes of changed blocks (no delta is published)"


@dataclass(frozen=True, slots=True)
class ReleaseDiff:
    """The diff of two releases.

    Attributes:
        before: the display name of the first release.
        after: the display name of the second release.
        sections: all sections, including the empty ones.
        update: the download size of the update between the releases, if known.
        version_only: the files in which only the version string changed.
    """

    before: str
    after: str
    sections: tuple[Section, ...]
    update: DownloadSize | None = None
    version_only: tuple[Change, ...] = ()

    @property
    def is_empty(self) -> bool:
        """Whether there are no changes at all."""
        return not (self.version_only or any(section.changes for section in self.sections))

    def section(self, key: str) -> Section:
        """Return the section with the given key."""
        return next(section for section in self.sections if section.key == key)

    @property
    def unchanged_titles(self) -> str:
        """The comma-separated titles of the sections without changes. It may be empty."""
        titles = [section.title for section in self.sections if not section.changes]
        return ", ".join(title[:1].lower() + title[1:] for title in titles)

    def as_json(self) -> dict[str, object]:
        """Return the diff as a JSON object."""
        update = self.update
        return {
            "before": self.before,
            "after": self.after,
            "update": {"bytes": update.size, "published": update.published} if update else None,
            **{section.key: [_fields(c) for c in section.changes] for section in self.sections},
            "versioned": [_fields(c) for c in self.version_only],
        }


def _fields(change: Change) -> dict[str, object]:
    fields: dict[str, object] = {
        "name": change.name,
        "before": change.before,
        "after": change.after,
        "kind": change.kind,
    }
    return {**fields, "lines": list(change.lines)} if change.lines else fields
