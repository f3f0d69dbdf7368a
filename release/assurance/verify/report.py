"""The result of a verification. A report without problems means that everything verified."""

import datetime
from collections.abc import Iterator
from dataclasses import asdict, dataclass

from release.assurance.rebuilds.tally import Tally
from release.canonical import Json
from release.repository.channel_notes import ChannelNotes
from release.rules.record import Record
from release.rules.violations import Violation
from services.lib.release.version import Version
from services.lib.text.times import rfc3339
from services.lib.trust import Target
from services.lib.trust.layout import Channel


@dataclass(frozen=True, slots=True)
class Problem:
    """A verification failure: the path of a file and a one-line message."""

    path: str
    message: str


@dataclass(frozen=True, slots=True)
class FileReport:
    """A file of a release, with the predicate types of the statements that refer to it."""

    name: str
    kind: str
    size: int
    sha256: str
    signed: bool
    predicate_types: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class ReleaseReport:
    """The result for one release in one channel.

    Attributes:
        manifest: the digest of the manifest.
        rebuilds: the counted rebuilder statements.
        deltas: the source version and the size in bytes of each delta to this release.
        qualification: the checks that the release has passed, or None if that is unknown.
        qualification_notes: the test results that are absent or do not count.
        pruned: the names of the files that retention has removed. They are not in `files`.
        left_out: the names of the files that an export (a partial copy of a repository) has left
            out. They are not in `files` either.
        notes: what the release changes for the channel's machines.
    """

    channel: str
    version: Version
    manifest: str
    files: tuple[FileReport, ...]
    rebuilds: Tally
    deltas: tuple[tuple[Version, int], ...]
    problems: tuple[Problem, ...]
    qualification: Record | None = None
    qualification_notes: tuple[str, ...] = ()
    pruned: tuple[str, ...] = ()
    left_out: tuple[str, ...] = ()
    notes: tuple[ChannelNotes, ...] = ()


@dataclass(frozen=True, slots=True)
class Report:
    """The result for a whole repository.

    Attributes:
        root: the version of the trusted root.
        signed: the time at which the timestamp metadata was signed, if it is recorded.
        test_keys: whether test keys sign any of the channels.
        metadata: the problems with the published metadata files and with `supplements`.
        bytes_read: the number of bytes that were hashed.
        seconds: the duration of the verification.
        supplements: the advisories and other signed files that were read beside the releases.
        left_out: the channel and version of each release that an export has left out.
        violations: the rules of channels that the published state breaks. A violation that is not
            `accepted` is also a problem in `metadata`, and so fails the verification.
    """

    location: str
    root: int
    signed: datetime.datetime | None
    expires: datetime.datetime
    test_keys: bool
    metadata: tuple[Problem, ...]
    channels: tuple[Channel, ...]
    releases: tuple[ReleaseReport, ...]
    bytes_read: int
    seconds: float
    supplements: tuple[Target, ...] = ()
    left_out: tuple[tuple[str, Version], ...] = ()
    violations: tuple[Violation, ...] = ()

    @property
    def problems(self) -> Iterator[Problem]:
        """All problems, in the metadata and in the releases."""
        yield from self.metadata
        for release in self.releases:
            yield from release.problems

    @property
    def good(self) -> bool:
        """Whether there are no problems."""
        return not any(self.problems)

    def as_json(self) -> Json:
        """Return the report as a JSON object."""
        return {
            "place": self.location,
            "good": self.good,
            "root": self.root,
            "signed": rfc3339(self.signed) if self.signed else None,
            "expires": rfc3339(self.expires),
            "test_keys": self.test_keys,
            "bytes": self.bytes_read,
            "milliseconds": int(self.seconds * 1000),
            "problems": [
                {"where": problem.path, "what": problem.message} for problem in self.metadata
            ],
            "violations": [asdict(violation) for violation in self.violations],
            "releases": [_release(release) for release in self.releases],
            "left_out": [
                {"channel": name, "version": str(version)} for name, version in self.left_out
            ],
        }


def _release(release: ReleaseReport) -> Json:
    return {
        "channel": release.channel,
        "version": str(release.version),
        "manifest": release.manifest,
        "good": not release.problems,
        "qualification": release.qualification.as_json() if release.qualification else None,
        "qualification_notes": list(release.qualification_notes),
        "pruned": list(release.pruned),
        "left_out": list(release.left_out),
        "rebuilds": {
            "different": sorted(release.rebuilds.mismatched),
            "strangers": release.rebuilds.untrusted,
            "passed_over": list(release.rebuilds.rejected),
        },
        "problems": [
            {"where": problem.path, "what": problem.message} for problem in release.problems
        ],
        "differences": [{"from": str(old), "size": size} for old, size in release.deltas],
        "files": [
            {
                "name": file.name,
                "kind": file.kind,
                "size": file.size,
                "sha256": file.sha256,
                "signed": file.signed,
                "statements": list(file.predicate_types),
                "rebuilders": release.rebuilds.count(file.name),
            }
            for file in release.files
        ],
    }
