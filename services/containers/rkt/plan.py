"""Translate a pod into the arguments of `podman create`. This module does no I/O.

Each app is a container. Several apps share the namespaces of one more container that only waits.
Containers stay in the cgroup of the unit that runs rkt, so its limits and its KillMode= apply.
A `fly` pod is privileged, and uses the host's network and process IDs.
"""

from __future__ import annotations

import json
import posixpath
from collections.abc import Mapping, Sequence, Set
from dataclasses import dataclass, field
from pathlib import Path

from services.containers.rkt import isolators, manifest, network, options
from services.containers.rkt.flags import Flags, Unsupported
from services.containers.rkt.images import Image
from services.containers.rkt.options import AppOptions, PodOptions, Volume
from services.lib.errors import StrakeError

_COMMON = ("--pull=never", "--log-driver=none", "--sdnotify=ignore", "--http-proxy=false")
_DEFAULT_VARIABLES = {"SHELL": "/bin/sh", "USER": "root", "LOGNAME": "root"}
_FLY = ("--privileged", "--pid=host", "--cgroups=no-conmon")


@dataclass(frozen=True, slots=True)
class Context:
    """What the plan needs to know about the machine and the calling process."""

    uuid: str
    directory: Path
    inherited: Mapping[str, str] = field(default_factory=dict)
    """The environment of rkt, if the pod inherits it."""
    from_file: Mapping[str, str] = field(default_factory=dict)
    """The variables of `--set-env-file`."""
    insecure: frozenset[str] = frozenset()
    devices: Set[str] = frozenset()
    """The volume sources that are device files."""
    has_sockets: bool = False
    has_terminal: bool = False


@dataclass(frozen=True, slots=True)
class Container:
    app: str
    image: Image
    flags: list[str]
    command: list[str]
    environment: dict[str, str]
    takes_sockets: bool
    """Whether it gets the sockets of socket activation. Exactly one app does."""


@dataclass(frozen=True, slots=True)
class Plan:
    containers: list[Container]
    holder: list[str]
    """The arguments for the container that holds the namespaces. Empty if there is one app."""
    empty_volumes: list[Volume]
    notes: list[str]


def container_name(uuid: str, app: str = "") -> str:
    """Return podman's name for an app, or for the container that holds the namespaces."""
    return f"rkt-{uuid}-{app}" if app else f"rkt-{uuid}"


def make(pod: PodOptions, images: Sequence[Image], context: Context) -> Plan:
    apps = [manifest.app(image.manifest) for image in images]
    notes: list[str] = []
    namespace_flags = _namespaces(pod, apps, context, notes)
    holder = []
    if len(apps) > 1:
        name = container_name(context.uuid)
        holder = [
            f"--name={name}",
            *_COMMON,
            *namespace_flags,
            "--cgroups=disabled",
            "--cap-drop=all",
        ]
        # The holder has an empty root directory, and runs podman's init in pause mode (-P).
        holder += [
            "--init",
            "--rootfs",
            str(context.directory / "holder"),
            "/run/podman-init",
            "-P",
        ]
        namespace_flags = [f"--{kind}=container:{name}" for kind in ("network", "ipc", "uts")]
    volumes = dict(pod.volumes)
    activated = [any(port.socket_activated for port in app.ports.values()) for app in apps]
    socket_app_index = activated.index(True) if any(activated) else 0
    containers: list[Container] = []
    notes += _unmounted_volume_notes(pod, apps)
    for index, (given, image, app) in enumerate(zip(pod.apps, images, apps, strict=True)):
        name = _app_name(given, image, [container.app for container in containers])
        if app.event_handlers:
            raise Unsupported(
                f"the event handler {app.event_handlers[0]} of {image.name}",
                "use ExecStartPre= or ExecStopPost= in the unit",
            )
        flags = [f"--name={container_name(context.uuid, name)}", *_COMMON, *namespace_flags]
        flags += _process(given.flags, app) + _labels(given.flags)
        flags += _mounts(pod, given, image, app, volumes, context)
        flags += _confinement(pod, given, app, flags, context)
        command = _command(given.flags, app, image)
        variables = _environment(pod.flags, given.flags, app, context) | {"AC_APP_NAME": name}
        takes_sockets = index == socket_app_index
        containers.append(Container(name, image, flags, command, variables, takes_sockets))
    empty_volumes = [volume for volume in volumes.values() if not volume.source]
    return Plan(containers, holder, empty_volumes, notes)


def _unmounted_volume_notes(pod: PodOptions, apps: list[manifest.App]) -> list[str]:
    all_flags = (pod.flags, *(app.flags for app in pod.apps))
    mounted = {options.mount(text).name for flags in all_flags for text in flags.all("mount")}
    points = [point for app in apps for point in app.mount_points]
    unmounted = pod.volumes.keys() - mounted - {point.name for point in points}
    known = "".join(f"; the image calls {point.path} {point.name}" for point in points)
    return [
        f"the volume {name} is not mounted: add --mount volume={name},target=/PATH{known}"
        for name in sorted(unmounted)
    ]


def _namespaces(
    pod: PodOptions, apps: list[manifest.App], context: Context, notes: list[str]
) -> list[str]:
    flags = pod.flags
    podman_flags = ["--network=host"] if pod.fly else network.attachments(flags)
    ports = network.published_ports(flags, apps, context.has_sockets)
    if podman_flags in (["--network=host"], ["--network=none"]) and ports:
        notes.append("--port has no effect, because the pod has no network of its own")
        ports = []
    if pod.fly and not flags.last("hostname"):
        podman_flags.append("--uts=host")
    else:
        hostname = flags.last("hostname") or f"rkt-{context.uuid}"
        podman_flags.append(f"--hostname={hostname}")
    ipc = flags.choice("ipc", "auto", "private", "parent")
    on_host = ipc == "parent" or (ipc == "auto" and pod.fly)
    podman_flags.append("--ipc=host" if on_host else "--ipc=shareable")
    return [*podman_flags, *ports, *network.name_resolution(flags)]


def _app_name(given: AppOptions, image: Image, taken: list[str]) -> str:
    name = given.flags.last("name") or manifest.sanitize(image.manifest["name"].split("/")[-1])
    if not manifest.NAME.fullmatch(name):
        raise StrakeError(f"invalid app name {name!r}", "use lowercase letters, digits and dashes")
    if name in taken:
        raise StrakeError(f"two apps are named {name}", "add --name=NAME after one of the images")
    return name


def _command(flags: Flags, app: manifest.App, image: Image) -> list[str]:
    """Return the arguments from the image on. Unlike Docker, rkt appends to the whole command."""
    command = [flags.last("exec")] if flags.last("exec") else app.command
    if not command:
        raise StrakeError(f"{image.name} has no command", "add --exec=PROGRAM after the image")
    program, *arguments = [*command, *flags.all("--")]
    return [f"--entrypoint={json.dumps([program])}", image.podman_id, *arguments]


def _process(flags: Flags, app: manifest.App) -> list[str]:
    user = flags.last("user", app.user) or "0"
    group = flags.last("group", app.group)
    for name in (user, group):
        if name.startswith("/"):
            raise Unsupported(f"the owner of {name} as user or group", "give a name or a number")
    podman_flags = [f"--user={user}:{group}" if group else f"--user={user}"]
    gids = flags.items("supplementary-gids") or app.supplementary_gids
    podman_flags += [f"--group-add={gid}" for gid in gids]
    podman_flags += [
        f"--workdir={flags.last('working-dir') or app.directory or '/'}",
        "--no-healthcheck",
    ]
    return [*podman_flags, "--read-only"] if flags.switch("readonly-rootfs") else podman_flags


def _labels(flags: Flags) -> list[str]:
    kinds = {"user-label": "label", "user-annotation": "annotation", "annotation": "annotation"}
    return [
        f"--{kind}={name}={value}"
        for flag, kind in kinds.items()
        for name, value in options.variables(f"--{flag}", flags.all(flag)).items()
    ]


def _confinement(
    pod: PodOptions, given: AppOptions, app: manifest.App, other_flags: list[str], context: Context
) -> list[str]:
    podman_flags = isolators.podman_flags(app.isolators, given.flags, context.insecure)
    if pod.flags.switch("interactive"):
        podman_flags += ["--interactive", "--tty"] if context.has_terminal else ["--interactive"]
    if pod.fly:
        return [*(flag for flag in podman_flags if not flag.startswith("--cap-")), *_FLY]
    # The app leaves the unit's cgroup for one of its own only if a limit or a device needs that.
    cgroups = "no-conmon" if isolators.need_cgroup([*podman_flags, *other_flags]) else "disabled"
    # In rkt an app is not process 1, which would ignore the signals that it does not handle.
    return [*podman_flags, "--init", f"--cgroups={cgroups}"]


def _environment(pod: Flags, own: Flags, app: manifest.App, context: Context) -> dict[str, str]:
    return {
        **_DEFAULT_VARIABLES,
        **context.inherited,
        **app.environment,
        **context.from_file,
        **options.variables("--set-env", pod.all("set-env")),
        **options.variables("--environment", own.all("environment")),
    }


def _mounts(
    pod: PodOptions,
    given: AppOptions,
    image: Image,
    app: manifest.App,
    volumes: dict[str, Volume],
    context: Context,
) -> list[str]:
    """Return the flags for an app's mounts, and add the empty volumes that it implies."""
    declared = {_absolute(point.path): point for point in app.mount_points}
    podman_flags = []
    for target, name in _volumes_by_path(pod, given, image, app).items():
        volume = volumes.setdefault(name, Volume(name))
        read_only = volume.read_only
        if read_only is None:
            read_only = target in declared and declared[target].read_only
        if volume.source in context.devices:
            podman_flags.append(f"--device={volume.source}:{target}:{'r' if read_only else 'rw'}")
        else:
            source = volume.source or context.directory / "volumes" / name
            fields = ["type=bind", f"source={source}", f"target={target}"]
            fields += _bind_options(pod, volume, read_only=read_only)
            podman_flags.append(f"--mount={','.join(map(_csv_field, fields))}")
    return podman_flags


def _volumes_by_path(
    pod: PodOptions, given: AppOptions, image: Image, app: manifest.App
) -> dict[str, str]:
    """Return the name of the volume at each path: the image's mount points, and then `--mount`."""
    declared = {_absolute(point.path): point for point in app.mount_points}
    # podman itself makes a volume for each VOLUME of a Docker image, with the image's files in it.
    targets = {
        path: point.name
        for path, point in declared.items()
        if point.name in pod.volumes or not image.is_docker
    }
    for point in map(options.mount, [*pod.flags.all("mount"), *given.flags.all("mount")]):
        if point.name not in pod.volumes:
            raise StrakeError(
                f"--mount names the volume {point.name}, which is not defined",
                f"add --volume={point.name},kind=host,source=/PATH",
            )
        targets[_absolute(point.path)] = point.name
    return targets


def _bind_options(pod: PodOptions, volume: Volume, *, read_only: bool | None) -> list[str]:
    fields = ["ro=true"] if read_only else []
    fields += [] if volume.recursive else ["bind-nonrecursive"]
    fields += ["bind-propagation=rshared"] if pod.fly else []
    return fields


def _absolute(path: str) -> str:
    return posixpath.normpath(f"/{path.lstrip('/')}")


def _csv_field(text: str) -> str:
    quoted = text.replace('"', '""')
    return f'"{quoted}"' if any(character in text for character in '",\n') else text
