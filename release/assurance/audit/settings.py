"""A brand's `audit.toml`: its feeds, its threshold, and the vendor's decisions.

docs/release/audit.md describes the keys. A brand without the file has the defaults. A *feed* is a
published database of vulnerabilities.
"""

import datetime
import enum
import hashlib
import json
import unicodedata
from dataclasses import asdict, dataclass
from pathlib import Path

from release.assurance.audit import fields
from release.assurance.audit.model import JUSTIFICATIONS, AuditError, Finding, Severity, Status
from services.lib.cli.durations import duration
from services.lib.release import architectures, flavors
from services.lib.release.variants import Variant
from services.lib.text import textfile, toml
from services.lib.text.toml import StringFormat, Table

FILE = "audit.toml"
DEBIAN_FEED = "https://security-tracker.debian.org/tracker/data/json"
KERNEL_FEED = "https://git.kernel.org/pub/scm/linux/security/vulns.git/snapshot/vulns-master.tar.gz"
PYTHON_FEED = "https://storage.googleapis.com/osv-vulnerabilities/PyPI/all.zip"
MAX_AGE = "7d"
MAX_FILE_BYTES = 2 << 20
SEVERITIES = tuple(each.value for each in Severity if each is not Severity.UNRATED)

JOINERS = "\u200c\u200d"
"""Invisible characters that emoji and some scripts need."""

_ID = StringFormat(fields.ID, "an ID such as CVE-2026-12345")
_PACKAGE = StringFormat(
    "(pypi/)?[a-z0-9][a-z0-9.+-]+", "the name of a Debian package, or pypi/NAME"
)
_FLAVOR = StringFormat("|".join((*flavors.LABELS, flavors.LEAN)), " or ".join(flavors.LABELS))
_VERSION = StringFormat("[0-9][0-9A-Za-z.+:~-]*", "a Debian version")


class FailOn(enum.StrEnum):
    """The findings that fail an audit."""

    FIXABLE = "fixable"
    OPEN = "open"
    """Open and fixable ones."""
    NEVER = "never"


class Ruling(enum.StrEnum):
    """What a vendor has decided."""

    NOT_AFFECTED = "not_affected"
    ACCEPTED = "accepted"
    AFFECTED = "affected"
    """It applies, although a feed or the build says that it does not."""


@dataclass(frozen=True, slots=True)
class FeedSettings:
    """Where the feeds are: URLs or absolute paths.

    Attributes:
        kernel_rejected: a list of rejected IDs, for a kernel feed that does not mark them.
        max_age: in seconds.
        offline: use the cached copy of a URL without a request.
        refresh: ask the server even if the cached copy is recent.
        python: if it is empty, `PYTHON_FEED` is used, but only beside the default Debian feed. A
            host with its own copy of that may have no access to the Internet.
    """

    debian: str = DEBIAN_FEED
    kernel: str = KERNEL_FEED
    kernel_rejected: str = ""
    max_age: float = duration(MAX_AGE)
    offline: bool = False
    refresh: bool = False
    python: str = ""


@dataclass(frozen=True, slots=True)
class Threshold:
    """Which findings fail an audit. An unrated finding may have any severity, so it counts."""

    fail_on: FailOn = FailOn.FIXABLE
    severity: Severity = Severity.LOW

    def counts(self, finding: Finding) -> bool:
        """Return whether a finding fails the audit."""
        if self.fail_on is FailOn.NEVER or not finding.status.applies or finding.accepted:
            return False
        if self.fail_on is FailOn.FIXABLE and finding.status is not Status.FIXABLE:
            return False
        return finding.severity.rank >= self.severity.rank


@dataclass(frozen=True, slots=True)
class Decision:
    """A vendor's decision about a vulnerability in a source package.

    An empty `versions`, `binaries`, `flavors` or `architectures` means all. `expires` is its last
    day.
    """

    id: str
    package: str
    status: Ruling
    reason: str
    justification: str = ""
    versions: tuple[str, ...] = ()
    binaries: tuple[str, ...] = ()
    flavors: tuple[str, ...] = ()
    expires: datetime.date | None = None
    architectures: tuple[str, ...] = ()

    @property
    def digest(self) -> str:
        """Identifies the decision in a repository. It changes with every field."""
        fields = {name: value for name, value in asdict(self).items() if value}
        text = json.dumps(fields, sort_keys=True, default=str)
        return hashlib.sha256(text.encode()).hexdigest()[:16]

    @property
    def label(self) -> str:
        """A short description, which ends with the status."""
        return f"{self.id} in {self.package}: {self.status}"

    def covers(self, variant: Variant) -> bool:
        """Return whether the decision is about a flavor and architecture."""
        scopes = ((variant.flavor, self.flavors), (variant.architecture.name, self.architectures))
        return all(name in names for name, names in scopes if names)

    def has_expired(self, today: datetime.date) -> bool:
        """Return whether the decision no longer counts."""
        return self.expires is not None and self.expires < today

    def overlaps(self, other: Decision) -> bool:
        """Return whether both could apply to the same binary package."""
        scopes = (
            (self.versions, other.versions),
            (self.binaries, other.binaries),
            (self.flavors, other.flavors),
            (self.architectures, other.architectures),
        )
        is_same = (self.id, self.package) == (other.id, other.package)
        # An empty scope means all, so it overlaps with any other.
        return is_same and all({*ours} & {*theirs} for ours, theirs in scopes if ours and theirs)


@dataclass(frozen=True, slots=True)
class Settings:
    """The content of `audit.toml`."""

    feeds: FeedSettings = FeedSettings()
    threshold: Threshold = Threshold()
    decisions: tuple[Decision, ...] = ()


def load(brand: Path) -> Settings:
    """Read the settings in a brand's directory. Raises AuditError."""
    path = brand / FILE
    if not (path.exists() or path.is_symlink()):
        return Settings()
    if path.exists() and path.stat().st_size > MAX_FILE_BYTES:
        raise AuditError(f"{path} is larger than 2 MiB", "remove the decisions that have expired")
    return parse(textfile.read(path, AuditError), path)


def parse(text: str, path: Path) -> Settings:
    """Parse the file at `path`, to whose directory a feed's path is relative. Raises AuditError."""
    with toml.parse(text, str(path), AuditError) as top:
        feeds = _feeds(top.table("feeds", required=False), path.parent)
        limits = top.table("threshold", required=False)
        threshold = Threshold(
            FailOn(limits.string("fail_on", _one_of(*FailOn), Threshold().fail_on)),
            Severity(limits.string("severity", _one_of(*SEVERITIES), Threshold().severity)),
        )
        by_id: dict[str, list[Decision]] = {}
        for row in top.table_array("decision", "id"):
            decision = _decision(row)
            with_same_id = by_id.setdefault(decision.id, [])
            if any(map(decision.overlaps, with_same_id)):
                row.fail(
                    f"there already is a decision about it for {decision.package}",
                    "remove one, or give them different versions, binaries, flavors"
                    " or architectures",
                )
            with_same_id.append(decision)
    decisions = tuple(decision for group in by_id.values() for decision in group)
    return Settings(feeds, threshold, decisions)


def location(text: str, directory: Path) -> str:
    """Return a feed's URL as it is, and its path as an absolute one."""
    return text if not text or "://" in text else str((directory / text).absolute())


def _feeds(table: Table, directory: Path) -> FeedSettings:
    age = table.string("max_age", default=MAX_AGE)
    try:
        max_age = duration(age)
    except ValueError as error:
        table.fail(f"max_age = {age!r}", str(error))
    return FeedSettings(
        location(table.string("debian", default=DEBIAN_FEED), directory),
        location(table.string("kernel", default=KERNEL_FEED), directory),
        location(table.string("kernel_rejected", default=""), directory),
        max_age,
        python=location(table.string("python", default=""), directory),
    )


def _decision(row: Table) -> Decision:
    if "expires" not in row:
        row.ignore("expires")  # The hint for a misspelled key must list this one as known too.
    decision = Decision(
        id=row.string("id", _ID),
        package=row.string("package", _PACKAGE),
        status=Ruling(row.string("status", _one_of(*Ruling))),
        reason=" ".join(row.string("reason").split()),
        justification=row.string("justification", _one_of(*JUSTIFICATIONS), default=""),
        versions=row.strings("versions", _VERSION, default=()),
        binaries=row.strings("binaries", _PACKAGE, default=()),
        flavors=tuple(map(flavors.stored, row.strings("flavors", _FLAVOR, default=()))),
        architectures=row.strings("architectures", _one_of(*architectures.NAMES), default=()),
        expires=row.date("expires") if "expires" in row else None,
    )
    _check_decision(row, decision)
    return decision


def _check_decision(row: Table, decision: Decision) -> None:
    for char in decision.reason:
        if not char.isprintable() and char not in JOINERS:
            name = unicodedata.name(char, "a control character")
            row.fail(f"reason has U+{ord(char):04X}, {name}", "remove it")
    if decision.status is Ruling.NOT_AFFECTED and not decision.justification:
        row.fail("justification is missing", f"choose one of {', '.join(JUSTIFICATIONS)}")
    if decision.status is not Ruling.NOT_AFFECTED and decision.justification:
        row.fail("only the status not_affected has a justification", "remove it")
    for name in ("versions", "binaries", "flavors", "architectures"):
        if name in row and not getattr(decision, name):
            row.fail(f"{name} is empty", "remove the key to mean all of them")


def _one_of(*values: str) -> StringFormat:
    return StringFormat("|".join(values), f"one of {', '.join(values)}")
