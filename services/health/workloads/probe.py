"""Prove that podman starts a container, without an image and without the owner's storage."""

from __future__ import annotations

import tempfile
from pathlib import Path

from services.lib import proc
from services.lib.machine import podman

_TIMEOUT_S = 120
_WORD = "started"


def run() -> str:
    """Run a program of the host in a container. Return the error, or "" if that worked.

    The owner's settings are left out, so that only the release can be the cause of an error.
    """
    # podman's own clean-up process may still write there.
    with tempfile.TemporaryDirectory(
        prefix="probe-", dir="/run", ignore_cleanup_errors=True
    ) as directory:
        root = Path(directory, "root")
        root.mkdir()
        for name in ("bin", "lib", "lib64"):
            (root / name).symlink_to(f"usr/{name}")
        words = (
            *("--storage-driver=vfs", f"--root={directory}/storage", f"--runroot={directory}/run"),
            *(f"--tmpdir={directory}/tmp", "--events-backend=none", "--runtime=crun"),
            "--cgroup-manager=systemd",
            *("run", "--rm", "--network=none", "--log-driver=none", "--security-opt=label=disable"),
            *("--pids-limit=0", "--volume=/usr:/usr:ro", "--rootfs", str(root), "echo", _WORD),
        )
        settings = {"CONTAINERS_CONF": "/dev/null", "CONTAINERS_STORAGE_CONF": "/dev/null"}
        environment = podman.system_environment() | settings
        try:
            done = podman.run(*words, check=False, timeout=_TIMEOUT_S, environment=environment)
        except proc.ProgramError as error:
            return error.message
    if done.returncode == 0 and done.text.strip() == _WORD:
        return ""
    return done.stderr.decode(errors="replace") or f"it exited with status {done.returncode}"
