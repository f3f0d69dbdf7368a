"""Confine the programs that act on a pushed commit.

A Containerfile can choose the host's network for a step, and can make podman itself download a URL
or open a path. So podman as a whole runs in a transient service, which has the network of a
container and none of the host's data. The steps run in a user namespace inside it.
"""

from __future__ import annotations

import os
import shlex
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from services.containers.api.errors import ApiError
from services.containers.api.messages import Progress
from services.containers.build.steps import StepFailed, Steps
from services.containers.host import paths
from services.lib import files, proc
from services.lib.machine import podman
from services.lib.systemd import systemctl

NETWORK = "gear-build"
SLICE = "gear-build.slice"
FIRST_UID = 0x7FFD0000
"""The start of the range after those of isolated containers."""
UID_COUNT = 65536
BUILD_ENV = {"_CONTAINERS_OVERLAY_DISABLE_IDMAP": "yes"}
"""With ID-mapped mounts, podman would write the host's user IDs into the image."""

_SLICE_TEXT = """\
[Unit]
Description=Builds of pushed commits

[Slice]
MemoryMax=50%
MemorySwapMax=0
TasksMax=4096
CPUWeight=50
"""
_RUNTIME_UNITS = PurePosixPath("/run/systemd/system")
_HIDDEN = ("/boot", "/media", "/mnt", "/oem", "/srv", "/state")
_LABEL = "gear.build-directory"
_MAX_RESERVE_BYTES = 1 << 30


def in_slice() -> list[str]:
    """Return the words that run a command in the slice, if the host runs systemd."""
    if not paths.real(_RUNTIME_UNITS).is_dir():
        return []
    _provide_slice()
    return ["systemd-run", "--quiet", "--collect", "--scope", f"--slice={SLICE}", "--"]


def _provide_slice() -> None:
    """Write the slice's defaults. A unit or a drop-in in /etc overrides them."""
    if not (path := paths.real(_RUNTIME_UNITS / SLICE)).exists():
        files.write(path, _SLICE_TEXT.encode(), mode=0o644)


def require_free_space() -> None:
    """Raise ApiError if the disk has less than its reserve: a twentieth, and at most 1 GiB."""
    disk = os.statvfs(paths.real(paths.STATE))
    reserve_bytes = min(disk.f_blocks * disk.f_frsize // 20, _MAX_RESERVE_BYTES)
    if disk.f_bavail * disk.f_frsize < reserve_bytes:
        raise ApiError(
            "the push was stopped, because the host's disk is nearly full",
            "make the build smaller, or ask the host's administrator to free some space",
        )


def id_map(own_map: str) -> str:
    """Return the ID map of a build step, or "" if the host is a container that lacks those IDs.

    Args:
        own_map: the text of /proc/self/uid_map.
    """
    for first, _, count in (map(int, line.split()) for line in own_map.splitlines()):
        if first <= FIRST_UID and first + count >= FIRST_UID + UID_COUNT:
            return f"0:{FIRST_UID}:{UID_COUNT}"
    return ""


def _id_options(*flags: str) -> list[str]:
    ids = id_map(Path("/proc/self/uid_map").read_text())
    return [f"{flag}={ids}" for flag in flags if ids]


def build_options(store: Path) -> list[str]:
    """Return the options of a `podman build` that runs in a sandbox, with `BUILD_ENV`."""
    # The steps stay in the sandbox's cgroup, and "host" is the sandbox's network.
    in_place = ["--runtime=crun", "--runtime-flag=cgroup-manager=disabled", "--network=host"]
    ids = _id_options("--userns-uid-map", "--userns-gid-map")
    if ids and (store / "overlay").is_dir():
        # podman changes the owner of every file for each step. This spares it a copy of the data.
        ids.append("--storage-opt=overlay.mountopt=nodev,metacopy=on")
    return [*in_place, *ids]


def run_options() -> list[str]:
    """Return the options of `podman run` that confine a container like a step of a build."""
    _provide_slice()
    _provide_network()
    ids = _id_options("--uidmap", "--gidmap")
    return [f"--network={NETWORK}", f"--cgroup-parent={SLICE}", *ids]


def _provide_network() -> None:
    create = ("network", "create", "--ignore", "--disable-dns")
    # netavark before 1.7 lacks "strict". With "true", the network is separated only from those
    # that have the option too.
    if podman.run(*create, "--opt=isolate=strict", NETWORK, check=False).returncode:
        podman.run(*create, "--opt=isolate=true", NETWORK)


@dataclass(frozen=True, slots=True)
class Sandbox:
    """Runs programs that can write only to `directory`, and to the paths that they are given."""

    steps: Steps
    directory: Path
    name: str
    namespace: str
    resolv_conf: str

    def run(
        self,
        what: str,
        argv: Sequence[str | Path],
        *,
        env: Mapping[str, str],
        on_line: Progress | None = None,
        writable: Sequence[Path] = (),
        readable: Sequence[Path] = (),
    ) -> None:
        """Run a program to its end, as `Steps.run` does."""
        variables = {**proc.FIXED_ENV, "HOME": "/run", **proc.network_env(), **env}
        words = ["env", "-i", *(f"{key}={text}" for key, text in variables.items()), *argv]
        # In a script, the words are neither expanded nor logged by systemd.
        script = self.directory / f"{self.name}.sh"
        script.write_text(f"{shlex.join(map(str, words))}\nexit\n")
        unit = f"{self.name}-{os.urandom(3).hex()}.service"
        settings = [
            f"Description=gear: {what}",
            f"Slice={SLICE}",
            f"RuntimeMaxSec={int(self.steps.remaining_s(what)) + 60}",
            f"NetworkNamespacePath={self.namespace}",
            "KillSignal=SIGKILL",
            "ProtectSystem=strict",
            "ProtectHome=yes",
            "TemporaryFileSystem=/var /run /tmp /dev/shm",
            *(f"InaccessiblePaths=-{path}" for path in _HIDDEN),
            *(f"BindPaths={path}" for path in (self.directory, *writable)),
            *(f"BindReadOnlyPaths={path}" for path in readable),
            f"BindReadOnlyPaths={self.resolv_conf}:{os.path.realpath('/etc/resolv.conf')}",
        ]
        command = ["systemd-run", "--quiet", "--pipe", "--wait", f"--unit={unit}"]
        command += [f"--property={setting}" for setting in settings]
        # The host's /proc would lead to the hidden files, through the root of another process.
        command += ["unshare", "--pid", "--kill-child", "--mount-proc", "/bin/sh", str(script)]
        try:
            self.steps.run(what, command, on_line=on_line)
        except StepFailed:
            if systemctl.value(unit, "Result") == "oom-kill":
                raise ApiError(
                    f"{what} ran out of memory",
                    "the host's administrator can raise the limit",
                    command=f"systemctl set-property {SLICE} MemoryMax=SIZE",
                ) from None
            raise
        finally:
            for verb in ("stop", "reset-failed"):
                systemctl.run(verb, unit, check=False)


@contextmanager
def opened(steps: Steps, directory: Path) -> Iterator[Sandbox]:
    """Yield a sandbox for the work directory of a build.

    podman sets its network up, for a container that is initialized and never started.
    """
    _provide_slice()
    _provide_network()
    _remove_abandoned()
    name = f"gear-build-{os.urandom(6).hex()}"
    root = directory / name
    root.mkdir()
    (root / "idle").touch(0o755)  # The container's program has to exist, although it never runs.
    options = [f"--name={name}", f"--label={_LABEL}={directory}", f"--network={NETWORK}"]
    options += ["--security-opt=label=disable", "--log-driver=none", f"--cgroup-parent={SLICE}"]
    try:
        podman.run("create", *options, "--rootfs", str(root), "/idle")
        podman.run("init", name)
        template = "--format={{.State.Pid}} {{.ResolvConfPath}}"
        pid, resolv_conf = podman.run("container", "inspect", template, name).text.split()
        yield Sandbox(steps, directory, name, f"/proc/{pid}/ns/net", resolv_conf)
    finally:
        podman.run("rm", "--force", "--time=0", "--ignore", name, check=False)


def _remove_abandoned() -> None:
    """End the sandboxes of builds that were killed. Their work directories are gone by now."""
    template = f'--format={{{{.Names}}}} {{{{index .Labels "{_LABEL}"}}}}'
    listed = podman.run("ps", "--all", f"--filter=label={_LABEL}", template).text
    for name, _, directory in (line.partition(" ") for line in listed.splitlines()):
        # An image can give its containers the label, but not the name.
        if name.startswith("gear-build-") and not os.path.exists(directory):
            systemctl.run("stop", f"{name}-*.service", check=False)
            podman.run("rm", "--force", "--time=0", "--ignore", name, check=False)
