"""`gear check-data`, which the unit of a container with data runs before each start.

The command refuses the start if the disk with the data is not mounted, or if a *second server* has
the data. That is another copy of the same program, such as a second PostgreSQL, that writes there.

gear saves a container's settings only after the container's first start, so this command cannot
look them up. The unit passes them as arguments instead:

    --volume /srv/db:/data             a mount
    --declared /data                   the image declares this path as a volume
    --allowed /srv/db:WRITER           `--allow-shared` has allowed this other writer of /srv/db
    --place /srv/db:/var/mnt/disk/db   where the symlinks in /srv/db led when gear last checked
"""

from __future__ import annotations

import sys
from argparse import ArgumentParser, Namespace

from services.containers.api.errors import Conflict
from services.containers.client import Client
from services.containers.lifecycle import data
from services.containers.model.container import Container, Volume
from services.containers.units.definition import REFUSED_STATUS


def check_data_arguments(parser: ArgumentParser) -> None:
    add = parser.add_argument
    add("name")
    add("image")
    add("--volume", action="append", default=[], metavar="SOURCE:PATH[:ro]", help="a mount")
    add("--declared", action="append", default=[], metavar="PATH", help="a volume of the image")
    add("--allowed", action="append", default=[], metavar="SOURCE:WRITER", help="a known writer")
    add("--place", action="append", default=[], metavar="SOURCE:PATH", help="where a link has led")


def check_data(args: Namespace, client: Client) -> int:
    """Exit with status 3 if a container's disk is not mounted, or a second server has its data."""
    parts = (text.split(":") for text in args.volume)
    volumes = tuple(Volume(path, source, "ro" in options) for source, path, *options in parts)
    declared = tuple(volume.path for volume in volumes if volume.path in args.declared)
    places = (text.partition(":") for text in args.place)
    container = Container(
        args.name,
        args.image,
        volumes=volumes,
        image_volumes=declared,
        shared_sources=tuple(args.allowed),
        data_places=tuple((source, place) for source, _, place in places),
    )
    try:
        data.require_startable(container)
    except Conflict as error:
        print(error.render(), file=sys.stderr)
        return REFUSED_STATUS
    data.prepare(container)  # Create the mounted directories again if someone has deleted them.
    return 0
