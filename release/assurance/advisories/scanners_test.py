"""The real grype and trivy apply the published statements to the SBOMs of a release."""

import pytest

from release.assurance.advisories.testkit import advise
from release.assurance.advisories.testkit_scanners import Grype, Trivy
from release.assurance.audit.model import Basis, Binary, Finding, Status
from release.repository import supplements
from release.sbom import cyclonedx, spdx
from release.sbom.model import Bom, Component, Role
from release.testkit import NOW, ONE, make_repository, publish
from services.lib.trust.layout import ADVISORIES

pytestmark = pytest.mark.time_limit(1800)


def package(name, version, source, source_version, role=Role.PACKAGE):
    upstream = source if version == source_version else f"{source}%40{source_version}"
    quoted = version.replace(":", "%3A").replace("+", "%2B")
    purl = f"pkg:deb/debian/{name}@{quoted}?arch=amd64&distro=debian-13&upstream={upstream}"
    return Component(name, version, role, purl, source=(source, source_version))


KERNEL = package("linux-source-6.12", "6.12.122-1", "linux", "6.12.122-1", Role.KERNEL)
LIBSSL = package("libssl3t64", "3.5.1-1+deb13u1", "openssl", "3.5.1-1+deb13u1")
LEGACY = package("openssl-provider-legacy", "3.5.1-1+deb13u1", "openssl", "3.5.1-1+deb13u1")
REBUILT = package("libcap2", "1:2.75-10+b1", "libcap", "2.75-10")
CARRIER = package("podman", "5.4.2-1", "libpod", "5.4.2-1")
CODE = Component(
    "runc",
    "1.1-1",
    Role.STATIC,
    "pkg:deb/debian/runc@1.1-1?arch=source&distro=debian-13",
    source=("runc", "1.1-1"),
)
CLEARED = {"justification": "vulnerable_code_not_present", "evidence": "It is not compiled."}


def finding(name, status, *components, **more):
    binaries = tuple(Binary(each.name, each.version, each.purl) for each in components)
    return Finding(name, *components[0].source, binaries, status, **more)


FINDINGS = (
    finding("CVE-2026-1001", Status.NOT_AFFECTED, KERNEL, basis=Basis.BUILD, **CLEARED),
    finding("CVE-2026-1002", Status.FIXED, KERNEL, basis=Basis.KERNEL_RECORD),
    finding("CVE-2026-1003", Status.OPEN, KERNEL),
    finding("CVE-2026-1004", Status.NOT_AFFECTED, LIBSSL, LEGACY, basis=Basis.DECISION, **CLEARED),
    finding("CVE-2026-1005", Status.FIXABLE, LIBSSL, LEGACY, fixed_version="3.5.2-1"),
    finding("CVE-2026-1006", Status.OPEN, REBUILT, undetermined=True),
    finding("CVE-2026-1007", Status.NOT_AFFECTED, REBUILT, basis=Basis.DECISION, **CLEARED),
    finding("CVE-2026-1008", Status.NOT_AFFECTED, LEGACY, basis=Basis.DECISION, **CLEARED),
    finding("CVE-2026-1008", Status.OPEN, LIBSSL),
)
LINKED = Binary(CARRIER.name, CARRIER.version, CARRIER.purl, static=True, code_purl=CODE.purl)
STATIC = Finding(
    "CVE-2026-1009", *CODE.source, (LINKED,), Status.NOT_AFFECTED, Basis.DECISION, **CLEARED
)
METAL = (finding("CVE-2026-1001", Status.OPEN, KERNEL), *FINDINGS[1:], STATIC)


def pairs(findings):
    return {(each.id, binary.name) for each in findings for binary in each.binaries}


@pytest.mark.parametrize("kind", [Grype, Trivy])
def test_a_scanner_hides_exactly_what_does_not_apply(kind, tmp_path):
    repository, work = make_repository(tmp_path), tmp_path / "work"
    publish(repository, tmp_path, ONE)
    advise(repository, {ONE: (*FINDINGS, STATIC), (ONE, "metal"): METAL}, NOW)
    work.mkdir()
    for name, file in supplements.listed(repository.state(), "alpha", ADVISORIES).items():
        (work / name).write_bytes(supplements.read(repository.store, file))
    components = (
        Component("debian", "13", Role.DISTRIBUTION),
        KERNEL,
        LIBSSL,
        LEGACY,
        REBUILT,
        CARRIER,
        CODE,
    )
    bom = Bom("os", "OS", str(ONE), "Vendor", "https://example.org", 0, components)
    (work / "cdx.json").write_text(cyclonedx.render(bom))
    (work / "spdx.json").write_text(spdx.render(bom))
    sources = {each.source for each in FINDINGS}
    database = {s: sorted({e.id for e in FINDINGS if e.source == s}) for s in sources}
    scanner = kind(work, database | {CODE.name: [STATIC.id]})

    applying = pairs(each for each in FINDINGS if each.status.applies)
    for sbom in ("cdx.json", "spdx.json"):
        assert scanner.scan(sbom) == pairs(FINDINGS) | {(STATIC.id, CODE.name)}
        for vex in ("strake-324.0.0-default.openvex.json", "strake-324_0_0-default.json"):
            assert scanner.scan(sbom, vex) == applying, (sbom, vex)
    on_metal = scanner.scan("cdx.json", "strake-324.0.0-metal.openvex.json")
    assert on_metal == applying | pairs(METAL[:1])
