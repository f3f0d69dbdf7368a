"""Released update agents never read a file for arm64, whatever their settings are.

An agent's code comes from git, and runs in its own process on a simulated disk. The repository has
every artifact of a real release under its real name, and a delta for each variant.
"""

import json
import os
import sys
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from release.contents.artifacts import BRANDS, DEFAULT_BRAND, artifact_set
from release.manifest import Kind, Manifest, Policy, Release, describe_file
from release.repository import DeltaGenerator, Payload, Repository, add
from release.testkit import NOW, make_repository, pinned_root
from services.lib import proc
from services.lib.release import flavors, variants
from services.lib.release.variants import Variant
from services.lib.release.version import Version
from services.lib.trust.file_names import MANIFEST
from services.update.delta import uki
from services.update.delta.hashtree import VerityParams
from services.update.testkit import SmallRelease, small_release
from tests.harness.scenario import expect
from tools.brand import load_brand
from tools.workspace import repo_root

COMMITS = ("d512a4a", "3e2dd32")
"""The released commits that have an update agent."""
OLD = Version(400, 0, 0)
NEW = Version(401, 0, 0)

_SOURCE = Path(__file__).resolve().parents[3]
_MACHINE = Path(__file__).with_name("architectures.py.in")
_SETTINGS = ("", "default", "metal", "arm64", "ARM64", "arm", "aarch64", "arm64-metal")
"""The values of FLAVOR to try."""


def system(directory: Path, version: Version, variant: Variant) -> SmallRelease:
    """Return the root slot and the UKI of a variant."""
    words = "" if variant == variants.LEAN else f" strake.flavor={variant.flavor} {variant}"
    return small_release(directory, str(version), arguments=words)


def publish(directory: Path, versions: Sequence[Version] = (OLD, NEW)) -> Repository:
    """Publish releases with all variants in alpha. Other files contain their own names."""
    repository = make_repository(directory)
    brand = load_brand(_SOURCE / BRANDS / DEFAULT_BRAND)
    brand = replace(brand, flavors=flavors.ALL, architectures=(variants.ARM64.name,))

    def delta(old: Payload, _: Payload, path: Path) -> str:
        """Write a delta that an agent downloads and rejects, so that it reads the slot too."""
        path.write_bytes(b"not a delta")
        with old.uki.open("rb") as image:
            return VerityParams.from_command_line(uki.command_line(image)).root_hash

    for version in versions:
        (folder := directory / str(version)).mkdir()
        contents: dict[str, bytes] = {}
        artifacts = []
        for variant in variants.ALL:
            own = system(directory, version, variant)
            contents |= {variant.kind(Kind.SLOT): own.slot, variant.kind(Kind.UKI): own.kernel}
        for spec in artifact_set(_SOURCE, brand, version).specs:
            (folder / spec.name).write_bytes(contents.get(spec.kind, spec.name.encode()))
            artifacts.append(describe_file(folder / spec.name, spec.kind))
        (folder / MANIFEST).write_bytes(Manifest(version, tuple(artifacts)).encode())
        release = Release(version, folder)
        deltas = DeltaGenerator(delta)
        add(repository, release, "alpha", Policy(), NOW, delta_generator=deltas)
    (directory / "root.json").write_bytes(pinned_root(repository.keys))
    return repository


def check(commit: str, work: Path) -> str:
    """Run the agent of a released commit with each setting. Raises ScenarioError."""
    (old := work / "old").mkdir()
    code = ("release", "services", "tools")
    proc.run(["git", "-C", repo_root(), "archive", "-o", work / "old.tar", commit, *code])
    proc.run(["tar", "-C", old, "-xf", work / "old.tar"])
    publish(work)
    argv = [sys.executable, "-c", _MACHINE.read_text(), str(work), NOW.isoformat(), *_SETTINGS]
    found = json.loads(proc.run(argv, cwd=old, env={**os.environ, "PYTHONPATH": str(old)}).stdout)
    foreign = [name for name in found["read"] if "arm64" in name or "arm-" in name]
    expect(not foreign, f"the agent read {', '.join(foreign)}")
    expect(any(name.endswith(".difference") for name in found["read"]), "no delta was read")
    for setting, outcome in found["booted"].items():
        flavor = (setting or flavors.LEAN) if found["has_flavors"] else flavors.LEAN
        if flavor in flavors.ALL:
            expected = system(work, NEW, variants.named(flavor)).command_line
            expect(outcome == expected, f"with FLAVOR={setting}, the result is {outcome}")
        else:
            expect("cannot boot this machine" in outcome, f"FLAVOR={setting} gave {outcome}")
    return (
        f"with {len(_SETTINGS)} values of FLAVOR, its agent read {len(found['read'])} files of"
        " releases that have arm64, and none for arm64"
    )
