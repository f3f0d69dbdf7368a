"""Choose how to reach a host."""

from __future__ import annotations

from typing import NoReturn

from services.containers.api.errors import Unreachable
from services.containers.client.locator import Host


def transport_to(host: Host, default: str, tls_directory: str) -> NoReturn:
    raise Unreachable(f"{host}: only root on this machine can use gear", "run it with sudo")
