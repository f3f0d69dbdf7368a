"""Look up an image in podman's storage without starting podman.

Starting podman takes a fifth of an install. This shortcut answers only in the plain case: the
storage is in its default place, and one image has the name. In every other case, and for anything
unexpected in the files, it returns None and the caller asks podman.
"""

from __future__ import annotations

import json
import re
from binascii import b2a_base64
from pathlib import PurePosixPath
from typing import Any

from services.containers.host import paths

_STORAGE = PurePosixPath("/var/lib/containers/storage")
_SETTINGS = ("/etc/containers/storage.conf", "/usr/share/containers/storage.conf")
_DEFAULTS = {("driver", "overlay"), ("graphroot", str(_STORAGE))}
_IMPLIED_PREFIXES = ("", "localhost/", "docker.io/", "docker.io/library/")


def inspect(name: str) -> dict[str, Any] | None:
    """Return the fields Id, RepoTags and Config of `podman image inspect`, or None."""
    tagged = name if ":" in name.rpartition("/")[2] else f"{name}:latest"
    directory = paths.real(_STORAGE / "overlay-images")
    try:
        (image,) = (
            image
            for image in json.loads((directory / "images.json").read_bytes())
            if any(f"/{stored}".endswith(f"/{tagged}") for stored in image.get("names", ()))
        )
        is_meant = any(prefix + tagged in image["names"] for prefix in _IMPLIED_PREFIXES)
        if not (is_meant and _is_default_storage()):
            return None
        # An image's configuration is stored under its digest, which is also the image's ID.
        key = b2a_base64(f"sha256:{image['id']}".encode(), newline=False).decode()
        config = json.loads((directory / image["id"] / f"={key}").read_bytes())["config"]
    except (OSError, ValueError, LookupError, TypeError, AttributeError):
        return None
    return {"Id": image["id"], "RepoTags": image["names"], "Config": config}


def _is_default_storage() -> bool:
    files = (paths.real(PurePosixPath(path)) for path in _SETTINGS)
    text = next((file.read_text() for file in files if file.exists()), "")
    pattern = r"""^\s*(driver|graphroot|imagestore)\s*=\s*["']([^"']+)"""
    return _DEFAULTS.issuperset(re.findall(pattern, text, re.MULTILINE))
