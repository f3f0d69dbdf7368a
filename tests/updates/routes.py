"""The releases that `./strake try update` takes a machine through."""

import datetime
from dataclasses import dataclass
from pathlib import Path

from release.errors import ReleaseError
from release.repository.bucket import source_at
from services.lib import trust
from services.lib.release.version import Version
from services.lib.trust.layout import target_path
from tests.harness.releases.derived import adjacent_versions
from tests.harness.scenario.context import Context
from tests.harness.scenario.machines import UpdateSetup
from tools.vm import Image

Published = tuple[str, Version]
"""A channel, and a version in it."""


@dataclass(frozen=True, slots=True)
class Route:
    """A machine, and the versions that its server offers. Its image has the first."""

    setup: UpdateSetup
    versions: tuple[Version, ...]


def from_subject(context: Context, *, round_trip: bool, bios: bool) -> Route:
    """Lead from the subject to a newer release, and with `round_trip` to an older one and back."""
    release = context.release()
    newer, older = adjacent_versions(release.version)
    others = (newer, older) if round_trip and older else (newer,)
    context.log(f"publishing {release.version}, and deriving {' and '.join(map(str, others))}")
    context.publish([release, *(release.derive(context.work, version) for version in others)])
    back = (release.version,) if older in others else ()
    return Route(context.update_setup(bios=bios), (release.version, *others, *back))


def from_repository(
    context: Context,
    source: Path,
    root: bytes,
    old: Published,
    new: Published,
    *,
    brand_id: str,
    bios: bool,
) -> Route:
    """Lead from one release of a repository to another. The first one's disk is verified.

    Raises:
        ReleaseError: the repository lacks one of them.
    """
    channel, version = old
    disk = context.work / f"{brand_id}_{version}.raw.zst"
    now = datetime.datetime.now(datetime.UTC)
    with trust.session(context.work / "trust", root, source_at(source), now) as session:
        if session.channel(new[0]).offer(new[1]) is None:
            raise _missing(f"{new[0]} has no version {new[1]}")
        target = session.find(target_path(channel, str(version), disk.name))
        if target is None:
            raise _missing(f"{channel} has no {disk.name}")
        session.fetch(target, disk)
    image = Image(disk, None, None, None, "")
    server = context.serve(source, root)
    setup = context.update_setup(image, server=server, channel=new[0], bios=bios)
    return Route(setup, (version, new[1]))


def _missing(problem: str) -> ReleaseError:
    return ReleaseError(problem, "list the published releases", command="./strake channels")
