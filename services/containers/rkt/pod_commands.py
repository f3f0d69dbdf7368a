"""`rkt list`, `status`, `enter`, `stop`, `rm` and `gc`.

A pod is a group of containers, its *apps*. It is *locked* while it is being prepared or runs.
"""

from __future__ import annotations

import math
import os
import signal
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any, NoReturn

from services.containers.rkt import engine, formats, pods, supervisor
from services.containers.rkt.flags import Flags, Settings, duration
from services.containers.rkt.plan import container_name
from services.containers.rkt.pods import Pod
from services.lib.cli.table import table_lines
from services.lib.errors import StrakeError
from services.lib.machine import podman
from services.lib.text import textfile

FAILED = 254
_POLL_S = 0.05
_CLEANUP_S = 30
"""How long a pod's supervisor gets to clean up, beyond the time that its apps get to stop."""
_SHORT_IMAGE_ID_LENGTH = len("sha512-") + 12


def output_format(flags: Flags) -> str:
    return "json" if flags.switch("json") else flags.choice("format", "", "json", "json-pretty")


def list_pods(flags: Flags, settings: Settings) -> None:
    all_pods = pods.every(settings.data)
    if style := output_format(flags):
        print(formats.as_json([_as_json(pod) for pod in all_pods] or None, style))
        return
    full = flags.switch("full")
    now = time.time()
    header = ["UUID", "APP", "IMAGE NAME", "IMAGE ID", "STATE", "CREATED", "STARTED", "NETWORKS"]
    rows = [] if flags.switch("no-legend") else [header]
    for pod in all_pods:
        times = [_time_cell(at, now, full=full) for at in (pod.created, pod.started)]
        uuid = pod.uuid if full else pod.uuid[:8]
        pod_cells = [pod.state(), *times, _networks(pod)]
        for app, image in (pod.apps or {"-": {"name": "-", "id": "-"}}).items():
            rows.append(
                [uuid, app, image["name"], image["id"][:_SHORT_IMAGE_ID_LENGTH], *pod_cells]
            )
            # Only the first row of a pod has the pod's own cells.
            uuid = ""
            pod_cells = [""] * len(pod_cells)
    if not full:
        id_column = header.index("IMAGE ID")
        rows = [row[:id_column] + row[id_column + 1 :] for row in rows]
    for line in table_lines(rows, tabs=True):
        print(line)


def _time_cell(at: float | None, now: float, *, full: bool) -> str:
    if at is None:
        return ""
    return formats.timestamp(at) if full else formats.ago(at, now)


def _addresses(pod: Pod) -> dict[str, str]:
    return pod.addresses if pod.is_locked() else {}


def _networks(pod: Pod) -> str:
    return ", ".join(f"{name}:ip4={address}" for name, address in _addresses(pod).items())


def _as_json(pod: Pod) -> dict[str, Any]:
    statuses = pod.exit_statuses()
    state = pod.state()
    apps = [
        {
            "name": app,
            "state": "running" if state == "running" and app not in statuses else "exited",
            **({"exit_code": statuses[app]} if app in statuses else {}),
            "image_id": image["id"],
        }
        for app, image in pod.apps.items()
    ]
    document = {
        "name": pod.uuid,
        "state": state,
        "networks": [{"netName": name, "ip": ip} for name, ip in _addresses(pod).items()],
        "app_names": list(pod.apps),
        "apps": apps,
        "created_at": int(pod.created),
        "started_at": int(pod.started or 0),
    }
    return {name: value for name, value in document.items() if value}


def _uuids(flags: Flags) -> list[str]:
    path = flags.last("uuid-file")
    if bool(path) == bool(flags.arguments):
        raise StrakeError("give either a pod's UUID or --uuid-file")
    return [textfile.read(Path(path)).strip()] if path else flags.arguments


def _wait_until(condition: Callable[[], object], seconds: float) -> bool:
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(_POLL_S)
    return True


def _wait_limit(flags: Flags, name: str) -> float:
    """Return the seconds to wait, from a flag whose value is a boolean or a duration."""
    text = flags.last(name, "false").lower()
    if text in ("false", "f", "0"):
        return 0
    if text in ("", "true", "t", "1"):
        return math.inf
    seconds = duration(name, text)
    return math.inf if seconds < 0 else seconds


def _has_started(pod: Pod) -> bool:
    """Return whether a pod has left the state `preparing`, by starting or by giving up."""
    return not pod.is_locked() or pods.load(pod.directory).started is not None


def status(flags: Flags, settings: Settings) -> None:
    uuid, *others = _uuids(flags)
    if others:
        raise StrakeError("give only one UUID")
    style = output_format(flags)
    pod = pods.find(settings.data, uuid)
    conditions = {"wait-ready": lambda: _has_started(pod), "wait": lambda: not pod.is_locked()}
    for name, condition in conditions.items():
        if (limit := _wait_limit(flags, name)) and not _wait_until(condition, limit):
            raise StrakeError(f'--{name} timed out for the pod "{pod.uuid}"')
    pod = pods.find(settings.data, pod.uuid)
    if style:
        print(formats.as_json(_as_json(pod), style))
    else:
        _print_status(pod)


def _print_status(pod: Pod) -> None:
    state = pod.state()
    print(f"state={state}\ncreated={formats.timestamp(pod.created)}")
    if pod.started:
        print(f"started={formats.timestamp(pod.started)}\nnetworks={_networks(pod)}")
        print(f"pid={pod.pid}\nexited={str(state != 'running').lower()}")
    if state != "running":
        for app, code in pod.exit_statuses().items():
            print(f"app-{app}={code}")


def enter(flags: Flags, settings: Settings) -> NoReturn:
    if not flags.arguments:
        raise StrakeError("give a pod's UUID")
    uuid, *command = flags.arguments
    pod = pods.find(settings.data, uuid)
    if pod.state() != "running":
        raise StrakeError(f'the pod "{pod.uuid}" is not running')
    app = flags.last("app") or (next(iter(pod.apps)) if len(pod.apps) == 1 else "")
    if app not in pod.apps:
        problem = f"the pod has no app {app}" if app else "the pod has several apps"
        raise StrakeError(problem, f"add --app with one of: {', '.join(pod.apps)}")
    name = container_name(pod.uuid, app)
    # A pod counts as running a moment before its apps do.
    get_status = ("container", "inspect", "--format={{.State.Status}}", name)
    _wait_until(
        lambda: engine.output(*get_status, failure="cannot enter") != "initialized", seconds=10
    )
    if not command:
        print('enter: no command specified, assuming "/bin/bash"', file=sys.stderr, flush=True)
    terminal = ["--tty"] if os.isatty(0) and os.isatty(1) else []
    arguments = ["exec", "--interactive", *terminal, "--user=0", name, *(command or ["/bin/bash"])]
    os.execvpe("podman", ["podman", *arguments], podman.caller_environment())


def _for_each(flags: Flags, settings: Settings, act: Callable[[Pod], str]) -> int:
    result = 0
    for uuid in _uuids(flags):
        try:
            print(act(pods.find(settings.data, uuid)), flush=True)
        except StrakeError as error:
            print(error.render(), file=sys.stderr)
            result = FAILED
    return result


def stop(flags: Flags, settings: Settings) -> int:
    def stop_one(pod: Pod) -> str:
        state = pod.state()
        if state == "preparing":
            raise StrakeError(f'the pod "{pod.uuid}" is not running yet')
        if state != "running" or pod.pid is None:
            pod.finish()
            return f'pod "{pod.uuid}" is already stopped'
        if flags.switch("force"):
            engine.succeeds("kill", *pod.containers)
        with suppress(ProcessLookupError):
            os.kill(pod.pid, signal.SIGTERM)  # That is the supervisor, which stops the apps.
        if not _wait_until(lambda: not pod.is_locked(), supervisor.STOP_TIMEOUT_S + _CLEANUP_S):
            raise StrakeError(f'the pod "{pod.uuid}" has not stopped', "add --force")
        return f'"{pod.uuid}"'

    return _for_each(flags, settings, stop_one)


def remove(flags: Flags, settings: Settings) -> int:
    def remove_one(pod: Pod) -> str:
        if pod.is_locked():
            command = f"rkt stop {pod.uuid[:8]}"
            raise StrakeError(f'pod "{pod.uuid}" is currently running', "stop it", command=command)
        pod.remove()
        return f'"{pod.uuid}"'

    return _for_each(flags, settings, remove_one)


def _mark_as_garbage(pod: Pod) -> None:
    if pod.time_of("garbage") is None:
        print(f'gc: moving pod "{pod.uuid}" to garbage', file=sys.stderr)
        (pod.directory / "garbage").touch()


def _remove_after_grace(pod: Pod, grace_s: float) -> None:
    if pod.started and grace_s > 0 and time.time() - (pod.time_of("garbage") or 0) < grace_s:
        print(f'gc: pod "{pod.uuid}" not removed: still within grace period', file=sys.stderr)
        return
    print(f'Garbage collecting pod "{pod.uuid}"')
    pod.remove()


def collect_garbage(flags: Flags, settings: Settings) -> int:
    grace_s = duration("grace-period", flags.last("grace-period", "30m"))
    duration("expire-prepared", flags.last("expire-prepared", "24h"))  # Checked, then ignored.
    result = 0
    for pod in pods.every(settings.data):
        if pod.is_locked():
            continue
        pod.finish()
        try:
            _mark_as_garbage(pod)
            if not flags.switch("mark-only"):
                _remove_after_grace(pod, grace_s)
        except FileNotFoundError:
            continue  # Another command has removed the pod.
        except StrakeError as error:
            print(error.render(), file=sys.stderr)
            result = FAILED
    return result
