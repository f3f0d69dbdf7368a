"""Runs the functions of `signing` in a child process, so that fleetd stays small.

There is at most one child. It takes all the jobs that have been waiting, so a thousand machines
that join at once do not start a thousand processes.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any

from services.cluster.child import run_module
from services.fleet.registry.coalescer import Coalescer
from services.lib.errors import StrakeError

Job = tuple[str, Sequence[object]]

_MAX_WAITING = 256
_TIMEOUT_S = 120.0
_MODULE = "services.cluster.ca.signing"


class SigningError(StrakeError):
    """A job has failed. It is `invalid` if a key or a certificate was at fault."""

    def __init__(self, message: str, invalid: bool = False) -> None:
        super().__init__(message)
        self.invalid = invalid


class Signer:
    def __init__(self) -> None:
        self._batches = Coalescer(self._work)

    async def call(self, function: str, *arguments: object) -> Any:
        """Return the result of a function of `signing`. Raises SigningError."""
        if self._batches.waiting >= _MAX_WAITING:
            raise SigningError("too many certificates are waiting to be signed")
        result = await self._batches((function, arguments))
        if "error" in result:
            raise SigningError(result["error"], result.get("invalid", False))
        return result["value"]

    async def _work(self, jobs: Sequence[Job]) -> list[dict[str, Any]]:
        try:
            return await self._run(jobs)
        except (OSError, ValueError) as error:
            reason = str(error) or "timed out"  # TimeoutError is an OSError without a message.
            return [{"error": f"the signing process has failed: {reason}"}] * len(jobs)

    async def _run(self, jobs: Sequence[Job]) -> list[dict[str, Any]]:
        data = json.dumps(jobs).encode()
        child = await run_module(_MODULE, stdin=data, timeout=_TIMEOUT_S, stderr=None)
        if child.returncode:
            raise OSError(f"exit status {child.returncode}")
        return list(json.loads(child.stdout))
