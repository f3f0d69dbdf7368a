"""`gear reset-udp`, which the unit of a container with UDP ports runs after each start."""

from __future__ import annotations

from argparse import ArgumentParser, Namespace

from services.containers.api.errors import ApiError
from services.containers.client import Client
from services.containers.host import conntrack


def reset_udp_arguments(parser: ArgumentParser) -> None:
    parser.add_argument("ports", metavar="PORT", type=int, nargs="+")


def reset_udp(args: Namespace, client: Client) -> None:
    """Let clients that already send to these UDP ports reach the container that has them now."""
    try:
        conntrack.forget_udp_flows(args.ports)
    except OSError as error:
        raise ApiError(f"cannot reset the UDP flows: {error.strerror}") from None
