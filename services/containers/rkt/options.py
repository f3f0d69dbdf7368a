"""The command line of `rkt run`.

A *pod* has one *app* for each image. The *stage 1* is rkt's name for the way a pod is isolated.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, field

from services.containers.rkt import fetch, manifest
from services.containers.rkt.flags import Flags, Table, Unsupported, boolean
from services.lib.errors import StrakeError

_STAGE1 = tuple(f"stage1-{way}" for way in ("url", "path", "name", "hash", "from-dir", "image"))
_FOR_ONE_APP = (
    "exec", "name", "user", "group", "supplementary-gids", "working-dir", "environment", "memory",
    "cpu", "cpu-shares", "caps-retain", "caps-remove", "oom-score-adj", "readonly-rootfs",
    "signature", "user-label", "user-annotation", "annotation",
)  # fmt: skip
_FOR_THE_POD = (
    "volume", "mount", "port", "set-env", "set-env-file", "dns", "dns-search", "dns-opt",
    "dns-domain", "hosts-entry", "hostname", "ipc", "uuid-file-save", *_STAGE1,
)  # fmt: skip
_ALIASES = {
    "cap-retain": "caps-retain",
    "cap-remove": "caps-remove",
    "oom-score-adjust": "oom-score-adj",
}
_REFUSED_SWITCHES = {
    "private-users": "use `gear install --isolate`",
    "mds-register": "there is no metadata service: pass values with --set-env",
}
_REFUSED = {
    "pod-manifest": "list the images on the command line, or use `podman kube play`",
    "seccomp": "podman's default filter applies, unless you add --insecure-options=seccomp",
    **dict.fromkeys(("stdin", "stdout", "stderr"), "use --interactive"),
}
REFUSED_FLAGS = _REFUSED | _REFUSED_SWITCHES
FLAGS: Table = {
    **dict.fromkeys((*_FOR_ONE_APP, *_FOR_THE_POD, *_ALIASES, *_REFUSED)),
    **dict.fromkeys(("inherit-env", "interactive", "no-overlay", *_REFUSED_SWITCHES), "true"),
    **fetch.FLAGS,
    "net": "default",
    "readonly-rootfs": "true",
}


@dataclass(frozen=True, slots=True)
class AppOptions:
    image: str
    flags: Flags = field(default_factory=Flags)
    """The flags that follow the image. The app's arguments have the flag `--`."""


@dataclass(frozen=True, slots=True)
class Volume:
    name: str
    source: str = ""
    """The path on the host. An `empty` volume has none."""
    read_only: bool | None = None
    """With None, the image's mount point decides."""
    recursive: bool = True
    mode: int = 0o755
    uid: int = 0
    gid: int = 0


@dataclass(frozen=True, slots=True)
class PodOptions:
    flags: Flags
    apps: list[AppOptions]
    volumes: dict[str, Volume]
    fly: bool
    """Whether the stage 1 is `fly`, which isolates nothing but the file system."""


def by_image(flags: Flags) -> tuple[Flags, list[AppOptions]]:
    """Separate the flags of the pod from those of each image.

    `--mount` belongs to the pod if it comes before the first image, and otherwise to an image.
    """
    pod = Flags()
    apps: list[AppOptions] = []
    for flag, value in flags.pairs:
        name = _ALIASES.get(flag, flag)
        if not name:  # A word that is not a flag names an image.
            apps.append(AppOptions(value))
        elif name in (*_FOR_ONE_APP, "--") or (name == "mount" and apps):
            if not apps:
                what = "an app's arguments" if name == "--" else f"--{flag}"
                raise StrakeError(f"{what} must follow an image")
            apps[-1].flags.pairs.append((name, value))
        else:
            pod.pairs.append((name, value))
    if not apps:
        raise StrakeError("must provide at least one image")
    return pod, apps


def parse(flags: Flags) -> PodOptions:
    for name, hint in REFUSED_FLAGS.items():
        is_given = flags.switch(name) if name in _REFUSED_SWITCHES else bool(flags.all(name))
        if is_given:
            raise Unsupported(f"--{name}", hint)
    pod, apps = by_image(flags)
    fly = _is_fly(pod)
    if len(apps) > 1 and (fly or pod.switch("interactive")):
        raise StrakeError(f"{'the stage 1 fly' if fly else '--interactive'} takes only one image")
    volumes: dict[str, Volume] = {}
    for volume in map(_volume, pod.all("volume")):
        if volumes.setdefault(volume.name, volume) != volume:
            raise StrakeError(f"the volume {volume.name} is defined twice")
    return PodOptions(pod, apps, volumes, fly)


def _is_fly(flags: Flags) -> bool:
    fly = False
    for name in _STAGE1:
        for value in flags.all(name):
            if not (flavor := re.search(r"stage1-(coreos|host|src|fly)\b", value)):
                raise Unsupported(f"--{name}={value}", "use stage1-coreos or stage1-fly")
            fly = flavor[1] == "fly"
    return fly


def _settings(flag: str, items: list[str], *known: str) -> dict[str, str]:
    settings = {}
    for item in items:
        key, equals, value = item.partition("=")
        if not equals or key not in known:
            raise StrakeError(f"unknown setting {item!r} in --{flag}", f"use {', '.join(known)}")
        settings[key] = value
    return settings


def _volume(text: str) -> Volume:
    """Parse a value of --volume, such as `data,kind=host,source=/srv/data,readOnly=true`."""
    name, *items = text.split(",")
    only_for_empty = ("mode", "uid", "gid")
    settings = _settings(
        "volume", items, "kind", "source", "readOnly", "recursive", *only_for_empty
    )
    kind = settings.get("kind")
    source = settings.get("source", "")
    is_host = (
        kind == "host" and source.startswith("/") and settings.keys().isdisjoint(only_for_empty)
    )
    is_empty = kind == "empty" and not source
    if not manifest.NAME.fullmatch(name) or not (is_host or is_empty):
        raise StrakeError(
            f"invalid volume {text!r}",
            "write NAME,kind=host,source=/PATH or NAME,kind=empty, with a name in lowercase",
        )
    mode = settings.get("mode", "755")
    uid = settings.get("uid", "0")
    gid = settings.get("gid", "0")
    if not re.fullmatch(r"0?[0-7]{1,4} [0-9]{1,9} [0-9]{1,9}", f"{mode} {uid} {gid}"):
        raise StrakeError(f"the mode, uid and gid of the volume {name} must be numbers")
    read_only = boolean("readOnly", settings["readOnly"]) if "readOnly" in settings else None
    recursive = boolean("recursive", settings.get("recursive", "true"))
    return Volume(name, source, read_only, recursive, int(mode, 8), int(uid), int(gid))


def mount(text: str) -> manifest.MountPoint:
    settings = _settings("mount", text.split(","), "volume", "target")
    if not settings.get("volume") or not settings.get("target"):
        raise StrakeError(f"invalid mount {text!r}", "write volume=NAME,target=/PATH")
    return manifest.MountPoint(settings["volume"], settings["target"])


def variables(where: str, items: list[str]) -> dict[str, str]:
    """Parse `NAME=VALUE` items."""
    values = {}
    for item in items:
        name, equals, value = item.partition("=")
        if not equals or not name:
            raise StrakeError(f"{item!r} in {where} is not of the form NAME=VALUE")
        values[name] = value
    return values
