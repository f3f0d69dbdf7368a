"""The few calls of podman's REST API that the page needs.

`podman update` cannot remove a limit, but the API can.
"""

from __future__ import annotations

import json
import socket
from pathlib import Path
from typing import Any
from urllib.parse import quote

from services.console.containers.limits import Limits
from services.lib.errors import StrakeError
from services.lib.http import http1

SOCKET = Path("/run/podman/podman.sock")
_TIMEOUT_S = 120
_MAX_BODY_BYTES = 64 << 20
_PERIOD_US = 100_000
_UNLIMITED = -1


class PodmanError(StrakeError):
    """podman cannot be reached, or has refused a request."""


def containers() -> list[dict[str, Any]]:
    """List root's containers, including the stopped ones."""
    return list(json.loads(_request("GET", "json?all=true")) or ())


def limits(container: str) -> Limits:
    """Return the limits that a container gets when it starts."""
    config = _host_config(container)
    quota = config["CpuQuota"]
    period = config["CpuPeriod"] or _PERIOD_US
    return {
        "memory": config["Memory"] if config["Memory"] > 0 else None,
        "cpus": round(quota / period, 2) if quota > 0 else None,
    }


def update(container: str, wanted: Limits) -> None:
    """Store limits for a container, and apply them if it runs."""
    resources: dict[str, object] = {}
    if "memory" in wanted:
        size = wanted["memory"]
        total = _with_swap(size, _host_config(container)) if size else _UNLIMITED
        resources["memory"] = {"limit": size or _UNLIMITED, "swap": total}
    if "cpus" in wanted:
        # crun would turn the usual -1 for "no quota" into a huge number for systemd.
        quota = round((wanted["cpus"] or 0) * _PERIOD_US)
        resources["cpu"] = {"quota": quota, "period": _PERIOD_US}
    _request("POST", f"{quote(container, safe='')}/update", json.dumps(resources).encode())


def _with_swap(size: int, config: dict[str, Any]) -> int:
    """Return the limit of memory plus swap. A chosen amount of swap is kept."""
    memory = int(config["Memory"])
    total = int(config["MemorySwap"])
    if memory <= 0 or total == 2 * memory:  # podman's default
        return 2 * size
    swap = total - memory
    return size + swap if total > 0 else _UNLIMITED


def _host_config(container: str) -> dict[str, Any]:
    return dict(json.loads(_request("GET", f"{quote(container, safe='')}/json"))["HostConfig"])


def _request(method: str, path: str, body: bytes | None = None) -> bytes:
    headers = {"Host": "podman", "Content-Type": "application/json"}
    request = http1.encode_request(method, f"/v4.0.0/libpod/containers/{path}", headers, body)
    try:
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(_TIMEOUT_S)
            connection.connect(str(SOCKET))
            connection.sendall(request)
            response = http1.read_response(connection, _MAX_BODY_BYTES)
    except PermissionError as error:
        raise PodmanError(
            "podman's containers are visible only with administrative access"
        ) from error
    except OSError as error:
        raise PodmanError(
            f"podman does not respond at {SOCKET}: {error.strerror or error}",
            "start its socket",
            command="sudo systemctl start podman.socket",
        ) from error
    if response.status >= 300:
        try:
            reason = json.loads(response.body)["message"]
        except (ValueError, KeyError):
            reason = response.reason
        raise PodmanError(f"podman: {reason}")
    return response.body
