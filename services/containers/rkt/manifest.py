"""The image manifest of the App Container specification, and its equivalent for Docker images.

An ACI is an image in that specification's format.

As in rkt, a Docker image's port 80 is named `80-tcp`, and its volume /data is `volume-data`.
"""

from __future__ import annotations

import json
import re
from dataclasses import dataclass, field
from typing import Any

from services.containers.rkt.flags import Unsupported
from services.lib.errors import StrakeError

Manifest = dict[str, Any]

IDENTIFIER = re.compile(r"[a-z0-9]+(?:[-._~/][a-z0-9]+)*")
NAME = re.compile(r"[a-z0-9]+(?:-[a-z0-9]+)*")
_ARCHITECTURES = {"x86_64": ("amd64", "i386"), "aarch64": ("aarch64", "arm64")}


@dataclass(frozen=True, slots=True)
class Port:
    number: int
    protocol: str
    count: int = 1
    socket_activated: bool = False


@dataclass(frozen=True, slots=True)
class MountPoint:
    name: str
    path: str
    read_only: bool = False


@dataclass(frozen=True, slots=True)
class App:
    """A manifest's `app` section."""

    command: list[str] = field(default_factory=list)
    user: str = ""
    group: str = ""
    supplementary_gids: list[str] = field(default_factory=list)
    directory: str = ""
    environment: dict[str, str] = field(default_factory=dict)
    mount_points: list[MountPoint] = field(default_factory=list)
    ports: dict[str, Port] = field(default_factory=dict)
    isolators: dict[str, dict[str, Any]] = field(default_factory=dict)
    event_handlers: list[str] = field(default_factory=list)


def parse(data: bytes, where: str, machine: str) -> Manifest:
    """Validate an ACI's manifest. `machine` is this machine's architecture, as uname names it."""
    try:
        manifest: Manifest = json.loads(data)
        if manifest["acKind"] != "ImageManifest" or not IDENTIFIER.fullmatch(manifest["name"]):
            raise ValueError("acKind or name is wrong")
        image_labels = labels(manifest)
        dependencies = [item["imageName"] for item in manifest.get("dependencies") or []]
        # These two are called only for the errors that they raise.
        _strings(manifest.get("pathWhitelist"))
        app(manifest)
    except (ValueError, TypeError, KeyError, AttributeError, RecursionError) as error:
        reason = f"{error} is missing" if isinstance(error, KeyError) else error
        raise StrakeError(f"{where} has an invalid manifest: {reason}") from None
    if dependencies:
        raise Unsupported(
            f"the dependency of {where} on {dependencies[0]}", "build an image that includes it"
        )
    system = image_labels.get("os", "linux")
    arch = image_labels.get("arch")
    if system != "linux" or arch not in (None, machine, *_ARCHITECTURES.get(machine, ())):
        raise StrakeError(f"{where} is an image for {system}/{arch}, not for linux/{machine}")
    return manifest


def labels(manifest: Manifest) -> dict[str, str]:
    return _pairs(manifest.get("labels"))


def app(manifest: Manifest) -> App:
    section = manifest.get("app") or {}
    return App(
        command=_strings(section.get("exec")),
        user=str(section.get("user", "")),
        group=str(section.get("group", "")),
        supplementary_gids=[str(int(gid)) for gid in section.get("supplementaryGIDs") or []],
        directory=str(section.get("workingDirectory") or ""),
        environment=_pairs(section.get("environment")),
        mount_points=[
            MountPoint(_name(item["name"]), str(item["path"]), bool(item.get("readOnly")))
            for item in section.get("mountPoints") or []
        ],
        ports={
            item["name"]: Port(
                int(item["port"]),
                str(item["protocol"]),
                int(item.get("count") or 1),
                bool(item.get("socketActivated")),
            )
            for item in section.get("ports") or []
        },
        isolators={
            item["name"]: _isolator_value(item["value"]) for item in section.get("isolators") or []
        },
        event_handlers=[item["name"] for item in section.get("eventHandlers") or []],
    )


def _isolator_value(value: Any) -> dict[str, Any]:
    return value if isinstance(value, dict) else {"value": value}


def _name(text: str) -> str:
    if not NAME.fullmatch(text):
        raise ValueError(f"{text!r} is not a valid name")
    return text


def _strings(value: Any) -> list[str]:
    if not value:
        return []
    if not isinstance(value, list) or not all(isinstance(item, str) for item in value):
        raise ValueError(f"{value!r} is not a list of strings")
    return list(value)


def _pairs(items: Any) -> dict[str, str]:
    return {str(item["name"]): str(item["value"]) for item in items or []}


def sanitize(text: str) -> str:
    """Turn any text into a name of lowercase letters, digits and single dashes."""
    return re.sub(r"[^a-z0-9]+", "-", text.lower()).strip("-")


def from_docker(name: str, config: dict[str, Any]) -> Manifest:
    """Return the manifest for a qualified image name and the `Config` of its inspection."""
    registry, _, path = name.partition("/")
    path, version = re.split("[:@]", path, maxsplit=1)
    registry = "registry-1.docker.io" if registry == "docker.io" else registry.replace(":", "_")
    return {
        "acKind": "ImageManifest",
        "acVersion": "0.8.11",
        "name": f"{registry}/{path}",
        "labels": [{"name": "version", "value": version}],
        "app": _docker_app(config),
    }


def _docker_app(config: dict[str, Any]) -> dict[str, Any]:
    user, _, group = (config.get("User") or "").partition(":")
    variables = (item.partition("=") for item in config.get("Env") or [])
    return {
        "exec": [*(config.get("Entrypoint") or []), *(config.get("Cmd") or [])],
        "user": user or "0",
        "group": group or ("" if user else "0"),
        "workingDirectory": config.get("WorkingDir") or "",
        "environment": [{"name": key, "value": value} for key, _, value in variables],
        "mountPoints": [
            {"name": sanitize(f"volume/{target}"), "path": target}
            for target in config.get("Volumes") or {}
        ],
        "ports": _docker_ports(config),
    }


def _docker_ports(config: dict[str, Any]) -> list[dict[str, Any]]:
    ports = (item.partition("/") for item in config.get("ExposedPorts") or {})
    return [
        {"name": f"{number}-{kind or 'tcp'}", "protocol": kind or "tcp", "port": int(number)}
        for number, _, kind in ports
        if number.isdecimal()
    ]
