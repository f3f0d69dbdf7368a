"""Write the state of a run as JUnit XML, for a CI server, and as a page, for people."""

from __future__ import annotations

import xml.etree.ElementTree as ET
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from html import escape
from pathlib import Path
from urllib.parse import quote

from release.assurance.qualification.record import Finding, Record, Status
from release.publishing.frame import banner, document
from release.publishing.theme import Theme
from services.lib import files
from services.lib.cli.durations import format_age
from tests.runner import logs
from tests.runner.verdict import RETRY_PROPERTY

JUNIT, PAGE = "junit.xml", "report.html"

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
        status, message = row.finding.status, row.finding.describe()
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
    met = f"{len(rows) - len(record.blocking)} of {len(rows)} checks are met."
    parts = [
        banner(theme, escape(title)),
        f'<main><div class="note {"bad" if record.blocking else "good"}"><p>{met}</p></div>',
        '<table><thead><tr><th>check</th><th>result</th><th class="size">time</th></tr></thead>',
        "<tbody>",
    ]
    for row in sorted(rows, key=lambda row: row.finding.status.is_met):
        finding = row.finding
        links = "".join(_links(directory, finding.name))
        parts.append(
            f'<tr><td><code>{escape(finding.name)}</code><br><span class="soft small">'
            f'{escape(row.summary)}</span></td><td><span class="{_TONES.get(finding.status, "")}">'
            f'{escape(finding.describe())}</span>{links}</td><td class="size">'
            f"{format_age(row.seconds, prose=True) if finding.results else ''}</td></tr>"
        )
    return document(title, "\n".join([*parts, "</tbody></table></main>"]), theme)


def _links(directory: Path, check: str) -> Iterator[str]:
    for one in logs.tries(directory, check):
        links = [
            f'<a href="{quote(bytes(path.relative_to(directory)))}">{escape(path.name)}</a>'
            for path in sorted(one.rglob("*"))
            if path.is_file()
        ]
        if links:
            yield f'<br><span class="small">try {escape(one.name)}: {", ".join(links)}</span>'
