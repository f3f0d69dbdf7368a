"""Where gear keeps its files.

The paths here are those of the host, as they are written into unit files. To open one, gear passes
it through `real`, which puts it below `ROOT`. Tests set `ROOT` to a temporary directory.
"""

from __future__ import annotations

from pathlib import Path, PurePosixPath

ROOT = Path("/")

STATE = PurePosixPath("/var/lib/gear")
RECORDS = STATE / "containers"
ENVIRONMENTS = STATE / "environments"
DEPLOYMENTS = STATE / "deployments"
DIRECTORIES = STATE / "directories"
VARIABLE_FILES = STATE / "variables"
"""Each container's copy of its variables, in the form that podman reads."""
CREATED = STATE / "created"
"""For each container, the ID that podman has given it, and the checksum of its settings."""
REPLACED = STATE / "replaced"
"""The same for the container that an unfinished change has replaced."""
LOGINS = STATE / "logins"
"""The registry login with which each container's scheduled update pulls."""
DEFINITIONS = PurePosixPath("/etc/containers/gear")
QUADLETS = PurePosixPath("/etc/containers/systemd")
"""Where base 2027-01-04 and earlier ones wrote a container's unit."""
UNITS = PurePosixPath("/etc/systemd/system")
LOCK = PurePosixPath("/run/gear.lock")
DOCKER = PurePosixPath("/var/lib/docker")
"""The state of Docker Engine, which gear only reads."""


def pid_file(name: str) -> PurePosixPath:
    """Return the file in which podman writes the process ID of a container."""
    return PurePosixPath(f"/run/ctr-{name}.pid")


def checked_file(name: str) -> PurePosixPath:
    """Return the file that tells a container's unit that gear has just checked its data."""
    return PurePosixPath(f"/run/ctr-{name}.checked")


def undoable_file(name: str) -> PurePosixPath:
    """Return the file that exists while a change of a container may still be undone."""
    return PurePosixPath(f"/run/ctr-{name}.undoable")


def handover_lock(name: str) -> PurePosixPath:
    """Return the file that is locked while gear replaces a socket-activated container.

    The container's proxies normally stop when it stops. While this file is locked, they keep
    running.
    """
    return PurePosixPath(f"/run/ctr-{name}.lock")


def rejected_image(name: str) -> PurePosixPath:
    """Return the file with the ID of the last image that `gear update` has tried in vain.

    A scheduled update does not try that image again.
    """
    return PurePosixPath(f"/run/ctr-{name}.rejected")


def real(path: PurePosixPath) -> Path:
    return ROOT / str(path).lstrip("/")


def make_directory(path: PurePosixPath) -> None:
    """Create a directory and its parents, whatever the umask. Those in STATE are private."""
    if not real(path).is_dir():
        make_directory(path.parent)
        real(path).mkdir(exist_ok=True)
        real(path).chmod(0o700 if STATE in path.parents else 0o755)
