"""The manual's pages on the release checks and the artifacts, for `./strake docs generate`."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from cli.reference.markdown import code, page, sentence, table
from release.contents import artifacts
from release.workflows.cut.checks import CHECKS
from services.lib.release import flavors
from services.lib.release.version import Version
from tests.runner import table as qualification
from tools.brand import load_brand
from tools.formats import table as formats

_VERSION = Version(400, 0, 0)
_TIERS = {
    qualification.Tier.BETA: "Before beta and stable",
    qualification.Tier.STABLE: "Before stable",
    qualification.Tier.CHANGE: "On every change",
    qualification.Tier.MERGE: "Before a merge",
}
_CHECKS_INTRODUCTION = """\
A release passes two kinds of check: those of its cut, and those that qualify it for a channel.
This lists the checks that 401.0.0 needs for beta, with the state of each, and then runs the
missing ones:

```sh
./strake qualify 401.0.0 beta --list
./strake qualify 401.0.0 beta
```"""
_ARTIFACTS_INTRODUCTION = """\
A release's `manifest.json` lists each of its files with a *kind*, by which programs find it, and
with its digest. This finds the disk for QEMU:

```console
$ jq -r '.artifacts[] | select(.kind == "qcow2") | .name' manifest.json
acme_400.0.0.qcow2
```"""


def checks() -> str:
    """Return the reference of the checks that a cut and `./strake qualify` run."""
    cut_rows = (
        (code(check.name), sentence(check.description), ", ".join(check.exempt)) for check in CHECKS
    )
    parts = [
        _CHECKS_INTRODUCTION,
        "## When a release is cut",
        "[`./strake cut`](../release/cut.md) signs a release only if it passes these checks."
        " `./strake promote` runs those that the new channel requires and the cut skipped.",
        table(("Check", "What it verifies", "Not required in"), cut_rows),
        "The check `modules` lists the modules in `/usr/lib/strake/python` that no unit, D-Bus"
        " service or launcher imports. `IMAGE_SERVICES` in `build-support/macros.py` decides what"
        " is shipped.",
        "The tables below are the checks of [qualification](../release/qualification.md). A new"
        " brand must pass only those of the short list."
        " The minutes are rough CPU times on a host without KVM, for planning.",
    ]
    for tier, title in _TIERS.items():
        rows = (
            (
                code(check.name),
                check.summary,
                code(*check.needs),
                str(check.cpu_minutes),
                "yes" if check.short else "",
            )
            for check in qualification.load()
            if check.tier == tier
        )
        parts += [
            f"## {title}",
            table(("Check", "What it shows", "Needs", "Minutes", "Short list"), rows),
        ]
    return page("Release checks", *parts)


def artifact_list(root: Path) -> str:
    """Return the reference of the files of a release."""
    default = load_brand(root / artifacts.BRANDS / artifacts.DEFAULT_BRAND)
    # The tables come from three made-up brands: a plain one, one with the metal flavor, and one
    # with arm64. The tables for metal and arm64 list only the files that the plain brand lacks.
    plain = replace(default, id="ID", flavors=(), architectures=(), manual=True)
    usual = artifacts.artifact_set(root, plain, _VERSION).specs
    metal = artifacts.artifact_set(root, replace(plain, flavors=(flavors.METAL,)), _VERSION).specs
    arm64 = artifacts.artifact_set(root, replace(plain, architectures=("arm64",)), _VERSION).specs
    about = {
        image_format.name: image_format.about
        for image_format in formats.load(root / artifacts.FORMATS_FILE)
    }

    def listed(specs: list[artifacts.ArtifactSpec]) -> str:
        rows = (
            (
                code(spec.name.replace(str(_VERSION), "VERSION")),
                code(spec.kind),
                "" if spec.address == artifacts.PACKAGES else code(spec.address),
                about.get(spec.kind, ""),
            )
            for spec in specs
        )
        return table(("File", "Kind", "Build target", "For"), rows)

    return page(
        "The files of a release",
        _ARTIFACTS_INTRODUCTION,
        "In the tables below, `ID` is the brand's `id`, here `acme`. The manifest also lists the"
        " release notes. A brand's own extension is `ID_VERSION-NAME.raw`, of"
        " the kind `sysext`. The manual needs `manual = true` in [brand.toml](brand-toml.md).",
        "The targets named `papers` build the SBOMs and the lists of packages and files.",
        "## System, images and SBOMs",
        listed([spec for spec in usual if spec.address != artifacts.PACKAGES]),
        "## With the metal flavor",
        listed([spec for spec in metal if spec not in usual]),
        "## With arm64",
        listed([spec for spec in arm64 if spec not in usual]),
        "## Python packages",
        "They contain the unbranded source tree, so only releases of the default brand have them.",
        listed([spec for spec in usual if spec.address == artifacts.PACKAGES]),
    )
