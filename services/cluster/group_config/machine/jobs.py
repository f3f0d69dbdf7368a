"""Starts the jobs of the config service, and exchanges files with them.

`APPLY` reads `request.json`, which lists the configs to apply by digest, and finds those files in
`texts/`. It removes the request, and writes `result.json` with the request's serial number.
`RENDER` renders the configs' templates again. `services.config.group_config.store` has the details.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Collection
from dataclasses import asdict
from pathlib import Path
from typing import Any

from services.cluster.group_config.model import Target
from services.lib import files
from services.lib.systemd import systemctl

APPLY = "strake-cluster-config.service"
RENDER = "strake-cluster-templates.service"

_MAX_STARTS = 3


class Jobs:
    """The config service of the machine under `root`. Methods that write may raise OSError."""

    def __init__(self, root: Path = Path("/")) -> None:
        self.directory = root / "var/lib/strake/cluster-config"
        self.runtime = root / "run/strake/cluster-config"
        self.exist = (root / "usr/lib/systemd/system" / APPLY).exists()
        """Whether this image has the config service."""
        self._texts = self.directory / "texts"
        self._request = self.runtime / "request.json"

    def write(self, path: Path, data: bytes) -> None:
        """Write a file in a directory that only root can read."""
        top = self.runtime if path.is_relative_to(self.runtime) else self.directory
        top.mkdir(0o700, parents=True, exist_ok=True)
        path.parent.mkdir(exist_ok=True)
        with files.atomic_writer(path, mode=0o600, temporary=path.with_suffix(".new")) as file:
            file.write(data)

    def has_text(self, digest: str) -> bool:
        return (self._texts / digest).exists() and files.sha256(self._texts / digest) == digest

    def save_text(self, digest: str, data: bytes) -> None:
        self.write(self._texts / digest, data)

    def keep_texts(self, digests: Collection[str]) -> None:
        for path in self._texts.glob("*"):
            if path.name not in digests:
                path.unlink()

    def request(self, target: Target) -> None:
        """Write the request for the next `apply`. `target` lists the configs to apply."""
        self.write(self._request, json.dumps(asdict(target)).encode())

    async def apply(self, serial: int) -> dict[str, Any]:
        """Start the job for the request, or join it if it is running, and return its result.

        `serial` is the request's serial number. The job may have left no result with that number.
        If its unit has failed, a result with the state `failed` is made up. If its unit has
        succeeded, the job was interrupted before it changed anything, and {} is returned.
        """
        # If the config restarts D-Bus, systemctl returns before the job has ended. The request
        # then still exists, and another `systemctl start` waits for the same job.
        for _ in range(_MAX_STARTS):
            succeeded = await self.start(APPLY)
            if not self._request.exists():
                break
        # The job writes its result twice: to /run in case the disk is full, and to the disk in
        # case the machine reboots.
        for directory in (self.runtime, self.directory):
            result = _read(directory / "result.json")
            if result.get("serial") == serial:
                return result
        if await self.is_stopping():
            # The shutdown has cancelled the job, which says nothing about the config. Never
            # return, and leave it to the next boot to find the job's result.
            await asyncio.Event().wait()
        detail = f"{APPLY} has failed: see `journalctl -u {APPLY}`"
        return {} if succeeded else {"state": "failed", "detail": detail}

    def watched(self) -> list[str]:
        """Return the etcd keys that the templates of the applied configs read."""
        return list(_read(self.directory / "state.json").get("watched", ()))

    async def render(self) -> tuple[tuple[str, ...], bool]:
        """Render the templates. Return the problems, and whether to try again in a while."""
        if not await self.start(RENDER):
            return (f"{RENDER} has failed: see `journalctl -u {RENDER}`",), True
        return self.last_rendering()

    def last_rendering(self) -> tuple[tuple[str, ...], bool]:
        """Return the result of the last rendering, which may have been part of `apply`."""
        result = _read(self.runtime / "templates.json")
        return tuple(result.get("problems", ())), bool(result.get("retry"))

    async def start(self, unit: str) -> bool:
        """Start a oneshot unit, wait until it has ended, and return whether it has succeeded."""
        status, _ = await systemctl.run_async("start", unit)
        return status == 0

    async def is_stopping(self) -> bool:
        """Return whether the machine is shutting down, which cancels all jobs."""
        _, state = await systemctl.run_async("is-system-running")
        return state.strip() == b"stopping"


def _read(path: Path) -> dict[str, Any]:
    try:
        return dict(json.loads(path.read_bytes()))
    except (OSError, ValueError, TypeError):
        return {}
