"""The services of the machine that runs a step: their settings, their restart, and its etcd.

`fleetctl secure` adds TLS and authentication to a running cluster, in steps that it runs on each
machine over SSH. This module gives those steps access to the machine's etcd and fleetd.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar

from services.cluster.secure.facts import SecuringError
from services.cluster.setup import etcd_overrides
from services.etcd.client.gateway import GatewayClient, GatewayConfig
from services.fleet.client import settings
from services.lib.errors import StrakeError
from services.lib.machine.identity import CLIENT_PORT, PATHS, member_url
from services.lib.systemd import systemctl

ETCD = "etcd.service"
FLEET = "fleet.service"
TIMEOUT_S = 120.0
_RETRY_S = 0.5
_REQUEST_TIMEOUT_S = 15.0
_T = TypeVar("_T")


@dataclass(frozen=True, slots=True)
class Process:
    """What the main process of a service was really started with."""

    arguments: list[str]
    variables: dict[str, str]


def process(unit: str) -> Process | None:
    """Return a service's main process, or None if it is not running. Raises ProgramError."""
    directory = Path("/proc", systemctl.value(unit, "MainPID"))
    with suppress(FileNotFoundError, ProcessLookupError):
        # In both files, each entry ends with a zero byte.
        arguments, variables = (
            (directory / name).read_text(errors="replace").split("\0")[:-1]
            for name in ("cmdline", "environ")
        )
        assignments = (variable.partition("=") for variable in variables)
        return Process(arguments, {name: value for name, _, value in assignments})
    return None


def etcd_variables() -> dict[str, str]:
    """Return the environment of the running etcd. Raises StrakeError."""
    if (running := process(ETCD)) is None:
        raise SecuringError(f"{ETCD} is not running", command=f"journalctl -u {ETCD}")
    return running.variables


def fleet_settings() -> settings.Settings:
    """Return the settings of the running fleetd. Raises StrakeError."""
    running = process(FLEET)
    return settings.load(running.variables if running else {})


def change(verb: str, unit: str) -> None:
    """Restart or stop a service, but not the units that require it. Raises ProgramError."""
    systemctl.run("--no-block", "--job-mode=ignore-requirements", verb, unit)


async def restart(unit: str) -> None:
    """Restart a service and wait until it is ready. Raises StrakeError."""

    def state() -> list[str]:
        return systemctl.run("show", "--property=ActiveState,InvocationID", unit).text.split()

    async def is_back() -> None:
        # The `InvocationID` changes with each start, so an unchanged state is still the old run.
        current = state()
        if "ActiveState=active" not in current or current == before:
            raise SecuringError(f"{unit} has not come back: see `journalctl -u {unit}`")

    before = state()
    change("restart", unit)
    await with_retries(is_back)


def etcd() -> GatewayClient:
    """Return a client for this member's etcd. Once etcd has TLS, it uses the `root` certificate.

    Before that, it uses the first `http:` URL at which etcd listens, with the loopback address in
    place of a wildcard.
    """
    variables = etcd_variables()
    if etcd_overrides.DEFERRED in variables:  # `fleetctl secure` sets this when it adds TLS.
        tls = str(PATHS.ca), str(PATHS.root_certificate), str(PATHS.key)
        return GatewayClient(
            GatewayConfig((member_url("127.0.0.1", CLIENT_PORT),), _REQUEST_TIMEOUT_S, *tls)
        )
    listeners = f"{variables.get('ETCD_LISTEN_CLIENT_URLS', '')},http://localhost:{CLIENT_PORT}"
    first = next(url for url in map(str.strip, listeners.split(",")) if url.startswith("http:"))
    for wildcard, loopback in (
        ("//0.0.0.0:", "//127.0.0.1:"),
        ("[::]", "[::1]"),
        ("//:", "//localhost:"),
    ):
        first = first.replace(wildcard, loopback)
    return GatewayClient(GatewayConfig((first,), _REQUEST_TIMEOUT_S))


async def with_retries(attempt: Callable[[], Awaitable[_T]], seconds: float = TIMEOUT_S) -> _T:
    """Repeat `attempt` until it raises no StrakeError. After `seconds`, raise the last one."""
    loop = asyncio.get_running_loop()
    deadline = loop.time() + seconds
    while loop.time() < deadline:
        with suppress(StrakeError):
            return await attempt()
        await asyncio.sleep(_RETRY_S)
    return await attempt()
