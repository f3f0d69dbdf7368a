"""A temporary update repository with releases in the alpha channel, signed with test keys."""

import datetime
import os
import shutil
from collections.abc import Iterable
from pathlib import Path

from release.contents.delta.sandboxed import generate_delta
from release.manifest import Kind, Manifest, Policy, Release, describe_file, load_manifest
from release.repository import Repository, add
from release.repository.deltas import DeltaGenerator, Payload
from release.rules.checks import Waiver
from release.rules.requests import variant_loss
from release.signing.keys import KeyDirectory
from services.lib.files import link_or_copy
from services.lib.release import variants
from services.lib.trust.file_names import MANIFEST
from tests.harness.releases.derived import BootableRelease

CHANNEL = "alpha"
_LOADERS = (("-loader.efi", "loader"), ("-bios.img", "bios-loader"))


def publish(
    releases: Iterable[BootableRelease],
    keys: KeyDirectory,
    directory: Path,
    now: datetime.datetime | None = None,
    *,
    deltas: bool = True,
    loaders: tuple[Path, Path] | None = None,
) -> Repository:
    """Publish the releases' slots, UKIs and extensions, and deltas, in `directory`/repository.

    A later call with the same directory adds releases to that repository. `now` is the time of
    signing. A release of another variant gets empty files as its default one. `loaders` are the
    boot loaders for UEFI and for a BIOS, which an installer downloads after a network boot.

    Raises:
        ReleaseError: the keys cannot sign for the channel.
    """
    repository = Repository(directory / "repository", keys)
    now = now or datetime.datetime.now(datetime.UTC)
    for release in releases:
        folder = directory / str(release.version)
        folder.mkdir()
        name = f"{release.brand_id}_{release.version}"
        artifacts = []
        own = release.variant
        for variant in dict.fromkeys((variants.LEAN, own)):
            slot, kernel = (folder / f"{variant.suffixed(name)}.{x}" for x in ("root", "efi"))
            shutil.copyfile(release.slot if variant == own else os.devnull, slot)
            kernel.write_bytes(release.uki if variant == own else b"")
            for path, kind in ((slot, Kind.SLOT), (kernel, Kind.UKI)):
                artifacts.append(describe_file(path, variant.kind(kind)))
        for extension, image in release.extensions.items():
            copy = shutil.copyfile(
                image, folder / f"{own.base.suffixed(f'{name}-{extension}')}.raw"
            )
            artifacts.append(describe_file(copy, own.base.kind(Kind.SYSEXT)))
        for (suffix, loader_kind), loader in zip(_LOADERS, loaders or (), strict=False):
            copy = shutil.copyfile(loader, folder / f"{name}{suffix}")
            artifacts.append(describe_file(copy, loader_kind))
        (folder / MANIFEST).write_bytes(Manifest(release.version, tuple(artifacts)).encode())
        add(
            repository,
            Release(release.version, folder, allow_hardlink=True),
            CHANNEL,
            Policy(),
            now,
            delta_generator=DeltaGenerator(_delta) if deltas else None,
            waiver=_any_variants(load_manifest(folder)),
        )
    return repository


def republish(directories: Iterable[Path], keys: KeyDirectory, directory: Path) -> Repository:
    """Publish release directories unchanged, and deltas, in `directory`/repository."""
    repository = Repository(directory / "repository", keys)
    now = datetime.datetime.now(datetime.UTC)
    for source in directories:
        manifest = load_manifest(source)
        folder = directory / str(manifest.version)
        folder.mkdir()
        for name in (MANIFEST, *(artifact.name for artifact in manifest.artifacts)):
            link_or_copy(source / name, folder / name)
        release = Release(manifest.version, folder, allow_hardlink=True)
        add(
            repository,
            release,
            CHANNEL,
            Policy(),
            now,
            delta_generator=DeltaGenerator(_delta),
            waiver=_any_variants(manifest),
        )
    return repository


def _delta(old: Payload, new: Payload, path: Path) -> str | None:
    return generate_delta(old, new, path) if new.size else None


def _any_variants(manifest: Manifest) -> Waiver:
    """A test's release need not have the flavors and architectures of the one before it."""
    lacking = (variant.name for variant in variants.ALL if variant not in manifest.variants)
    return Waiver(tuple(map(variant_loss, lacking)))
