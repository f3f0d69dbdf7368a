"""What a release has passed.

When a release enters a channel, its record becomes a field of the release's TUF role. The channel's
key therefore signs it, waivers included, and every mirror and export carries it. A client that does
not know the field ignores it.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from enum import StrEnum

from tuf.api.metadata import Targets

from release.canonical import Json
from services.lib.trust.errors import MetadataError

QUALIFICATION = "x-strake-qualification"
"""The field of a release role that says what the release had passed to enter the channel."""

_MAX_NAMES = 6


class Status(StrEnum):
    """The state of a requirement."""

    PASSED = "passed"
    RETRIED = "passed-after-retry"
    NOT_APPLICABLE = "not-applicable"
    FAILED = "failed"
    SKIPPED = "skipped"
    MISSING = "missing"

    @property
    def is_met(self) -> bool:
        """Whether the requirement lets a release through."""
        return self in (Status.PASSED, Status.RETRIED, Status.NOT_APPLICABLE)

    @property
    def words(self) -> str:
        """The status as it is shown."""
        return {Status.RETRIED: "passed after a retry"}.get(self, self.replace("-", " "))


@dataclass(frozen=True, slots=True)
class Finding:
    """The state of a check, or of the days or rebuilders that a policy requires.

    Attributes:
        results: the SHA-256 of each signed result on which the status rests, failures included.
        waiver: the reason for which an unmet requirement was waived.
    """

    name: str
    status: Status
    detail: str = ""
    results: tuple[str, ...] = ()
    waiver: str = ""

    @property
    def blocks(self) -> bool:
        """Whether the finding keeps the release out of the channel."""
        return not (self.status.is_met or self.waiver)

    def describe(self) -> str:
        """Return the status, the detail and the waiver in one line."""
        text = f"{self.status.words}: {self.detail}" if self.detail else self.status.words
        return f"WAIVED: {self.waiver} ({text})" if self.waiver else text


@dataclass(frozen=True, slots=True)
class Record:
    """The findings about a release.

    `policy` is the list of checks, `short` or `long`, that the findings answer. It is empty for a
    mere overview of results, which no gate has judged.
    """

    findings: tuple[Finding, ...]
    policy: str = ""

    @property
    def blocking(self) -> tuple[Finding, ...]:
        """The findings that keep the release out of the channel."""
        return tuple(finding for finding in self.findings if finding.blocks)

    def summary(self) -> str:
        """Return one line that groups the findings. Only a long list of passes is abridged."""
        return "; ".join(self._groups())

    def _groups(self) -> Iterator[str]:
        unwaived = [finding for finding in self.findings if not finding.waiver]
        for status in Status:
            names = [finding.name for finding in unwaived if finding.status is status]
            if status is Status.PASSED and len(names) > _MAX_NAMES:
                yield f"passed: {len(names)} checks"
            elif names:
                yield f"{status.words}: {', '.join(names)}"
        reasons = dict.fromkeys(finding.waiver for finding in self.findings if finding.waiver)
        for reason in reasons:
            names = [finding.name for finding in self.findings if finding.waiver == reason]
            yield f"WAIVED: {', '.join(names)} ({reason})"

    def as_json(self) -> dict[str, Json]:
        """Return the record as it is published and as `--json` prints it."""
        checks: list[Json] = [
            {
                "name": finding.name,
                "status": finding.status.value,
                "detail": finding.detail,
                "results": list(finding.results),
                "waiver": finding.waiver or None,
            }
            for finding in self.findings
        ]
        return {"policy": self.policy or None, "checks": checks}


def recorded(role: Targets | None) -> Record | None:
    """Return the record in a release's role, or None if the release passed no gate.

    Raises:
        MetadataError: the record is malformed.
    """
    fields = role.unrecognized_fields.get(QUALIFICATION) if role else None
    if fields is None:
        return None
    try:
        findings = tuple(
            Finding(
                str(entry["name"]),
                Status(entry["status"]),
                str(entry["detail"]),
                tuple(map(str, entry["results"])),
                str(entry["waiver"] or ""),
            )
            for entry in fields["checks"]
        )
        return Record(findings, str(fields["policy"] or ""))
    except (KeyError, TypeError, ValueError) as error:
        raise MetadataError(f"{QUALIFICATION} is malformed: {error!r}") from error
