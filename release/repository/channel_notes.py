"""What a release changes for the machines of one channel.

Channels skip different releases. With 403.0.0, alpha's machines may come from 402.0.0, and stable's
from 400.0.0. The file of notes in the release is the same in every channel, and cannot cover both.

So each channel has its own notes about a release. They are a field of the *release role*, the TUF
role that lists the release's files in that channel. The channel's key signs that role when the
release enters. Machines ignore the field.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from tuf.api.metadata import Targets

from release.markdown import sections_as_markdown
from services.lib.trust.errors import MetadataError

NOTES = "x-strake-notes"
"""The field of a release role with a list of `ChannelNotes`.

The first entry is about the release itself. Any others are about withdrawn releases before it,
which some machines have skipped.
"""


@dataclass(frozen=True, slots=True)
class ChannelNotes:
    """The changes from the release `since` to the release `version`.

    Attributes:
        since: empty for a channel's first release.
        text: what the vendor has written, in Markdown.
        sections: the title and the plain-text lines of each kind of change.
    """

    version: str
    since: str
    text: str = ""
    sections: tuple[tuple[str, tuple[str, ...]], ...] = ()

    @property
    def scope(self) -> str:
        """The sentence that says what the sections cover."""
        if not self.since:
            return "The first release in this channel."
        return f"Changes from {self.since} to {self.version}."

    def markdown(self) -> str:
        """Return the notes without a heading."""
        parts = (self.text, self.scope, sections_as_markdown(self.sections))
        return "\n\n".join(filter(None, parts))

    def as_json(self) -> dict[str, object]:
        """Return the notes as they are published."""
        return {
            "version": self.version,
            "since": self.since,
            "text": self.text,
            "sections": [{"title": title, "lines": list(lines)} for title, lines in self.sections],
        }


def recorded_notes(role: Targets | None) -> tuple[ChannelNotes, ...]:
    """Return the notes in a release's role. Older tools wrote none. Raises MetadataError."""
    try:
        return tuple(map(_parse, role.unrecognized_fields.get(NOTES, ()) if role else ()))
    except (KeyError, TypeError) as error:
        raise MetadataError(f"{NOTES} is malformed: {error!r}") from error


def _parse(fields: Mapping[str, Any]) -> ChannelNotes:
    sections = tuple(
        (str(section["title"]), tuple(map(str, section["lines"]))) for section in fields["sections"]
    )
    return ChannelNotes(str(fields["version"]), str(fields["since"]), str(fields["text"]), sections)
