"""What an audit reads and what it returns. This module has only data."""

import datetime
import enum
from collections.abc import Iterable
from dataclasses import dataclass

from release.errors import ReleaseError

IMAGE = "image"
"""The part of a release that every machine has: the root slot, the kernel and the boot loaders."""
LINUX = "linux"
"""The source package of the kernel."""
PYPI = "pypi/"
"""The prefix of a Python package's name, which tells it from a source package of Debian."""


class AuditError(ReleaseError):
    """A feed, an SBOM or the audit's settings cannot be used."""


class Status(enum.StrEnum):
    """Whether a vulnerability applies to a release. The most urgent status comes first."""

    FIXABLE = "fixable"
    """It applies, and Debian has a fixed version."""
    OPEN = "open"
    """It applies, or may apply, and no update of the package is known to fix it."""
    NOT_AFFECTED = "not_affected"
    FIXED = "fixed"
    """The release has the fix."""

    @property
    def applies(self) -> bool:
        """Whether the release is vulnerable, or may be."""
        return self in (Status.FIXABLE, Status.OPEN)


class Severity(enum.StrEnum):
    """Debian's urgency, or else the rating of the CVSS score. The lowest comes first."""

    UNIMPORTANT = "unimportant"
    LOW = "low"
    MEDIUM = "medium"
    HIGH = "high"
    CRITICAL = "critical"
    UNRATED = "unrated"
    """Nobody has rated it, so it may be as bad as any."""

    @property
    def rank(self) -> int:
        """The position in this list."""
        return list(Severity).index(self)


class Basis(enum.StrEnum):
    """What a status rests on."""

    DEBIAN = "debian"
    KERNEL_RECORD = "kernel-record"
    PYTHON = "python"
    BUILD = "build"
    """The files that the kernel's build used."""
    DECISION = "decision"


JUSTIFICATIONS = (
    "component_not_present",
    "vulnerable_code_not_present",
    "vulnerable_code_not_in_execute_path",
    "vulnerable_code_cannot_be_controlled_by_adversary",
    "inline_mitigations_already_exist",
)
"""The justifications of `not_affected`, which OpenVEX and CSAF share."""


@dataclass(frozen=True, slots=True, order=True)
class Binary:
    """A binary package, or the kernel, that has code of a source package.

    Attributes:
        purl: exactly as in the SBOM.
        parts: `IMAGE`, or the names of the extensions and container images that contain it.
        static: the code is linked in (Built-Using), so only a rebuild of this package fixes it.
        code_purl: the purl of that code, which the SBOM lists as a component of its own.
    """

    name: str
    version: str
    purl: str
    parts: tuple[str, ...] = (IMAGE,)
    static: bool = False
    code_purl: str = ""


@dataclass(frozen=True, slots=True, order=True)
class Source:
    """One version of a source package, with the binary packages that have its code.

    Either all binaries are `static`, or none is.

    Attributes:
        kernel: it is the kernel that the release boots.
        debian: its Debian release, if it is in a container image and not in the system itself.
    """

    name: str
    version: str
    binaries: tuple[Binary, ...]
    kernel: bool = False
    debian: str = ""


@dataclass(frozen=True, slots=True)
class KernelInputs:
    """The files of the kernel's source archive, and those that the build of one kernel used."""

    sha256: str
    compiled: frozenset[str]
    included: frozenset[str]
    archive: frozenset[str]


@dataclass(frozen=True, slots=True)
class Contents:
    """The packages of one variant of a release, named `flavor`, with its extensions and toolbox.

    Attributes:
        debian: the number of the Debian release, such as `13`.
        kernel_inputs: None for Debian's own kernel, and if the release has no such evidence.
        gaps: sentences that say what cannot be known about this release.
        debian_kernel: Debian compiled the kernel.
        wheels: the packages from PyPI.
    """

    version: str
    flavor: str
    debian: str
    sources: tuple[Source, ...]
    kernel_inputs: KernelInputs | None = None
    gaps: tuple[str, ...] = ()
    debian_kernel: bool = False
    wheels: tuple[Source, ...] = ()


@dataclass(frozen=True, slots=True)
class Finding:
    """The status of one vulnerability in one version of a source package.

    `summary` and `note` come from a feed. They are one printable line, but may contain markup.

    Attributes:
        id: `CVE-…`, or Debian's `TEMP-…` for a vulnerability that has no CVE ID.
        fixed_version: the source version with the fix, or empty if none is known.
        justification: one of `JUSTIFICATIONS` if the status is `not_affected`.
        evidence: a sentence with the reason for the status. `not_affected` always has one.
        note: what else the feeds say, such as that Debian plans no advisory.
        undetermined: it is open only because nobody has examined it yet.
        accepted: it applies, but the vendor has decided to ship it. `evidence` has the reason.
        aliases: its other IDs. A record may get its CVE ID long after it was published.
    """

    id: str
    source: str
    source_version: str
    binaries: tuple[Binary, ...]
    status: Status
    basis: Basis = Basis.DEBIAN
    severity: Severity = Severity.UNRATED
    summary: str = ""
    fixed_version: str = ""
    justification: str = ""
    evidence: str = ""
    note: str = ""
    undetermined: bool = False
    accepted: bool = False
    aliases: tuple[str, ...] = ()

    @property
    def ids(self) -> tuple[str, ...]:
        """Its ID and its aliases."""
        return (self.id, *self.aliases)


@dataclass(frozen=True, slots=True)
class FeedInfo:
    """A feed that an audit used.

    Attributes:
        name: `debian`, `kernel` or `python`.
        format: `tracker`, `osv` or `cve`.
        location: its URL, without credentials, or its path.
        date: the last time at which its content is known to have been current.
    """

    name: str
    format: str
    location: str
    date: datetime.datetime
    records: int


@dataclass(frozen=True, slots=True)
class Report:
    """All findings of one variant of a release, named `flavor`, sorted by source package and ID.

    `gaps` are sentences that say what the audit could not know.
    """

    version: str
    flavor: str
    findings: tuple[Finding, ...]
    feeds: tuple[FeedInfo, ...]
    gaps: tuple[str, ...] = ()


def by_product(findings: Iterable[Finding]) -> dict[tuple[str, str], Finding]:
    """Return one finding for each vulnerability ID and purl, as VEX needs it.

    A binary can have code of several source packages with the same vulnerability. The most urgent
    finding then counts. Statically linked code appears under both of its purls.
    """
    order = {status: rank for rank, status in enumerate(Status)}
    found: dict[tuple[str, str], Finding] = {}
    for finding in sorted(findings, key=lambda each: (order[each.status], each.accepted)):
        for binary in finding.binaries:
            for purl in filter(None, (binary.purl, binary.code_purl)):
                found.setdefault((finding.id, purl), finding)
    return found
