"""Write the state of a run as JUnit XML, for a CI server, and as a page, for people."""

import xml.etree.ElementTree as ET
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import quote

from release.publishing.frame import render
from release.publishing.theme import Theme
from release.rules.record import Finding, Record, Status
from release.workflows.qualify import logs
from release.workflows.qualify.verdict import RETRY_PROPERTY
from services.lib import files
from services.lib.cli.durations import format_age

JUNIT = "junit.xml"
PAGE = "report.html"

_TEMPLATES = Path(__file__).with_name("templates")
_TONES = {Status.PASSED: "good", Status.FAILED: "bad", Status.SKIPPED: "bad"}


@dataclass(frozen=True, slots=True)
class Row:
    """A check in a report. `seconds` is the time of all the tries that count."""

    finding: Finding
    summary: str
    seconds: int
    output: str = ""
    """The end of a failed check's output."""


def write(directory: Path, title: str, rows: Sequence[Row], theme: Theme) -> None:
    """Write both reports into a run's directory."""
    files.write(directory / JUNIT, junit(title, rows))
    files.write(directory / PAGE, page(directory, title, rows, theme).encode(errors="replace"))


def junit(title: str, rows: Sequence[Row]) -> bytes:
    """Return JUnit XML with one test case per check. One that has not run counts as skipped."""
    top = ET.Element("testsuites")
    suite = ET.SubElement(top, "testsuite", name=title, tests=str(len(rows)), errors="0")
    for row in rows:
        status = row.finding.status
        message = row.finding.describe()
        case = ET.SubElement(
            suite, "testcase", classname="qualify", name=row.finding.name, time=str(row.seconds)
        )
        if status is Status.FAILED:
            ET.SubElement(case, "failure", message=message).text = row.output
        elif status is Status.RETRIED:
            properties = ET.SubElement(case, "properties")
            ET.SubElement(properties, "property", name=RETRY_PROPERTY, value=message)
        elif status is not Status.PASSED:
            ET.SubElement(case, "skipped", message=message)
    suite.set("failures", str(len(suite.findall("testcase/failure"))))
    suite.set("skipped", str(len(suite.findall("testcase/skipped"))))
    suite.set("time", str(sum(row.seconds for row in rows)))
    ET.indent(top)
    return bytes(ET.tostring(top, encoding="utf-8", xml_declaration=True)) + b"\n"


def page(directory: Path, title: str, rows: Sequence[Row], theme: Theme) -> str:
    """Return a page with the unmet checks first, and links to the files that each try left."""
    record = Record(tuple(row.finding for row in rows))
    return render(
        _TEMPLATES / "report.html",
        theme=theme,
        title=title,
        rows=rows,
        unmet=len(record.blocking),
        tries={row.finding.name: _links(directory, row.finding.name) for row in rows},
        tones=_TONES,
        format_age=format_age,
    )


def _links(directory: Path, check: str) -> dict[str, list[tuple[str, str]]]:
    """Return the name and the URL of each file that a check left, by the number of the try."""
    return {
        attempt.name: [
            (path.name, quote(bytes(path.relative_to(directory))))
            for path in sorted(attempt.rglob("*"))
            if path.is_file()
        ]
        for attempt in logs.tries(directory, check)
    }
