"""Summarise the JUnit reports of a test run: `python -m tests.runner.junit_summary [DIRECTORY]`.

Pants writes one report per batch of files. This prints the slowest batches, the files that used the
most CPU time, the VM tests that were retried (see tests/plugins/machine_hooks.py), and finally the
numbers of passed, failed and skipped tests. The exit status is 1 if a test failed or none ran.
"""

import sys
import xml.etree.ElementTree as ET
from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

from services.lib.errors import StrakeError

REPORTS = Path("dist/test/reports")
CPU_PROPERTY = "cpu-seconds"
"""tests/plugins/cpu_time.py records it. Every test depends on that file, so it imports no other."""
_SLOWEST = 5
_COSTLIEST = 10


class ReportError(StrakeError):
    """A report cannot be read."""


@dataclass(frozen=True, slots=True)
class Counts:
    """Test counts by outcome, and their total duration. An error counts as a failure."""

    passed: int = 0
    failed: int = 0
    skipped: int = 0
    seconds: float = 0.0
    retries: tuple[str, ...] = ()
    cpu_seconds: tuple[tuple[str, float], ...] = ()
    """The module and the CPU time of each test."""
    failures: tuple[str, ...] = ()
    """The IDs of the failed tests, as pytest accepts them."""

    def __add__(self, other: Counts) -> Counts:
        return Counts(
            self.passed + other.passed,
            self.failed + other.failed,
            self.skipped + other.skipped,
            self.seconds + other.seconds,
            self.retries + other.retries,
            self.cpu_seconds + other.cpu_seconds,
            self.failures + other.failures,
        )

    def __str__(self) -> str:
        return f"{self.passed} passed, {self.failed} failed, {self.skipped} skipped"


def parse(text: str) -> Counts:
    """Parse a JUnit report that contains one suite or a list of suites.

    Raises:
        ValueError: the text is not a JUnit report.
    """
    try:
        root = ET.fromstring(text)
    except ET.ParseError as error:
        raise ValueError(f"not XML: {error}") from error
    return sum((_suite(suite) for suite in root.iter("testsuite")), Counts())


def _suite(suite: ET.Element) -> Counts:
    counts = {key: int(suite.get(key, "0")) for key in ("tests", "failures", "errors", "skipped")}
    failed = counts["failures"] + counts["errors"]
    passed = max(0, counts["tests"] - failed - counts["skipped"])
    retries = tuple(
        f"{case.get('classname')}.{case.get('name')}: {value}"
        for case, value in _properties(suite, "second-try")
    )
    cpu = tuple(
        (case.get("classname", ""), float(value))
        for case, value in _properties(suite, CPU_PROPERTY)
    )
    failures = dict.fromkeys(
        _test_id(case)
        for case in suite.iter("testcase")
        if any(child.tag in ("failure", "error") for child in case)
    )
    seconds = float(suite.get("time", "0"))
    return Counts(passed, failed, counts["skipped"], seconds, retries, cpu, tuple(failures))


def _test_id(case: ET.Element) -> str:
    """Return an ID such as `a/b_test.py::TestC::test_d`, or a file that could not be imported."""
    names = [name for name in (case.get("classname"), case.get("name")) if name]
    module, suffix, classes = names[0].rpartition("_test")
    file = f"{module.replace('.', '/')}{suffix}.py" if suffix else ""
    return "::".join(filter(None, [file, *classes.split("."), *names[1:]]))


def _properties(suite: ET.Element, name: str) -> list[tuple[ET.Element, str]]:
    return [
        (case, entry.get("value", ""))
        for case in suite.iter("testcase")
        for entry in case.iter("property")
        if entry.get("name") == name
    ]


def _cpu_by_module(counts: Counts) -> list[tuple[str, float]]:
    totals: defaultdict[str, float] = defaultdict(float)
    for module, seconds in counts.cpu_seconds:
        totals[module] += seconds
    return sorted(totals.items(), key=lambda item: -item[1])


def read(files: Iterable[Path]) -> dict[str, Counts]:
    """Parse report files and return their counts by report name.

    Raises:
        ReportError: a file is not a JUnit report.
    """
    found = {}
    for file in files:
        try:
            found[file.stem] = parse(file.read_text())
        except ValueError as error:
            raise ReportError(
                f"{file}: {error}", "run the tests again", command="./pants test ::"
            ) from error
    return found


def main(argv: Sequence[str]) -> int:
    """Run the command and return its exit status."""
    directory = Path(argv[0]) if argv else REPORTS
    reports = read(sorted(directory.glob("*.xml")))
    slowest = sorted(reports.items(), key=lambda item: -item[1].seconds)[:_SLOWEST]
    for name, counts in slowest:
        print(f"{counts.seconds:8.1f} s  {name}")
    total = sum(reports.values(), Counts())
    for module, seconds in _cpu_by_module(total)[:_COSTLIEST]:
        print(f"{seconds:8.1f} s of CPU time  {module}")
    for entry in total.retries:
        print(f"retried: {entry}")
    print(total)
    return int(total.failed > 0 or total.passed == 0)


if __name__ == "__main__":
    try:
        sys.exit(main(sys.argv[1:]))
    except StrakeError as error:
        sys.exit(error.render())
