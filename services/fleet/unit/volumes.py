"""Tell from a unit file whether the unit writes to a volume on its machine.

`fleetctl run` and `gear deploy --fleet` generate units, and both take their `[X-Fleet]` options for
volumes from `fleet_options`. `data` reads generated and hand-written units.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence

from services.fleet.model import Data, Option
from services.fleet.unit import service
from services.fleet.unit.text import joined

_WITHOUT_DATA = re.compile(
    r"(?:%t|/(?:var/run|run|dev|proc|sys|usr|lib|lib64|bin|sbin|etc/ssl/certs))(?:/.*)?"
    r"|/etc/(?:localtime|timezone|hosts|resolv\.conf|machine-id|os-release)"
)
"""The paths that are read-only or virtual, or that describe the machine."""
_SOCKET = (".sock", ".socket")
_VOLUME = re.compile(
    r'"--volume=([^"]+)"|'  # The whole option may be quoted, or its value.
    r"""(?<![\w-])(?:--volume[= ]|-[dit]*v[= ]?)\s*((?:"[^"]+"|'[^']+')?[^\s;]*)"""
)
_MOUNT = re.compile(r"""(?<![\w-])--mount[= ]\s*([^\s;]+)""")
_VOLUMES_FROM = re.compile(r"""(?<![\w-])--volumes-from[= ]\s*["']?([^\s;"']+)""")
_COMMON_NAME = re.compile(r"(?:\w|%p)(?:[\w.-]|%p)*:/[^:]")
"""A named volume without a specifier other than `%p`, such as `data:/data` or `%p-data:/data`."""
_ENGINE = re.compile(r"\b(?:docker|podman|rkt)\b")
_FROM_FLEETCTL = "/usr/bin/podman run --name=%N --rm --replace --sdnotify=conmon --cgroups=split "
_FROM_GEAR = "/usr/bin/gear prepare-unit "
"""The commands by which a generated unit is recognized begin with one of these two texts."""
_WORD = re.compile(r'"(?:[^"\\]|\\.)*"|\S+')


def fleet_options(volumes: Iterable[str], own: Sequence[str] = ()) -> list[str]:
    """Return the `[X-Fleet]` lines that keep a generated unit with its data.

    `volumes` are values of podman's `--volume`, and `own` has the user's `[X-Fleet]` lines.
    """
    declared = _lowercase_pairs(own)
    is_exempt = declared.get("data") == Data.DISPOSABLE or declared.get("global") == "true"
    if is_exempt or not any(map(holds_data, volumes)):
        return []
    if declared.get("data") == Data.SHARED and "cutoff" not in declared:
        return ["SingleWriter=true", "CutOff=stop"]
    return ["SingleWriter=true"]


def name_for(unit_name: str, path: str = "") -> str:
    """Return the name of a unit's volume at a path: `fleet-db-var-lib` for /var/lib in db."""
    stem = re.sub(r"[^\w.-]", "_", unit_name.removesuffix(".service"), flags=re.ASCII)
    return f"fleet-{stem}" + re.sub(r"[^\w.]", "-", path.removesuffix("/"), flags=re.ASCII)


def holds_data(volume: str) -> bool:
    """Return whether a value of `--volume`, such as `/srv/db:/data:rw`, can hold data."""
    source, _, rest = volume.partition(":")
    target, _, flags = rest.partition(":")
    is_read_only = not {"ro", "O"}.isdisjoint(flags.split(","))  # "O" is a temporary overlay.
    is_socket = source.endswith(_SOCKET) or target.endswith(_SOCKET)
    # The text may belong to another `-v`, as in `curl -v http://host`. A real volume's target is an
    # absolute path, or begins with a variable or a specifier.
    is_mount = bool(source) and target.startswith(("/", "$", "%")) and "://" not in volume
    return is_mount and not (is_read_only or is_socket or _WITHOUT_DATA.fullmatch(source))


def data(options: Sequence[Option]) -> Data:
    """Return where a unit keeps its data, as far as its systemd settings show."""
    if service.setting(options, "StateDirectory") or any(map(holds_data, mounted(options))):
        return Data.LOCAL
    return Data.AS_IMAGE if generated_image(options) else Data.NONE


def has_common_name(options: Sequence[Option]) -> bool:
    """Return whether a template writes to a volume that has one name in all instances."""
    return any(_COMMON_NAME.match(volume) for volume in mounted(options) if holds_data(volume))


def mounted(options: Sequence[Option]) -> Iterator[str]:
    """Yield what a unit mounts, each as a value of `--volume`.

    A setting that names no target, such as `--volumes-from`, gets `/` as a placeholder.
    """
    lines = [(option.name, joined(option.value)) for option in options]
    commands = [value for name, value in lines if name.startswith("ExecStart")]
    if any(map(_ENGINE.search, commands)):
        for line in (*commands, *(value for name, value in lines if name == "Environment")):
            yield from _volumes_in(line)
    for name, value in lines:
        if name in ("BindPaths", "ReadWritePaths"):
            yield from _bound_paths(value)


def generated_image(options: Sequence[Option]) -> str:
    """Return the image of a unit from `fleetctl run` or `gear deploy --fleet`, or else ""."""
    for option in options:
        if option.name == "ExecStartPre" and option.value.startswith(_FROM_GEAR):
            return option.value.removeprefix(_FROM_GEAR)
        if option.name == "ExecStart" and option.value.startswith(_FROM_FLEETCTL):
            words = _WORD.findall(option.value.removeprefix(_FROM_FLEETCTL))
            # The image is the first word that is no option. Options may be quoted.
            return next((word for word in words if not word.startswith(("-", '"'))), "")
    return ""


def _volumes_in(command: str) -> Iterator[str]:
    for match in _VOLUME.finditer(command):
        value = (match[1] or match[2]).replace('"', "").replace("'", "")
        yield _as_volume(value) if ",kind=" in value else value  # The former is rkt's syntax.
    for match in _MOUNT.finditer(command):
        yield _as_volume(match[1].replace('"', "").replace("'", ""))
    for match in _VOLUMES_FROM.finditer(command):
        container, _, flags = match[1].partition(":")
        yield f"{container}:/:{flags}"


def _bound_paths(value: str) -> Iterator[str]:
    """Convert a value of `BindPaths=` or `ReadWritePaths=`."""
    for word in value.split():
        paths = word.lstrip("-+")
        yield paths if ":" in paths else f"{paths}:/"


def _lowercase_pairs(texts: Iterable[str]) -> dict[str, str]:
    """Parse texts of the form `KEY=VALUE`."""
    parts = (text.lower().partition("=") for text in texts)
    return {key: value for key, _, value in parts}


def _as_volume(mount: str) -> str:
    """Convert a value of `--mount`, such as `type=bind,src=/srv/db,dst=/data`."""
    fields = _lowercase_pairs(mount.split(","))
    source = fields.get("source") or fields.get("src", "")
    target = fields.get("target") or fields.get("destination") or fields.get("dst", "/")
    is_read_only = fields.get("readonly", fields.get("ro", "false")) not in ("false", "0")
    is_writable = fields.get("type", "volume") in ("bind", "volume") and not is_read_only
    return f"{source}:{target}:{'rw' if is_writable else 'ro'}"
