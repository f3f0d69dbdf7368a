"""What the templates say about vulnerabilities, their feeds and the support period."""

import datetime
from collections.abc import Mapping

from release.assurance.advisories import names
from services.lib.trust.vulnerabilities import IMAGE, SEVERITIES, Assessment, Vulnerability
from tools.brand import Line, Security

MAX_ROWS = 100


def counts(assessment: Assessment) -> str:
    """Return the number of vulnerabilities by severity, such as "1 high, 20 low"."""
    severities = [entries[0].severity for entries in assessment.by_id.values()]
    return ", ".join(
        f"{count:,} {name}" for name in SEVERITIES if (count := severities.count(name))
    )


def details(vulnerability: Vulnerability) -> str:
    """Return the package and the severity, and the affected parts unless the image is one."""
    text = f"{vulnerability.package}, {vulnerability.severity}"
    if IMAGE not in vulnerability.parts:
        text += f", only in {' and '.join(vulnerability.parts)}"
    return text


def last_days(security: Security, lines: Mapping[str, Line]) -> dict[str, datetime.date]:
    """Return the last day of support of the brand and of each release line, by heading."""
    ends = {"Security updates": security.support_end}
    ends |= {f"Security updates for {name}": line.support_end for name, line in lines.items()}
    return {title: end - datetime.timedelta(days=1) for title, end in ends.items() if end}


def feed_paths(channel: str) -> tuple[str, str]:
    """Return the paths of a channel's Atom feed and CSAF provider metadata."""
    return names.fixed_path(channel, names.ATOM), names.fixed_path(channel, names.CSAF_PROVIDER)
