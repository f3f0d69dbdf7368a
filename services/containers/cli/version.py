"""`gear version`."""

from __future__ import annotations

from argparse import Namespace

from services.containers.cli.output import print_json
from services.containers.client import Client


def version(args: Namespace, client: Client) -> None:
    """Show the version of the package or the OS release that gear is part of."""
    from importlib import metadata
    from platform import freedesktop_os_release

    try:
        number = metadata.version(__name__.partition(".")[0])
    except metadata.PackageNotFoundError:
        number = freedesktop_os_release().get("VERSION_ID", "unknown")
    if args.json:
        print_json({"Version": number})
    else:
        print(f"gear {number}")
