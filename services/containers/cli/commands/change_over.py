"""`gear change-over`, which a machine runs at boot while containers have Quadlet files."""

from __future__ import annotations

from argparse import Namespace

from services.containers.client import Client
from services.containers.lifecycle import operations


def change_over(args: Namespace, client: Client) -> None:
    """Give the stopped containers of an earlier release units that keep them."""
    operations.change_over(print)
