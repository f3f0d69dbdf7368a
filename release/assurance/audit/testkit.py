"""Small feeds and releases for tests."""

import datetime
import hashlib
import json
import lzma
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from release.assurance.audit import feeds
from release.assurance.audit.settings import FeedSettings
from release.manifest import Artifact, Manifest
from release.sbom import collect, debs
from release.sbom import cyclonedx as renderer
from release.sbom.copyright import Licences
from release.sbom.model import Bom, Component, File, Role
from services.lib.release.version import parse_version

KERNEL = "6.12.50-1"
KERNEL_SHA256 = "4b" * 32

Control = Mapping[str, str]


def control(name: str, version: str, source: str = "", built_using: str = "") -> dict[str, str]:
    """Return the control fields of a binary package."""
    fields = {"package": name, "version": version, "source": source, "built-using": built_using}
    return {key: value for key, value in fields.items() if value}


def cyclonedx(
    packages: Iterable[Control], kernel: str = KERNEL, *, prebuilt: bool = False, debian: str = "13"
) -> bytes:
    """Return an SBOM as the build writes it. That of an extension has no `kernel`."""
    system = Component("debian", debian, Role.DISTRIBUTION)
    described = {
        each["package"]: debs.PackageInfo(debs.metadata_of(each, "", ""), Licences("MIT", {}), ())
        for each in packages
    }
    locked = [{"name": name, "arch": "amd64"} for name in described]
    listed = list(collect.packages(described, locked, {}, system))
    components = [*collect.static_code(listed, system)[0], system, *listed]
    if kernel:
        metadata = debs.metadata_of(control("linux-source-6.12", kernel, "linux"), "", "")
        linux = Component("linux", kernel, Role.KERNEL, collect.purl(metadata, "all", system))
        summary = "Kernel, as Debian compiled it" if prebuilt else ""
        source = ("linux", kernel)
        components.append(replace(linux, summary=summary, hashes=(KERNEL_SHA256,), source=source))
    bom = Bom("acme", "Acme", "1.0.0", "Acme", "https://example.org", 1, tuple(components))
    return renderer.render(bom).encode()


def with_driver(
    sbom: bytes, driver: str, name: str, version: str, role: Role = Role.OWN, module: bytes = b""
) -> bytes:
    """Add the component `name` to an SBOM, with the kernel module of a brand's driver."""
    path = f"usr/lib/modules/6.12.50-amd64/updates/{driver}/{driver}.ko"
    files = (File(path, hashlib.sha256(module).hexdigest(), ""),)
    purl = f"pkg:deb/debian/{name}@{version}" if role is Role.PACKAGE else ""
    components = (Component(name, version, role, purl, files=files),)
    bom = Bom("acme", "Acme", "1.0.0", "Acme", "https://example.org", 1, components)
    document = json.loads(sbom)
    document["components"] += json.loads(renderer.render(bom))["components"]
    return json.dumps(document).encode()


def kernel_inputs(
    compiled: Sequence[str] = (),
    included: Sequence[str] = (),
    unused: Sequence[str] = (),
    sha256: str = KERNEL_SHA256,
) -> bytes:
    """Return the evidence of a kernel's build."""
    compiled = ["init/main.c", *compiled]
    lists = {"compiled": compiled, "included": included, "archive": [*compiled, *included, *unused]}
    return lzma.compress(json.dumps({"format": 1, "sha256": sha256, **lists}).encode(), preset=0)


def write_release(
    directory: Path, files: Mapping[str, tuple[str, bytes]], version: str = "400.0.0"
) -> Path:
    """Write a release with a manifest. `files` has the kind and the content for each name's end."""
    directory.mkdir(parents=True, exist_ok=True)
    artifacts = []
    for end, (kind, data) in files.items():
        name = f"acme_{version}{end}"
        (directory / name).write_bytes(data)
        artifacts.append(Artifact(name, hashlib.sha256(data).hexdigest(), len(data), kind))
    manifest = Manifest(parse_version(version), tuple(artifacts))
    (directory / "manifest.json").write_bytes(manifest.encode())
    return directory


def tracker(*rows: tuple[str, str, Mapping[str, str]]) -> dict[str, Any]:
    """Return the tracker's JSON for rows of a source package, an ID and its fields in trixie."""
    document: dict[str, Any] = {"unused": {"CVE-1999-0001": {"releases": {"trixie": {}}}}}
    for source, name, given in rows:
        status = "resolved" if "fixed_version" in given else "open"
        state = {"status": status, "urgency": "not yet assigned", **given}
        record = {"description": state.pop("description", "A flaw"), "releases": {"trixie": state}}
        document.setdefault(source, {})[name] = record
    return document


def cna_record(
    name: str, files: Sequence[str], introduced: str = "5.0", fixed: Sequence[str] = ()
) -> dict[str, Any]:
    """Return a kernel CVE record. `fixed` has the first fixed version of each stable series."""
    unaffected = {"status": "unaffected", "versionType": "semver"}
    commit = {"version": "a" * 40, "lessThan": "b" * 40, "status": "affected", "versionType": "git"}
    versions = [
        {"version": introduced, "status": "affected"},
        {"version": "0", "lessThan": introduced, **unaffected},
        *(
            {"version": each, "lessThanOrEqual": f"{each.rpartition('.')[0]}.*", **unaffected}
            for each in fixed
        ),
    ]
    product = {"vendor": "Linux", "product": "Linux", "programFiles": list(files)}
    affected = [
        {**product, "defaultStatus": "unaffected", "versions": [commit]},
        {**product, "defaultStatus": "affected", "versions": versions},
    ]
    return {
        "containers": {"cna": {"affected": affected, "title": "net: fix a leak"}},
        "cveMetadata": {"cveId": name, "state": "PUBLISHED"},
    }


def write_feeds(directory: Path, debian: object, records: Iterable[object] = ()) -> FeedSettings:
    """Write both feeds, and return the settings that name them."""
    directory.mkdir(parents=True, exist_ok=True)
    lines = map(json.dumps, (cna_record("CVE-1999-0002", ["a.c"], "99.0"), *records))
    (directory / "debian.json").write_text(json.dumps(debian))
    (directory / "kernel.jsonl").write_text("\n".join(lines))
    return FeedSettings(str(directory / "debian.json"), str(directory / "kernel.jsonl"))


def open_feeds(directory: Path, debian: object, records: Iterable[object] = ()) -> feeds.Feeds:
    """Write both feeds, and load them with a cache in the same directory."""
    settings = write_feeds(directory, debian, records)
    return feeds.load(settings, datetime.datetime.now(datetime.UTC), len, directory / "cache")


def with_wheel(sbom: bytes, name: str, version: str) -> bytes:
    """Add a package from PyPI to an SBOM."""
    wheel = Component(name, version, Role.WHEEL, f"pkg:pypi/{name}@{version}")
    bom = Bom("acme", "Acme", "1.0.0", "Acme", "https://example.org", 1, (wheel,))
    document = json.loads(sbom)
    document["components"] += json.loads(renderer.render(bom))["components"]
    return json.dumps(document).encode()


def pypi_record(name: str, package: str, *events: str, **more: object) -> dict[str, Any]:
    """Return an OSV record with one range. Each event is like `fixed=2.0`."""
    pairs = (event.partition("=") for event in events)
    span = {"type": "ECOSYSTEM", "events": [{kind: version} for kind, _, version in pairs]}
    affected = {"package": {"ecosystem": "PyPI", "name": package}, "ranges": [span]}
    return {"id": name, "summary": "A flaw", "affected": [affected], **more}
