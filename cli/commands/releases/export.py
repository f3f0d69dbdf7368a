"""`./strake export`: copy releases to a registry, a directory or an OSTree repository."""

import click

from cli.commands.releases.export_image import image
from cli.commands.releases.export_oci import oci
from cli.commands.releases.export_ostree import ostree
from cli.groups import SubcommandGroup


@click.group(cls=SubcommandGroup)
def export() -> None:
    """Export releases to a registry or a USB stick, as OSTree, or as a container image."""


export.add_command(oci)
export.add_command(ostree)
export.add_command(image)
