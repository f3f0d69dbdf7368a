"""`gear check-writers`, which the unit of a container with data runs before each start."""

from __future__ import annotations

import sys
from argparse import ArgumentParser, Namespace

from services.containers.api.errors import Conflict
from services.containers.client import Client
from services.containers.lifecycle import guards, single_writer
from services.containers.model.container import Container, Volume
from services.containers.units.quadlet import OTHER_WRITER_STATUS


def check_writers_arguments(parser: ArgumentParser) -> None:
    add = parser.add_argument
    add("name")
    add("image")
    add("--volume", action="append", default=[], metavar="SOURCE:PATH", help="a mount to check")
    add("--declared", action="append", default=[], metavar="PATH", help="a volume of the image")
    add("--allowed", action="append", default=[], metavar="SOURCE:WRITER", help="a known writer")
    add("--place", action="append", default=[], metavar="SOURCE:PATH", help="where a link has led")


def check_writers(args: Namespace, client: Client) -> int:
    """Exit with status 3 if something that gear has not started writes to a container's data."""
    parts = (text.partition(":") for text in args.volume)
    volumes = tuple(Volume(path, source) for source, _, path in parts)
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
        guards.require_current_data(container, container)
        single_writer.require_no_foreign_writer(container)
    except Conflict as error:
        print(error.render(), file=sys.stderr)
        return OTHER_WRITER_STATUS
    return 0
