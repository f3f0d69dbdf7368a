"""The manual's pages on the release checks and the artifacts, for `./strake docs generate`."""

from dataclasses import replace
from pathlib import Path

from cli.reference.markdown import GenerateError, code, page, sentence, table
from release.contents import artifacts
from release.workflows.cut.checks import CHECKS
from release.workflows.qualify import table as qualification
from services.lib.release import flavors
from services.lib.release.version import Version
from tools.brand import load_brand
from tools.formats import table as formats

_VERSION = Version(400, 0, 0)
_TIERS = {
    qualification.Tier.BETA: "Before beta and stable",
    qualification.Tier.STABLE: "Before stable",
    qualification.Tier.MERGE: "Before a merge",
}
_CHECKS_INTRODUCTION = """\
A release passes two kinds of check. The first kind runs when the release is *cut*: built, signed
and published. The second kind *qualifies* it for a channel, such as beta or stable. These commands
list the checks that 401.0.0 needs for beta, with the state of each, and then run the missing ones:

```sh
./strake qualify 401.0.0 beta --list
./strake qualify 401.0.0 beta
```"""
_QUALIFICATION_INTRODUCTION = """\
The tables below list the checks of [qualification](../release/qualification.md), by the point at
which they must pass. The last table is for changes to Strake's source:
`./pants test --tier=merge ::` runs those checks. The columns are these:

- **Needs** is what the host must offer. `vm` is QEMU, which also works without KVM. `namespaces` is
  the right to run test systems in Linux namespaces, and `lab` is either of the two. `downloads` is
  access to package indexes, and `root` is the root user. `released-samples` is a directory with
  data that released versions stored, named by `STRAKE_RELEASED_SAMPLES`.
- **Minutes** is the rough CPU time on a host without KVM, for planning.
- **Short list** marks the only checks that a new *brand*, a distribution of your own, must pass.
  It can require others by naming them under `also` in its qualification policy.

A *flavor* is a kind of image: `metal` has Debian's kernel, and `lean` has Strake's own.
*STATE* is a machine's writable partition. *gear* runs containers as systemd services."""
_PURPOSES = {
    "disk": "The whole disk of a new machine, compressed",
    "slot": "The root file system, which an update writes to one of the two root partitions",
    "uki": "The unified kernel image (UKI): the kernel and its command line, signed",
    "loader": "The boot loader for UEFI, systemd-boot",
    "bios-loader": "The boot loader for a BIOS",
    "sysext": "A system extension, which a machine can add to `/usr`",
    "toolbox": "The container image with debugging tools",
    "image-facts": "The partitions of the disk, and the digests of the image's files",
    "uki-facts": "The UKI's kernel version, command line, root hash and digests",
    "kernel-facts": "The kernel's version and other facts of its build",
    "kernel-config": "The kernel's configuration",
    "kernel-inputs": "The source files that went into the kernel, for `./strake audit`",
    "files": "The list of the files in the root file system",
    "files-packed": "The list of files, compressed for machines",
    "elf": "Facts about each program and shared library",
    "symbols": "The symbols that each shared library exports",
    "packages": "The version, licence and security fixes of each package",
    "packages-packed": "The list of packages, compressed for machines",
    "sbom-spdx": "The system's software bill of materials (SBOM), as SPDX",
    "sbom-cyclonedx": "The system's SBOM, as CycloneDX",
    "sysext-spdx": "The extension's SBOM, as SPDX",
    "sysext-cyclonedx": "The extension's SBOM, as CycloneDX",
    "toolbox-spdx": "The toolbox's SBOM, as SPDX",
    "toolbox-cyclonedx": "The toolbox's SBOM, as CycloneDX",
    "qcow2-arm64": "OpenStack, QEMU, libvirt",
    "iso-arm64": "A live CD or USB stick that runs from memory, for installation or repair (UEFI)",
    "manual": "This manual, if [brand.toml](brand-toml.md) has `manual = true`",
    "wheel": "The services and the `strake` command, in pure Python",
    "wheel-compiled": "The same with compiled modules, for a faster etcd",
    "wheel-programs": "etcd, fleetctl and the other programs as commands",
    "sdist": "The source distribution",
}
"""What each kind of file is for. The image formats have their own descriptions."""
_ARTIFACTS_INTRODUCTION = """\
A release's `manifest.json` lists each of its files with a *kind*, by which programs find it, and
with its digest. This finds the disk for QEMU:

```console
$ jq -r '.artifacts[] | select(.kind == "metal-qcow2") | .name' manifest.json
acme_400.0.0-metal.qcow2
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
        _QUALIFICATION_INTRODUCTION,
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
    # The tables come from three made-up brands: a lean one, one with both flavors, and one
    # with arm64. The tables for metal and arm64 list only the files that the plain brand lacks.
    plain = replace(default, id="ID", flavors=(flavors.LEAN,), architectures=(), manual=True)
    usual = artifacts.artifact_set(root, plain, _VERSION).specs
    metal = artifacts.artifact_set(root, replace(plain, flavors=flavors.ALL), _VERSION).specs
    arm64 = artifacts.artifact_set(root, replace(plain, architectures=("arm64",)), _VERSION).specs
    about = {
        image_format.name: image_format.about
        for image_format in formats.load(root / artifacts.FORMATS_FILE)
    }

    def purpose(kind: str) -> str:
        plain_kind = kind.removeprefix("metal-").removesuffix("-arm64")
        if found := _PURPOSES.get(kind) or about.get(plain_kind) or _PURPOSES.get(plain_kind):
            return found
        raise GenerateError(f"the kind of file {kind} has no description")

    def listed(specs: list[artifacts.ArtifactSpec]) -> str:
        rows = (
            (
                code(spec.name.replace(str(_VERSION), "VERSION")),
                code(spec.kind),
                "" if spec.address == artifacts.PACKAGES else code(spec.address),
                purpose(spec.kind),
            )
            for spec in specs
        )
        return table(("File", "Kind", "Build target", "For"), rows)

    return page(
        "The files of a release",
        _ARTIFACTS_INTRODUCTION,
        "In the tables below, `ID` is the short name of the distribution, or *brand*, here `acme`."
        " `./strake build TARGET` builds the files of a build target. The targets named `papers`"
        " build the SBOMs and the lists of packages and files.",
        "Besides these files, the manifest lists the release notes, and each system extension that"
        " the brand adds: `ID_VERSION-NAME.raw`, of the kind `sysext`.",
        "## System, images and SBOMs",
        listed([spec for spec in usual if spec.address != artifacts.PACKAGES]),
        "## With the metal flavor",
        "The table above is for the lean flavor. A brand with both flavors also has these files."
        " One with only the metal flavor has them in place of the lean flavor's, and has every"
        " other image format with `-metal` after the version.",
        listed([spec for spec in metal if spec not in usual]),
        "## With arm64",
        "A brand that adds arm64 also has these files.",
        listed([spec for spec in arm64 if spec not in usual]),
        "## Python packages",
        "They contain the unbranded source tree, so only releases of the default brand have them."
        " `./strake package` builds them, so they have no build target.",
        listed([spec for spec in usual if spec.address == artifacts.PACKAGES]),
    )
