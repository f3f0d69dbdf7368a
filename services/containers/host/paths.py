"""Where gear keeps its files. Units name the paths as they are; gear opens them with `real`."""

from __future__ import annotations

from pathlib import Path, PurePosixPath

ROOT = Path("/")

STATE = PurePosixPath("/var/lib/gear")
RECORDS = STATE / "containers"
ENVIRONMENTS = STATE / "environments"
DEPLOYMENTS = STATE / "deployments"
DIRECTORIES = STATE / "directories"
VARIABLE_FILES = STATE / "variables"
"""Each container's copy of its variables, in the forms that podman and systemd read."""
QUADLETS = PurePosixPath("/etc/containers/systemd")
UNITS = PurePosixPath("/etc/systemd/system")
RUNTIME_QUADLETS = PurePosixPath("/run/containers/systemd")
LOCK = PurePosixPath("/run/gear.lock")
DOCKER = PurePosixPath("/var/lib/docker")
"""The state of Docker Engine, which gear only reads."""


def pid_file(name: str) -> PurePosixPath:
    """Return the file in which podman writes the process ID of a container."""
    return PurePosixPath(f"/run/ctr-{name}.pid")


def port_options(name: str) -> PurePosixPath:
    """Return the file with the ports that a container's unit works out when it starts."""
    return PurePosixPath(f"/run/ctr-{name}.ports")


def handover_lock(name: str) -> PurePosixPath:
    """Return the file that is locked while a container restarts behind its running proxies."""
    return PurePosixPath(f"/run/ctr-{name}.lock")


def rejected_image(name: str) -> PurePosixPath:
    """Return the file with the ID of an image that has failed as a container's scheduled update."""
    return PurePosixPath(f"/run/ctr-{name}.rejected")


def real(path: PurePosixPath) -> Path:
    return ROOT / str(path).lstrip("/")


def make_directory(path: PurePosixPath) -> None:
    """Create a directory and its parents, whatever the umask. Those in STATE are private."""
    if not real(path).is_dir():
        make_directory(path.parent)
        real(path).mkdir(exist_ok=True)
        real(path).chmod(0o700 if STATE in path.parents else 0o755)
