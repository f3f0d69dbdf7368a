"""From SBOMs, feeds and decisions to findings."""

import datetime
import json
import random
from pathlib import Path

import pytest

from release.assurance.audit import assess, contents, cvss, settings
from release.assurance.audit.model import AuditError, Basis, Severity, Status, by_product
from release.assurance.audit.settings import FailOn, Threshold
from release.assurance.audit.testkit import (
    cna_record,
    control,
    cyclonedx,
    kernel_inputs,
    open_feeds,
    tracker,
    with_driver,
    write_release,
)
from release.sbom.model import Role
from tools.kernel import inputs

TODAY = datetime.date(2027, 1, 10)
CVE = "CVE-2026-1000"
PACKAGES = [
    control("libssl3", "3.5.1-1+b2", "openssl (3.5.1-1)"),
    control("openssl", "3.5.1-1"),
    control("podman", "5.4-1", built_using="runc (= 1.1.12-1)"),
]
SYSTEM = {".cdx.json": ("sbom-cyclonedx", cyclonedx(PACKAGES))}
DOCKER = {
    "-docker.raw": ("sysext", b""),
    "-docker.cdx.json": ("sysext-cyclonedx", cyclonedx([control("runc", "1.1.15-1")], "")),
}
EVIDENCE = kernel_inputs(["net/a.c"], ["net/a.h", "net/inc.c"], ["bt/b.c", "bt/b.h", "bt/Kconfig"])
KERNEL = {"-kernel-inputs.json.xz": ("kernel-inputs", EVIDENCE)}


@pytest.fixture
def audit(tmp_path):
    def run(debian=None, records=(), files=SYSTEM | KERNEL, decisions=""):
        found = open_feeds(tmp_path / "feeds", debian or tracker(), records)
        ruled = settings.parse(decisions, Path("audit.toml")).decisions
        flavors = contents.of_directory(write_release(tmp_path / "release", files))
        reports = [assess.assess(each, found, ruled, TODAY) for each in flavors]
        return reports if len(reports) > 1 else reports[0]

    return run


@pytest.mark.parametrize(
    ("state", "status"),
    [
        ({}, Status.OPEN),
        ({"status": "undetermined"}, Status.OPEN),
        ({"nodsa": "", "nodsa_reason": "ignored"}, Status.OPEN),
        ({"status": "resolved"}, Status.OPEN),
        ({"fixed_version": "not a version"}, Status.OPEN),
        ({"fixed_version": "0"}, Status.NOT_AFFECTED),
        ({"fixed_version": "3.5.1-1"}, Status.FIXED),
        ({"fixed_version": "3.5.1-1~deb13u1"}, Status.FIXED),
        ({"fixed_version": "3.5.1-1+deb13u1"}, Status.FIXABLE),
        ({"fixed_version": "3.5.1-1+b1"}, Status.FIXABLE),  # below the binary's version
        ({"fixed_version": "1:1.0-1"}, Status.FIXABLE),
    ],
)
def test_the_source_version_decides(audit, state, status):
    (finding,) = audit(tracker(("openssl", CVE, state), ("libssl3", "CVE-2026-2", {}))).findings
    assert (finding.source, finding.status) == ("openssl", status)
    assert [each.name for each in finding.binaries] == ["libssl3", "openssl"]
    purls = {each.get("purl") for each in json.loads(SYSTEM[".cdx.json"][1])["components"]}
    assert {each.purl for each in finding.binaries} <= purls


def osv(*events, name=CVE, ecosystem="Debian:13", **more):
    ranges = [{"type": "ECOSYSTEM", "events": [dict([each]) for each in events]}]
    package = {"ecosystem": ecosystem, "name": "openssl"}
    return {"id": f"DEBIAN-{name}", "affected": [{"package": package, "ranges": ranges}], **more}


START = ("introduced", "0")


@pytest.mark.parametrize(
    ("events", "status"),
    [
        ([START], Status.OPEN),
        ([START, ("fixed", "3.5.2-1")], Status.FIXABLE),
        ([("fixed", "3.5.1-1"), START], Status.FIXED),
        ([("introduced", "3.6-1")], Status.NOT_AFFECTED),
        ([START, ("last_affected", "3.5.1-1")], Status.OPEN),
        ([START, ("fixed", "3.0-1"), ("introduced", "3.5-1"), ("fixed", "3.6-1")], Status.FIXABLE),
    ],
)
def test_osv_ranges(audit, events, status):
    ignored = [
        osv(START, name="CVE-2026-2", ecosystem="Debian:12"),
        osv(START, name="CVE-2026-3", withdrawn="2026-01-01T00:00:00Z"),
    ]
    (finding,) = audit([osv(*events), *ignored]).findings
    assert (finding.id, finding.status) == (CVE, status)


def test_a_feed_for_another_debian_release_is_an_error(audit):
    with pytest.raises(AuditError, match="no entry for Debian 13"):
        audit([osv(START, ecosystem="Debian:12")])


@pytest.mark.parametrize(
    ("vector", "score"),
    [
        ("AV:N/AC:L/PR:N/UI:N/S:U/C:H/I:H/A:H", 9.8),
        ("AV:N/AC:L/PR:N/UI:N/S:C/C:H/I:H/A:H", 10.0),
        ("AV:N/AC:L/PR:N/UI:R/S:C/C:L/I:L/A:N", 6.1),
        ("AV:L/AC:L/PR:L/UI:N/S:U/C:N/I:N/A:H", 5.5),
        ("AV:L/AC:L", None),
    ],
)
def test_cvss_scores(vector, score):
    assert cvss.base_score(f"CVSS:3.1/{vector}") == score


def test_linked_code_needs_a_rebuild_although_the_package_has_the_fix(audit):
    report = audit(tracker(("runc", CVE, {"fixed_version": "1.1.15-1"})), files=SYSTEM | DOCKER)
    linked, own = report.findings
    assert (linked.status, linked.binaries[0].name) == (Status.OPEN, "podman")
    assert (own.status, own.binaries[0].parts) == (Status.FIXED, ("docker",))
    statuses = {
        purl.partition("?")[0]: f.status for (_, purl), f in by_product(report.findings).items()
    }
    assert statuses == {
        "pkg:deb/debian/podman@5.4-1": Status.OPEN,
        "pkg:deb/debian/runc@1.1.12-1": Status.OPEN,
        "pkg:deb/debian/runc@1.1.15-1": Status.FIXED,
    }


def test_a_carried_image_is_matched_against_its_own_debian_release(audit):
    sbom = cyclonedx([control("openssl", "3.0-1")], "", debian="12")
    files = SYSTEM | {"-container-agent.cdx.json": ("container-cyclonedx", sbom)}
    other = osv(START, name="CVE-2026-2", ecosystem="Debian:12")
    found = audit([osv(START), other], files=files).findings
    assert {each.id: each.binaries[0].parts for each in found} == {
        CVE: ("image",),
        "CVE-2026-2": ("container-agent",),
    }
    assert any("no entry for Debian 12" in gap for gap in audit([osv(START)], files=files).gaps)


@pytest.mark.parametrize(
    ("files", "status"),
    [
        (["bt/b.c", "bt/b.h"], Status.NOT_AFFECTED),
        (["bt/b.c", "net/a.c"], Status.OPEN),
        (["net/a.h"], Status.OPEN),
        (["net/inc.c"], Status.OPEN),
        (["bt/b.c", "bt/renamed.c"], Status.OPEN),
        (["bt/b.c", "bt/Kconfig"], Status.OPEN),
        (["bt"], Status.OPEN),
        ([], Status.OPEN),
    ],
)
def test_only_code_that_exists_and_is_unused_does_not_affect_the_kernel(audit, files, status):
    (finding,) = audit(records=[cna_record(CVE, files)]).findings
    assert finding.status is status
    assert finding.evidence
    assert bool(finding.justification) == (status is Status.NOT_AFFECTED)


def test_a_kernel_option_reopens_the_records_of_its_files(audit):
    archive = ["init/main.c", "net/bt/core.c", "include/bt.h", "net/can/raw.c"]
    records = [cna_record(f"CVE-2026-{at}", [name]) for at, name in enumerate(archive[1:])]

    base = [("init", "source_init/main.o := init/main.c\n")]
    option = ("net/bt", "source_net/bt/core.o := net/bt/core.c\ndeps_x := \\\n  include/bt.h \\\n")

    def statuses(commands):
        evidence = kernel_inputs(*inputs.used(commands, archive, "/build"), archive)
        files = SYSTEM | {"-kernel-inputs.json.xz": ("kernel-inputs", evidence)}
        return [each.status for each in audit(records=records, files=files).findings]

    assert statuses(base) == [Status.NOT_AFFECTED] * 3
    assert statuses([*base, option]) == [Status.OPEN, Status.OPEN, Status.NOT_AFFECTED]


@pytest.mark.parametrize(
    ("fixed", "is_old"),
    [("6.12.39", True), ("6.12.40", False), ("6.12.51", False), ("6.6.9", False)],
)
def test_a_kernel_feed_far_behind_the_kernel_is_named_although_its_file_is_new(
    audit, fixed, is_old
):
    gaps = audit(records=[cna_record(CVE, ["net/a.c"], fixed=[fixed])]).gaps
    assert any(f"no fix after Linux {fixed}" in each for each in gaps) == is_old


def test_evidence_counts_only_for_the_kernel_that_it_describes(audit):
    records = [cna_record(CVE, ["bt/b.c"])]
    metal = {
        "-metal.root": ("metal-slot", b""),
        "-metal.cdx.json": ("metal-sbom-cyclonedx", cyclonedx(PACKAGES, prebuilt=True)),
    }
    reports = audit(records=records, files=SYSTEM | KERNEL | metal)
    assert [(each.flavor, each.findings[0].status) for each in reports] == [
        ("default", Status.NOT_AFFECTED),
        ("metal", Status.OPEN),
    ]
    other = kernel_inputs(unused=["bt/b.c"], sha256="00" * 32)
    report = audit(records=records, files=SYSTEM | {"-k.xz": ("kernel-inputs", other)})
    assert report.findings[0].status is Status.OPEN
    assert "describes another kernel" in report.gaps[-1]


@pytest.mark.parametrize(
    ("introduced", "fixed", "debian", "status"),
    [
        ("5.0", ["6.12.50"], None, Status.FIXED),
        ("5.0", ["6.12.9"], None, Status.FIXED),
        ("5.0", ["6.12.100"], None, Status.OPEN),
        ("5.0", ["6.6.1", "6.13.1"], None, Status.OPEN),
        ("6.13", [], None, None),
        ("6.13", [], {}, Status.OPEN),
        ("5.0", ["6.12.50"], {}, Status.FIXED),
        ("5.0", ["6.12.50"], {"fixed_version": "6.12.51-1"}, Status.FIXABLE),
        ("5.0", ["6.12.51"], {"fixed_version": "6.12.50-1"}, Status.FIXED),
        ("5.0", [], {"fixed_version": "5.17.3-1"}, Status.OPEN),
        ("5.0", [], {"fixed_version": "0"}, Status.OPEN),
    ],
)
def test_the_kernel_by_both_feeds(audit, introduced, fixed, debian, status):
    data = None if debian is None else tracker(("linux", CVE, debian))
    found = audit(data, [cna_record(CVE, ["net/a.c"], introduced, fixed)]).findings
    assert [each.status for each in found] == ([status] if status else [])


def test_every_entry_of_a_record_counts(audit):
    backported = cna_record(CVE, ["net/a.c"], "6.13")
    span = {"version": "6.12.5", "lessThan": "6.13", "status": "affected", "versionType": "semver"}
    backported["containers"]["cna"]["affected"][0]["versions"].append(span)
    only_commits = cna_record("CVE-2026-2", ["net/a.c"])
    del only_commits["containers"]["cna"]["affected"][1]
    found = audit(records=[backported, only_commits]).findings
    assert [(each.status, each.undetermined) for each in found] == [
        (Status.OPEN, False),
        (Status.OPEN, True),
    ]


def test_unimportant_for_debians_kernel_says_nothing_about_ours(audit):
    debian = tracker(("linux", CVE, {"urgency": "unimportant"}))
    (finding,) = audit(debian, [cna_record(CVE, ["net/a.c"])]).findings
    assert finding.severity is Severity.UNRATED


def test_what_an_update_fixes(tmp_path):
    rows = [("openssl", f"CVE-2026-{at}", {"fixed_version": f"{at}-1"}) for at in (1, 2, 3)]
    found = open_feeds(tmp_path, tracker(*rows), [cna_record(CVE, ["a.c"], fixed=["6.12.9"])])
    assert assess.fixed_between(found, "13", "openssl", "1-1", "2-1") == ("CVE-2026-2",)
    assert assess.fixed_between(found, "13", "linux", "6.12.8-1", "6.12.10-1") == (CVE,)


def decision(status="accepted", package="openssl", more=""):
    why = 'justification = "component_not_present"' if status == "not_affected" else ""
    head = f'[[decision]]\nid = "{CVE}"\npackage = "{package}"\nstatus = "{status}"\n'
    return f'{head}reason = "We looked."\n{why}\n{more}\n'


FIXABLE = tracker(("openssl", CVE, {"fixed_version": "3.6-1"}))


@pytest.mark.parametrize(
    ("more", "counts"),
    [
        ("", True),
        ("expires = 2027-01-10", True),
        ("expires = 2027-01-09", False),
        ('versions = ["3.5.1-1"]', True),
        ('versions = ["3.5.0-1"]', False),
        ('flavors = ["metal"]', False),
    ],
)
def test_a_decision_counts_within_its_scope(audit, more, counts):
    text = decision("not_affected", more=more)
    report = audit(FIXABLE, decisions=text)
    assert report.findings[0].status is (Status.NOT_AFFECTED if counts else Status.FIXABLE)
    decisions = settings.parse(text, Path("audit.toml")).decisions
    assert bool(list(assess.idle_decisions(decisions, [report], TODAY))) != counts


def test_a_decision_about_one_binary_leaves_the_others_open(audit):
    found = audit(FIXABLE, decisions=decision(more='binaries = ["openssl"]')).findings
    assert [(f.binaries[0].name, f.accepted, Threshold().counts(f)) for f in found] == [
        ("openssl", True, False),
        ("libssl3", False, True),
    ]


def test_a_decision_overrules_the_evidence(audit):
    records = [cna_record(CVE, ["bt/b.c"])]
    (finding,) = audit(records=records, decisions=decision("affected", "linux")).findings
    assert (finding.status, finding.basis, finding.justification) == (
        Status.OPEN,
        Basis.DECISION,
        "",
    )


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (decision() + decision("affected", more='flavors = ["metal"]'), "already is a decision"),
        (decision().replace("accepted", "not_affected"), "justification is missing"),
        (decision(more='expiry = "2027-01-01"'), "unknown key expiry"),
        (decision(more="binaries = []"), "binaries is empty"),
        ('[feeds]\nmax_age = "soon"', "max_age"),
        ('[threshold]\nfail_on = "high"', "fail_on"),
    ],
)
def test_invalid_settings(text, message):
    with pytest.raises(AuditError, match=message):
        settings.parse(text, Path("audit.toml"))


def test_thresholds(audit):
    rows = {
        "CVE-1-1": {"fixed_version": "4-1", "urgency": "unimportant"},
        "CVE-1-2": {"fixed_version": "4-1", "urgency": "low"},
        "CVE-1-3": {"fixed_version": "4-1"},
        "CVE-1-4": {"urgency": "high"},
        "CVE-1-5": {"fixed_version": "1-1", "urgency": "high"},
    }
    found = audit(tracker(*(("openssl", name, state) for name, state in rows.items()))).findings

    def failing(*limits):
        return "".join(each.id[-1] for each in found if Threshold(*limits).counts(each))

    assert failing() == "23"
    assert failing(FailOn.OPEN, Severity.UNIMPORTANT) == "1234"
    assert failing(FailOn.OPEN, Severity.HIGH) == "34"
    assert failing(FailOn.NEVER) == ""


def test_the_first_sbom_format_is_audited_and_its_gaps_are_named(audit):
    def component(role, name, purl):
        hashes = [{"content": "ab"}]
        return {"bom-ref": f"{role}/{name}", "name": name, "purl": purl, "hashes": hashes}

    components = [
        component("kernel", "linux", "pkg:deb/debian/linux-source-6.12@6.12.50-1?arch=all"),
        component("package", "base-files", "pkg:deb/debian/base-files@13.8%2Bdeb13u1?arch=amd64"),
        component("package", "libssl3", "pkg:deb/debian/libssl3@3-1%2Bb2?upstream=openssl"),
    ]
    listed = {"packages": {"libssl3": {"source_version": "3-1"}}}
    files = {
        ".cdx.json": ("sbom-cyclonedx", json.dumps({"components": components}).encode()),
        "-packages.json": ("packages", json.dumps(listed).encode()),
        "-docker.raw": ("sysext", b""),
        "-toolbox.tar": ("toolbox", b""),
    }
    debian = tracker(("openssl", CVE, {"fixed_version": "3-1+b1"}))
    report = audit(debian, [cna_record("CVE-2026-2", ["bt/b.c"])], files)
    assert [each.status for each in report.findings] == [Status.OPEN, Status.FIXABLE]
    said = " ".join(report.gaps)
    for gap in ("not audited: docker, toolbox", "statically linked", "by its version only"):
        assert gap in said


def test_an_sbom_that_is_altered_or_malformed_is_an_error(tmp_path):
    write_release(tmp_path, {".cdx.json": ("sbom-cyclonedx", b'{"components": [1]}')})
    with pytest.raises(AuditError, match="not an SBOM"):
        contents.of_directory(tmp_path)
    (tmp_path / "acme_400.0.0.cdx.json").write_bytes(SYSTEM[".cdx.json"][1])
    with pytest.raises(AuditError, match="differs from its entry"):
        contents.of_directory(tmp_path)


def test_using_more_files_never_closes_a_vulnerability(audit):
    chance = random.Random(1)
    archive = [f"{at}.{chance.choice('chS')}" for at in range(30)]
    records = [
        cna_record(f"CVE-2026-{at}", chance.sample([*archive, "gone.c"], chance.randrange(4)))
        for at in range(60)
    ]
    before = set()
    for count in range(0, 31, 6):
        used = kernel_inputs(archive[:count:2], archive[1:count:2], archive[count:])
        report = audit(records=records, files=SYSTEM | {"-k.xz": ("kernel-inputs", used)})
        applying = {each.id for each in report.findings if each.status.applies}
        assert before < applying
        before = applying
    assert len(before) == len(records)


def test_drivers_that_are_not_from_debian_are_named_as_gaps(tmp_path):
    metal = with_driver(cyclonedx(PACKAGES), "fan", "acme-kernel-module-fan", "400.0.0")
    video = with_driver(cyclonedx([], ""), "cam", "cam-dkms", "2.1")
    video = with_driver(video, "loop", "v4l2loopback-dkms", "0.15.0-2", Role.PACKAGE)
    files = SYSTEM | {
        "-metal.root": ("metal-slot", b""),
        "-metal.cdx.json": ("metal-sbom-cyclonedx", metal),
        "-extension-video.cdx.json": ("sysext-cyclonedx", video),
    }
    default, metal = contents.of_directory(write_release(tmp_path, files))
    text = "These kernel modules are not from Debian, so they are not audited: "
    assert f"{text}cam." in default.gaps
    assert f"{text}cam, fan." in metal.gaps
    assert "v4l2loopback-dkms" in {each.name for each in metal.sources}
