"""Network file systems whose server does not respond."""

from __future__ import annotations

import shlex
import subprocess
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from services.lib.machine import mounts
from services.lib.machine.problems import Problem

TIMEOUT_S = 8.0
_TYPES = frozenset({"ceph", "cifs", "nfs", "nfs4", "smb3"})
_FAILURES = (b"Stale file handle", b"Input/output error", b"Host is down", b"timed out")
_MAX_SHARES = 64


def unreachable(root: Path) -> Iterator[Problem]:
    """Ask all servers at once, each from a process that can be killed if it hangs."""
    # A share may be mounted several times. The reversed order lets its first mount win.
    shares = {
        mount.device: mount for mount in reversed(mounts.mounted(root)) if mount.type in _TYPES
    }
    checked = list(shares.values())[-_MAX_SHARES:]  # The oldest mounts are now last.
    probes = {mount.path: _probe(f"{root}{mount.path}") for mount in checked}
    deadline = time.monotonic() + TIMEOUT_S
    try:
        for path, probe in probes.items():
            with suppress(subprocess.TimeoutExpired):
                _, errors = probe.communicate(timeout=max(deadline - time.monotonic(), 0.1))
                if not any(failure in errors for failure in _FAILURES):
                    continue
            # The probe has timed out, or has failed in a way that points at the server.
            message = f"the server of the network share {path} does not respond"
            hint = f"check the server, or detach the share: sudo umount -fl {shlex.quote(path)}"
            yield Problem("share-unreachable", message, hint, "critical", path)
    finally:
        for probe in probes.values():
            probe.kill()
            with suppress(subprocess.TimeoutExpired):
                if probe.returncode is None:
                    probe.communicate(timeout=1)


def _probe(path: str) -> subprocess.Popen[bytes]:
    """Start statfs(2), which no cache answers."""
    argv = ("env", "LC_ALL=C", "stat", "--file-system", "--", path)
    return subprocess.Popen(
        argv, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE
    )
