"""Download an artifact of a published release.

    update-engine services.update.repository.published VERSION SUFFIX FILE

SUFFIX is the end of the artifact's name, such as `-toolbox.tar`. It is adapted to the machine's
architecture. The artifact comes from the update repository.
FILE is created only if the download matches the channel's signed metadata.
"""

from __future__ import annotations

import datetime
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from services.lib import trust
from services.lib.cli.exits import report_errors
from services.lib.release import variants
from services.lib.release.version import Version, parse_version
from services.lib.trust import rebuilds
from services.update import settings
from services.update.errors import NotOfferedError
from services.update.machine import status
from services.update.machine.status import WORK
from services.update.repository import sources
from services.update.repository.origin import CONFIGURED, Origin

_CACHE = WORK / "trust"


@contextmanager
def connect(
    origin: Origin = CONFIGURED, cache: Path = _CACHE
) -> Iterator[tuple[trust.Session, str]]:
    """Open a session with the repository that the agent uses, and yield it with the channel.

    Raises:
        StrakeError: the settings name no repository, or its metadata cannot be verified.
    """
    config = settings.load()
    channel = config.effective_channel(status.load())
    # Only a session in the agent's own cache notes expired metadata for `strakectl status`.
    source = sources.source(config, channel, origin, record=cache == _CACHE)
    root = trust.PINNED_ROOT.read_bytes()
    now = datetime.datetime.now(datetime.UTC)
    with trust.session(cache, root, source, now) as session:
        yield session, channel


def fetch(session: trust.Session, channel: str, version: Version, suffix: str, file: Path) -> None:
    """Download the artifact whose name ends with `suffix` to `file`.

    Raises:
        StrakeError: the release has no such artifact, it waits for rebuilders, or the download
            failed.
    """
    suffix = variants.running().file_name(suffix, str(version))
    target = next(
        (
            candidate
            for candidate in session.files(channel, version)
            if candidate.path.endswith(suffix)
        ),
        None,
    )
    if target is None:
        raise NotOfferedError(f"{version} was published without a file *{suffix}")
    rebuilds.require(session, channel, version, [target])
    session.fetch(target, file)


@report_errors()
def main(argv: Sequence[str]) -> int:
    """Download from this machine's repository and channel, and return the exit status."""
    version, suffix, file = argv
    release = parse_version(version)
    with connect() as (session, channel):
        fetch(session, channel, release, suffix, Path(file))
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
