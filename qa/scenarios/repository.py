"""A temporary update repository with releases in the alpha channel, signed with test keys."""

from __future__ import annotations

import datetime
import shutil
from collections.abc import Iterable
from pathlib import Path

from qa.scenarios.release import Release
from release.delta.sandboxed import generate_delta
from release.keys import KeyDirectory
from release.manifest import Kind, Manifest, Policy, describe_file
from release.manifest import Release as Published
from release.repository import Repository, add
from release.repository.deltas import DeltaGenerator
from services.lib.trust.file_names import MANIFEST

CHANNEL = "alpha"


def publish(
    releases: Iterable[Release],
    keys: KeyDirectory,
    directory: Path,
    now: datetime.datetime | None = None,
    *,
    deltas: bool = True,
) -> Repository:
    """Publish the releases' slots, UKIs and extensions, and deltas, in `directory`/repository.

    A later call with the same directory adds releases to that repository. `now` is the time of
    signing.

    Raises:
        ReleaseError: the keys cannot sign for the channel.
    """
    repository = Repository(directory / "repository", keys)
    now = now or datetime.datetime.now(datetime.UTC)
    for release in releases:
        folder = directory / str(release.version)
        folder.mkdir()
        name = f"strake_{release.version}"
        slot, kernel = folder / f"{name}.root", folder / f"{name}.efi"
        shutil.copyfile(release.slot, slot)
        kernel.write_bytes(release.uki)
        artifacts = [describe_file(slot, Kind.SLOT), describe_file(kernel, Kind.UKI)]
        for extension, image in release.extensions.items():
            copy = shutil.copyfile(image, folder / f"{name}-{extension}.raw")
            artifacts.append(describe_file(copy, Kind.SYSEXT))
        (folder / MANIFEST).write_bytes(Manifest(release.version, tuple(artifacts)).encode())
        add(
            repository,
            Published(release.version, folder, allow_hardlink=True),
            CHANNEL,
            Policy(),
            now,
            delta_generator=DeltaGenerator(generate_delta) if deltas else None,
        )
    return repository
