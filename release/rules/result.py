"""One run of a check. `release.assurance.qualification.statement` encodes it for signing."""

import datetime
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum


class Outcome(StrEnum):
    """How a run of a check ended."""

    PASSED = "passed"
    RETRIED = "passed-after-retry"
    NOT_APPLICABLE = "not-applicable"
    SKIPPED = "skipped"
    FAILED = "failed"


@dataclass(frozen=True, slots=True)
class Result:
    """One run of one check on one release.

    Attributes:
        release: the SHA-256 of the release's manifest.
        detail: why the check did not simply pass. It is published.
        previous: for an upgrade, the SHA-256 of the manifest of the release that it started from.
        retries: the SHA-256 of each failed result that this run repeats.
        environment: facts about the run, such as the accelerator and the commit of the checks.
        command: for a brand's own check, the SHA-256 of its command in the policy.
        inputs: the SHA-256 of the brand's files or settings that decide what the check does.
    """

    check: str
    outcome: Outcome
    release: str
    finished: datetime.datetime
    seconds: int = 0
    detail: str = ""
    previous: str = ""
    retries: tuple[str, ...] = ()
    environment: Mapping[str, str] = field(default_factory=dict)
    command: str = ""
    inputs: str = ""
