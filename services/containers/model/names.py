"""Identifiers of containers and environments, and the names that are derived from them."""

from __future__ import annotations

import re
import zlib

from services.containers.api.errors import Invalid

PREFIX = "ctr-"
MAX_LENGTH = 63
_CANARY = "--canary"


def check_name(text: str, what: str = "container name") -> str:
    """Return `text` if it is valid as part of a unit's name and of a file's name."""
    if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9_.-]*", text) or len(text) > MAX_LENGTH:
        raise Invalid(
            f"{text!r} is not a valid {what}",
            f"use up to {MAX_LENGTH} letters, digits, '_', '.' and '-', and start with a letter "
            "or a digit",
        )
    if text.endswith(_CANARY):
        raise Invalid(f"{text!r} is not a valid {what}: the ending {_CANARY} is reserved")
    return text


def check_image(text: str) -> str:
    """Return `text` if it can be an image's name or ID."""
    if not re.fullmatch(r"[A-Za-z0-9\[][A-Za-z0-9_.:/@\[\]-]*", text):
        raise Invalid(f"{text!r} is not a valid image name", "write [REGISTRY/]NAME[:TAG]")
    return text


def repository_of(image: str) -> str:
    """Return an image's name without registry, path and tag: `web` for `example.com/a/web:2`."""
    return image.partition("@")[0].rpartition("/")[2].partition(":")[0]


def registry_path(image: str) -> str:
    """Return an image's registry and repository: `docker.io/library/nginx` for `nginx:1`."""
    path = re.sub(r"(:[^/:@]*)?(@.*)?$", "", image)
    first, slash, _ = path.partition("/")
    if slash and (re.search("[.:]", first) or first == "localhost"):
        return path
    return f"docker.io/{path}" if slash else f"docker.io/library/{path}"


def with_tag(image: str) -> str:
    """Return an image's name with the tag that podman assumes if it has none."""
    return image if ":" in image.rpartition("/")[2] else f"{image}:latest"


def podman_name(name: str) -> str:
    """Return podman's name for a container. The prefix keeps it apart from hand-made ones."""
    return f"{PREFIX}{name}"


def host_name(name: str) -> str:
    """Return a container's default host name, such as `ctr-my-db` for `my_db`.

    Without the prefix, a container called `db` would resolve `db` to itself, and could not reach
    another host of that name.
    """
    return shortened(re.sub(r"[_.]", "-", podman_name(name)).rstrip("-"), MAX_LENGTH)


def shortened(name: str, length: int) -> str:
    """Return a name of at most this length. A checksum replaces the end of a longer one."""
    if len(name) <= length:
        return name
    # The hyphen and the checksum take nine characters.
    return f"{name[: length - 9]}-{zlib.crc32(name.encode()):08x}"


def service_name(name: str) -> str:
    return f"{PREFIX}{name}.service"


def canary_name(name: str) -> str:
    """Return the name of the container that answers requests while `name` is replaced."""
    return f"{name}{_CANARY}"


def release_name(name: str) -> str:
    """Return podman's name for a release step, the one-off command before a version starts."""
    return f"gear-release-{name}"


def volume_name(name: str, path: str) -> str:
    """Return the name of the podman volume that holds a directory of a container.

    For /var/lib/data in the container `db`, that is `ctr-db.var-lib-data-` and a checksum of the
    path.
    """
    readable = re.sub(r"[^A-Za-z0-9]+", "-", path).strip("-")[:40]
    return f"{PREFIX}{name}.{readable}-{zlib.crc32(path.encode()):08x}"


def volume_owner(volume: str) -> str:
    """Return the container for which `volume_name` gave this name, or an empty string."""
    match = re.fullmatch(rf"{PREFIX}(.+)\.[A-Za-z0-9-]*-[0-9a-f]{{8}}", volume)
    return match[1] if match else ""
