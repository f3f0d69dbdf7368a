"""`gear check-data`, which the unit of a container with data runs before each start.

The unit passes the container's mounts as arguments, because its settings are saved only after its
first start. A *second server* is another copy of the same program that writes to the same data.
"""

from __future__ import annotations

import sys
from argparse import ArgumentParser, Namespace

from services.containers.api.errors import Conflict
from services.containers.client import Client
from services.containers.lifecycle import data
from services.containers.model.container import Container, Volume
from services.containers.units.quadlet import REFUSED_STATUS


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
    data.prepare(container)
    return 0
