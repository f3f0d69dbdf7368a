"""`rkt run`: prepare a pod's containers, then become its supervisor."""

from __future__ import annotations

import json
import os
import re
import shlex
import signal
import stat
import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import NoReturn
from uuid import uuid4

from services.containers.rkt import engine, fetch, network, options, plan, pods, supervisor
from services.containers.rkt.flags import Flags, Settings
from services.lib.errors import StrakeError
from services.lib.machine import podman
from services.lib.systemd.notify import sd_notify
from services.lib.text import textfile

_KEEP_EXITED_S = 24 * 3600
"""CoreOS ran `rkt gc` from a timer, with this grace period."""
_FITS_ENV_FILE = re.compile(r"[A-Za-z_][\w.-]*=[^\r\n]{0,8000}")
"""A `NAME=VALUE` that is safe in podman's `--env-file`: a plain name, on one line, not too long."""


def run(flags: Flags, settings: Settings) -> NoReturn:
    given = options.parse(flags)
    uuid = str(uuid4())
    context = _context(given, settings, uuid)
    fetcher = fetch.Fetcher(settings, fetch.pull_policy(flags, "new"))
    images = [fetcher.get(app.image, app.flags.last("signature")) for app in given.apps]
    planned = plan.make(given, images, context)
    for note in planned.notes:
        print(f"warning: {note}", file=sys.stderr)
    _tidy_up(settings)
    pod, lock = pods.create(settings.data, uuid, time.time())
    try:
        pod.apps = {
            container.app: {"name": container.image.name, "id": container.image.id}
            for container in planned.containers
        }
        pod.save()
        if path := flags.last("uuid-file-save"):
            Path(path).parent.mkdir(parents=True, exist_ok=True)
            Path(path).write_text(uuid)
        _prepare(pod, planned, settings.debug)
        if not (given.fly or network.is_host(flags)):
            # The last container has the pod's network: it is the holder, or the only app.
            pod.addresses = _addresses(pod.containers[-1])
        _become_supervisor(pod, lock, flags.switch("interactive"))
    except BaseException:
        with suppress(StrakeError):
            pod.remove()
        raise


def _context(given: options.PodOptions, settings: Settings, uuid: str) -> plan.Context:
    devices = {volume.source for volume in given.volumes.values() if _is_device(volume)}
    from_file: dict[str, str] = {}
    for path in given.flags.all("set-env-file"):
        from_file |= _read_variables(path)
    return plan.Context(
        uuid,
        directory=settings.data / "pods" / uuid,
        inherited=_original_environment() if given.flags.switch("inherit-env") else {},
        from_file=from_file,
        insecure=settings.insecure,
        devices=devices,
        has_sockets=bool(engine.passed_sockets()),
        has_terminal=os.isatty(0),
    )


def _is_device(volume: options.Volume) -> bool:
    """Return whether a volume's source is a device. Raises StrakeError if it is missing."""
    try:
        mode = os.stat(volume.source or "/").st_mode  # An empty volume has no source.
    except OSError as error:
        raise StrakeError(
            f"cannot use {volume.source} for the volume {volume.name}: {error.strerror}",
            "create it first",
        ) from None
    return stat.S_ISBLK(mode) or stat.S_ISCHR(mode)


def _read_variables(path: str) -> dict[str, str]:
    lines = (line.lstrip() for line in textfile.read(Path(path)).split("\n"))
    assignments = [line for line in lines if line and not line.startswith(("#", ";"))]
    return options.variables(path, assignments)


def _original_environment() -> dict[str, str]:
    """Return the variables that an app can inherit. Python may have added LC_CTYPE to ours."""
    entries = os.fsdecode(Path("/proc/self/environ").read_bytes()).split("\0")
    original = {entry.partition("=")[0] for entry in entries}
    return {name: value for name, value in podman.caller_environment().items() if name in original}


def _tidy_up(settings: Settings) -> None:
    """Release the ports of pods that were killed, and remove those that exited long ago."""
    for pod in pods.every(settings.data):
        if not pod.is_locked():
            pod.finish()
            if time.time() - (pod.time_of("finished") or time.time()) > _KEEP_EXITED_S:
                with suppress(StrakeError):
                    pod.remove()


def _prepare(pod: pods.Pod, planned: plan.Plan, debug: bool) -> None:
    """Bring every container to the point just before its program runs. Most errors show here."""

    def create(what: str, *arguments: str) -> None:
        if debug:
            print(shlex.join(["podman", "create", *arguments]), file=sys.stderr)
        engine.output("create", *arguments, failure=f"cannot create {what}")

    for volume in planned.empty_volumes:
        path = pod.directory / "volumes" / volume.name
        path.mkdir()
        os.chown(path, volume.uid, volume.gid)
        path.chmod(volume.mode)
    if planned.holder:
        (pod.directory / "holder").mkdir()
        create("the pod", *planned.holder)
        engine.output("start", plan.container_name(pod.uuid), failure="cannot start the pod")
    for container in planned.containers:
        # The file is put into `volumes`, because only root can read that directory.
        variables = _variable_flags(container.environment, pod.directory / "volumes" / ".env")
        create(f"the app {container.app}", *container.flags, *variables, *container.command)
        engine.output(
            "init",
            plan.container_name(pod.uuid, container.app),
            failure=f"cannot start the app {container.app}",
            sockets=engine.passed_sockets() if container.takes_sockets else (),
        )


def _variable_flags(environment: dict[str, str], file: Path) -> list[str]:
    """Keep values off the command line, which other users can see, if a file can hold them."""
    items = [f"{name}={value}" for name, value in environment.items()]
    file.write_bytes(os.fsencode("\n".join(filter(_FITS_ENV_FILE.fullmatch, items))))
    remaining = [f"--env={item}" for item in items if not _FITS_ENV_FILE.fullmatch(item)]
    return [f"--env-file={file}", *remaining]


def _addresses(container: str) -> dict[str, str]:
    template = "--format={{json .NetworkSettings.Networks}}"
    networks = json.loads(
        engine.output("container", "inspect", template, container, failure="cannot inspect the pod")
    )
    return {
        "default" if name == network.DEFAULT else name: details["IPAddress"]
        for name, details in (networks or {}).items()
        if details.get("IPAddress")
    }


def _become_supervisor(pod: pods.Pod, lock: int, interactive: bool) -> NoReturn:
    path = pod.directory / "supervisor"
    prefix = plan.container_name(pod.uuid)
    path.write_text(
        supervisor.script(pod.directory, prefix, list(pod.apps), pod.containers, lock, interactive)
    )
    pod.started = time.time()
    pod.pid = os.getpid()
    pod.save()
    sd_notify("READY=1")
    for descriptor in engine.passed_sockets():
        os.close(descriptor)
    os.set_inheritable(lock, True)
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # Python ignores it, and bash would inherit that.
    sys.stderr.flush()
    # -p keeps bash from reading BASH_ENV and from importing functions.
    os.execvpe("bash", ["rkt", "-p", str(path)], podman.caller_environment())
