"""Validates a config in a child process, so that fleetd does not load the parsers."""

from __future__ import annotations

import json
from dataclasses import dataclass

from services.cluster.child import run_module
from services.lib.errors import StrakeError

_MODULE = "services.config.group_config"
_TIMEOUT_S = 90


@dataclass(frozen=True, slots=True)
class Finding:
    """`level` is `error`, `warning` or `info`."""

    level: str
    line: int
    text: str

    def __str__(self) -> str:
        return f"line {self.line}: {self.level}: {self.text}"


@dataclass(frozen=True, slots=True)
class Validation:
    """The verdict on a config. It is valid if no finding is an error."""

    valid: bool
    format: str = ""
    summary: str = ""
    findings: tuple[Finding, ...] = ()
    watched: tuple[str, ...] = ()
    """The etcd keys that its templates read, each with all keys below it."""


async def validate(data: bytes) -> Validation:
    """Check a config for use in a cluster. Raises StrakeError if it cannot be checked."""
    try:
        process = await run_module(_MODULE, "check", stdin=data, timeout=_TIMEOUT_S)
    except TimeoutError:
        raise StrakeError(f"checking the config took more than {_TIMEOUT_S} s") from None
    except OSError as error:
        raise StrakeError(f"cannot check the config: {error.strerror}") from error
    if process.returncode:
        lines = process.stderr.decode(errors="replace").splitlines() or ["the check was killed"]
        raise StrakeError(f"cannot check the config: {lines[-1][:200]}")
    result = json.loads(process.stdout)
    findings = tuple(Finding(**finding) for finding in result["findings"])
    return Validation(
        result["valid"], result["format"], result["summary"], findings, tuple(result["watched"])
    )
