"""Test helpers: findings that are written by hand, and their publication."""

import datetime
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from release.assurance.advisories import publish, statements
from release.assurance.audit.model import Binary, FeedInfo, Finding, Report, Status
from release.repository import Repository
from tools.brand import DEFAULT_BRAND, Brand, load_brand

BRAND_DIRECTORY = Path(__file__).resolve().parents[3] / "os/brands" / DEFAULT_BRAND
HOSTILE = "<script>alert(1)</script> ]]> &amp; [a](javascript:b) \x1b[2J\x00\n\u202e\ud800"


def brand() -> Brand:
    return load_brand(BRAND_DIRECTORY)


def finding(
    name: str,
    status: Status = Status.OPEN,
    source: str = "openssl",
    part: str = "image",
    **more: Any,
) -> Finding:
    """Return a finding in one binary package, which has the name of its source."""
    binary = Binary(source, "1.0-1", f"pkg:deb/debian/{source}@1.0-1?arch=amd64", (part,))
    return Finding(name, source, "1.0-1", (binary,), status, **more)


def report(
    version: object, findings: Sequence[Finding], date: datetime.datetime, flavor: str = "default"
) -> Report:
    feeds = (FeedInfo("debian", "tracker", "feed.json", date, 1),)
    return Report(str(version), flavor, tuple(findings), feeds)


def advise(
    repository: Repository,
    findings: Mapping[Any, Sequence[Finding]],
    now: datetime.datetime,
    channels: Sequence[str] = ("alpha",),
) -> list[publish.Outcome]:
    """Publish the findings of each version, or of each pair of a version and a flavor."""
    keys = {key: key if isinstance(key, tuple) else (key, "default") for key in findings}
    reports = (
        report(version, findings[key], now, flavor) for key, (version, flavor) in keys.items()
    )
    return publish.publish(repository, brand(), statements.drafts(reports, now), channels, now)
