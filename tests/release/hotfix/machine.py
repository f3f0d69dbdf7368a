"""A rebuilder reproduces the hotfix, and a machine that requires that rebuilder installs it."""

import datetime
import json
import shutil
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

from release.assurance import rebuilds
from release.assurance.rebuilds.testkit import Rebuilder
from release.manifest import Manifest, parse_manifest
from release.source_tree.git import WorkTree
from services.lib.release import rebuilders
from services.lib.release.version import Version, parse_version
from services.lib.trust.file_names import MANIFEST
from services.lib.trust.layout import target_path
from tests.harness.scenario import expect, expect_equal, expect_in, machines, shell
from tests.harness.scenario.context import Context
from tests.harness.scenario.machines import File
from tests.release.hotfix.fix import CVE
from tests.release.hotfix.vendor import BRAND, Vendor
from tools.vm import Image, VirtualMachine

IMAGE = "stable-image"
"""The directory with the disk image of the vulnerable release."""

_REBUILDER = "university"


@dataclass(slots=True)
class _PublicEndpoint:
    """The bucket's port, which is all that the machine can reach."""

    server_port: int
    unplugged: bool = False


def rebuild(vendor: Vendor) -> None:
    """A rebuilder builds the hotfix's tag in a clean clone, which has no private key.

    It shares this host's build cache, because an empty one would compile the kernel.
    """
    manifest = hotfix_manifest(vendor)
    work = vendor.directory / "rebuilder"
    shutil.rmtree(work, ignore_errors=True)
    work.mkdir()
    commit = vendor.git("rev-parse", f"{vendor.facts['tag']}^{{commit}}")
    digests = rebuilds.rebuild(
        WorkTree(vendor.tree), commit, manifest, BRAND, work, lambda _: None, shared_caches=True
    )
    different = [each.name for each in rebuilds.compare(manifest, digests) if not each.reproduced]
    expect_equal(different, [], "the artifacts that were not reproduced")
    vendor.log(f"the rebuilder got the same {len(manifest.artifacts)} digests")
    vendor.facts["rebuilt"] = {"commit": commit, "digests": dict(digests)}
    shutil.rmtree(work)


def update(vendor: Vendor, context: Context) -> None:
    """The machine waits for the rebuilder's statement, and then updates from the bucket."""
    old, new = (parse_version(vendor.facts[name]) for name in ("stable", "hotfix"))
    rebuilder = Rebuilder(context.work / f"{_REBUILDER}.pem")
    url = urlsplit(vendor.bucket.public_url)
    assert url.port is not None
    setup = context.update_setup(
        Image.load(vendor.directory / IMAGE),
        server=_PublicEndpoint(url.port),
        server_path=url.path,
        channel="stable",
        cpus=1,
        settings=f"{rebuilders.KEY}=1\n",
        files=(File(f"{rebuilders.DIRECTORY}/{_REBUILDER}.pem", rebuilder.pem.decode()),),
    )
    with setup.machine(fresh=True) as machine:
        machines.expect_version(machines.wait_booted(machine), old)
        known = _vulnerabilities(machine)
        expect_equal(known, {CVE: str(new)}, "the machine's vulnerabilities, and their fixes")
        _expect_wait(vendor, machine, new)

        vendor.on_bucket("reproduce", new, "--add", _statement(vendor, rebuilder, context.work))
        vendor.log(machines.update(machine))
        machines.expect_version(machines.reboot(machine), new)
        expect_equal(_vulnerabilities(machine), {}, f"the vulnerabilities of {new}")
        status = json.loads(shell.output(machine, "strakectl status --json"))
        expect_equal(status["rebuilders"]["waiting"], None, "the release that waits")
        shell.expect_no_denials(machine)
    vendor.log(f"the machine runs {new}, and no longer has {CVE}")


def _expect_wait(vendor: Vendor, machine: VirtualMachine, version: Version) -> None:
    waits = f"{version} waits for rebuilders: 0 of 1 have reproduced it"
    waits += f"; no statement from {_REBUILDER}"
    expect_in(waits, machines.update(machine))
    vendor.log(status := machine.ssh("strakectl status", check=False).text)
    expect_in(waits, status)
    expect("reboot required" not in status, f"{version} was staged without a statement")
    expect_in("update-awaits-rebuilders", machine.ssh("strakectl health --json", check=False).text)


def _vulnerabilities(machine: VirtualMachine) -> dict[str, str | None]:
    listed = json.loads(shell.output(machine, "strakectl vulnerabilities --json"))
    return {each["id"]: each["fixed_in"] for each in listed["vulnerabilities"]}


def _statement(vendor: Vendor, rebuilder: Rebuilder, directory: Path) -> Path:
    """Sign the digests that `rebuild` has noted, and return the statement's file."""
    rebuilt = vendor.facts["rebuilt"]
    now = datetime.datetime.now(datetime.UTC)
    report = rebuilds.report(
        hotfix_manifest(vendor),
        rebuilt["commit"],
        "https://university.example",
        rebuilt["digests"],
        now,
    )
    path = directory / "statement.sigstore.json"
    path.write_bytes(rebuilder.signer.sign_statement(rebuilds.statement(report)))
    return path


def hotfix_manifest(vendor: Vendor) -> Manifest:
    """Return the manifest of the published hotfix."""
    return parse_manifest(hotfix_file(vendor, MANIFEST), MANIFEST)


def hotfix_file(vendor: Vendor, name: str) -> bytes:
    """Download and verify a file of the published hotfix."""
    path = target_path("stable", vendor.facts["hotfix"], name)
    with vendor.public_session() as session:
        target = session.find(path)
        expect(target, f"the bucket has no {path}")
        assert target is not None
        return session.read(target)
