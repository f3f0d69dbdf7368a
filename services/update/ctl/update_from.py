"""The options `--from` and `--accept-expired` of `strakectl update` and `extension enable`."""

from __future__ import annotations

import argparse
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from services.update.errors import UpdateError
from services.update.repository import media
from services.update.repository.origin import Origin
from services.update.settings.urls import local_directory


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the two options to a command."""
    parser.add_argument(
        "--from",
        dest="location",
        metavar="DIRECTORY|URL",
        help="read the release from this directory, registry or web server instead of SERVER",
    )
    parser.add_argument(
        "--accept-expired",
        action="store_true",
        help="accept expired metadata this once; signatures and rollback protection still apply",
    )


@contextmanager
def origin(args: argparse.Namespace) -> Iterator[Origin]:
    """Yield the origin that the options name. A directory is served to the agent in the block.

    Raises:
        UpdateError: the directory does not exist, or the caller is not root.
    """
    location = args.location
    is_remote_url = location is not None and "://" in location and not local_directory(location)
    if location is None or is_remote_url:
        yield Origin(location or "", "", args.accept_expired)
        return
    if os.geteuid() != 0:
        raise UpdateError("this command requires root", "run it with sudo")
    directory = Path(os.path.abspath(local_directory(location) or location))
    if not location or not os.path.isdir(directory):
        problem = "not a" if location and os.path.exists(directory) else "no such"
        raise UpdateError(
            f"--from {location}: {problem} directory",
            "mount the medium, and name the directory that the releases were exported to",
            command="lsblk --fs",
        )
    with media.served(directory) as opener:
        yield Origin(str(directory), opener, args.accept_expired)
