"""`./strake audit` and debsecan, Debian's own scanner, agree about the same packages.

One random history of fixes is written in debsecan's format, as the tracker's JSON and as OSV.
debsecan compares the versions with apt, in a sandbox that has only a loopback interface.
"""

import datetime
import random
import re
import zlib
from pathlib import Path
from typing import NamedTuple

import pytest

from release.assurance.audit import assess, contents, testkit
from release.assurance.audit.model import Status
from tools.debian import lock, toolstree
from tools.sandbox import Bind, Sandbox
from tools.workspace import store_dir

LOCK = Path(__file__).resolve().parents[2] / "3rdparty/debian/debsecan.lock"
VERSIONS = [
    f"{epoch}{upstream}-{revision}"
    for epoch in ("", "1:")
    for upstream in ("1.9", "1.10~rc1", "1.10", "1.10+ds1", "1.10a", "1.10.1")
    for revision in ("1~deb13u1", "1", "1+deb13u2", "1+deb13u10", "1.1", "2")
]
URGENCIES = {"low": "L", "medium": "M", "high": "H", "not yet assigned": " "}


class Flaw(NamedTuple):
    source: str
    id: str
    fixed: str
    urgency: str


def make_history(chance):
    packages, flaws = [], []
    for source in (f"source{number}" for number in range(40)):
        version = chance.choice(VERSIONS)
        packages += [
            testkit.control(source, version),
            testkit.control(f"lib{source}", version, source),
            testkit.control(f"{source}-rebuilt", f"{version}+b2", f"{source} ({version})"),
            testkit.control(f"{source}-own-version", "9:0-1", f"{source} ({version})"),
        ][chance.randrange(4) :]
        for fixed in ("", "0", version, f"{version}+b1", *chance.sample(VERSIONS, 8)):
            name = f"CVE-2026-{1000 + len(flaws)}"
            flaws.append(Flaw(source, name, fixed, chance.choice(list(URGENCIES))))
    return packages, flaws


PACKAGES, FLAWS = make_history(random.Random(1))
AFFECTING = [flaw for flaw in FLAWS if flaw.fixed != "0"]


def as_tracker():
    return testkit.tracker(
        *(
            (source, name, {"urgency": urgency, **({"fixed_version": fixed} if fixed else {})})
            for source, name, fixed, urgency in FLAWS
        )
    )


def as_osv():
    def affected(flaw):
        events = [{"introduced": "0"}, *([{"fixed": flaw.fixed}] if flaw.fixed else [])]
        return {
            "package": {"ecosystem": "Debian:13", "name": flaw.source},
            "ranges": [{"type": "ECOSYSTEM", "events": events}],
            "ecosystem_specific": {"urgency": flaw.urgency},
        }

    return [{"id": f"DEBIAN-{flaw.id}", "affected": [affected(flaw)]} for flaw in AFFECTING]


@pytest.fixture(scope="module")
def by_debsecan(tmp_path_factory):
    directory = tmp_path_factory.mktemp("debsecan")
    lines = ["VERSION 1", *(f"{flaw.id},,A flaw" for flaw in AFFECTING), ""]
    for at, (source, _, fixed, urgency) in enumerate(AFFECTING):
        lines.append(f"{source},{at},S{URGENCIES[urgency]}?{'F' if fixed else ' '},{fixed},")
    (directory / "trixie").write_bytes(zlib.compress("\n".join([*lines, "", "", ""]).encode()))
    with (directory / "status").open("w") as status:
        for package in PACKAGES:
            status.writelines(f"{key.title()}: {value}\n" for key, value in package.items())
            status.write("Status: install ok installed\n\n")
    tree = toolstree.materialise(lock.load(LOCK).subset("debsecan"), store_dir())
    options = ["--suite", "trixie", "--source", "file:///build/", "--status", "/build/status"]
    box = Sandbox(tree, (Bind(directory, "/build"),))
    printed = box.run(["python3", "/usr/bin/debsecan", *options]).text
    rows = re.findall(r"^(CVE\S+) (\S+)(?: \((fixed)?(?:, )?(?:(\w+) urgency)?\))?$", printed, re.M)
    assert len(rows) == len(printed.splitlines())
    return {
        (name, binary, bool(fixed), urgency or "unrated") for name, binary, fixed, urgency in rows
    }


@pytest.mark.parametrize("feed", [as_tracker, as_osv])
def test_both_find_the_same_vulnerabilities_and_fixes(by_debsecan, tmp_path, feed):
    files = {".cdx.json": ("sbom-cyclonedx", testkit.cyclonedx(PACKAGES))}
    (system,) = contents.of_directory(testkit.write_release(tmp_path / "release", files))
    report = assess.assess(system, testkit.open_feeds(tmp_path, feed()), (), datetime.date.min)
    assert by_debsecan == {
        (finding.id, binary.name, finding.status is Status.FIXABLE, finding.severity)
        for finding in report.findings
        for binary in finding.binaries
        if finding.status.applies
    }
    assert len(by_debsecan) > 400
    assert sum(each.status is Status.FIXED for each in report.findings) > 100
