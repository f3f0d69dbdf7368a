"""Judge a check by its exit status, its JUnit XML and the consoles of its machines."""

import re
import xml.etree.ElementTree as ET
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

from release.rules.result import Outcome
from tools.vm.prompt import PANIC

SKIPPED_STATUS = 77
NOT_APPLICABLE_STATUS = 78
RETRY_PROPERTY = "second-try"
"""The JUnit property of a test that passed only when it was run again."""

_SYMPTOMS = {
    "panic": ("a kernel panic", re.compile(PANIC)),
    "denial": ("an SELinux denial", re.compile(r"\bavc: +denied\b")),
}
_MAX_NAMES = 3


@dataclass(frozen=True, slots=True)
class Verdict:
    """How a check ended.

    Attributes:
        detail: the cause. It is published, so it has no output of the check and no local path.
        excerpt: the line of output that best explains the cause. It stays on this host.
    """

    outcome: Outcome
    detail: str = ""
    excerpt: str = ""


def of_status(status: int, excerpt: str) -> Verdict:
    """Judge a command by its exit status. A negative one is the signal that killed it."""
    if status == 0:
        return Verdict(Outcome.PASSED)
    if status == SKIPPED_STATUS:
        return Verdict(Outcome.SKIPPED, "the host cannot run it", excerpt)
    if status == NOT_APPLICABLE_STATUS:
        return Verdict(Outcome.NOT_APPLICABLE, "it has nothing to test in this release", excerpt)
    detail = f"exit status {status}" if status > 0 else f"killed by signal {-status}"
    return Verdict(Outcome.FAILED, detail, excerpt)


def of_tests(status: int, reports: Iterable[Path], excerpt: str) -> Verdict:
    """Judge a run of pytest by its exit status and its JUnit XML. One skipped test skips it all."""
    try:
        cases = [case for path in reports for case in ET.parse(path).iter("testcase")]
    except ET.ParseError:
        return Verdict(Outcome.FAILED, "its JUnit XML is malformed", excerpt)
    if failed := _having(cases, "failure", "error"):
        return Verdict(Outcome.FAILED, _names(failed), excerpt)
    if status != 0:
        return of_status(status, excerpt)
    if not cases:
        return Verdict(Outcome.FAILED, "no test ran", excerpt)
    if skipped := _having(cases, "skipped"):
        return Verdict(Outcome.SKIPPED, _names(skipped), excerpt)
    marker = f"properties/property[@name='{RETRY_PROPERTY}']"
    if retried := _having(cases, marker):
        return Verdict(Outcome.RETRIED, f"second try of {_names(retried)}")
    return Verdict(Outcome.PASSED)


def of_consoles(evidence: Path, expected: Collection[str]) -> Verdict | None:
    """Return a failure if a console or journal shows a panic or denial that is not `expected`."""
    symptoms = [symptom for kind, symptom in _SYMPTOMS.items() if kind not in expected]
    for path in sorted((*evidence.rglob("*.console"), *evidence.rglob("*.journal"))):
        with path.open(encoding="utf-8", errors="replace") as console:
            for line in console:
                for what, pattern in symptoms:
                    if pattern.search(line):
                        return Verdict(Outcome.FAILED, f"{what} in {path.name}", line.strip())
    return None


def _having(cases: Sequence[ET.Element], *paths: str) -> list[ET.Element]:
    """Return the test cases that have an element at one of the paths."""
    return [case for case in cases if any(case.find(path) is not None for path in paths)]


def _names(cases: Sequence[ET.Element]) -> str:
    more = f" and {len(cases) - _MAX_NAMES} more" if len(cases) > _MAX_NAMES else ""
    return ", ".join(case.get("name", "a test") for case in cases[:_MAX_NAMES]) + more
