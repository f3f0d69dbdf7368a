"""The names of the units that podman generates from Quadlet files; see podman-systemd.unit(5)."""

from __future__ import annotations

import re

DIRECTORIES = ("/etc/containers/systemd", "/run/containers/systemd")
SUFFIXES = {
    "container": "",
    "kube": "",
    **{kind: f"-{kind}" for kind in ("build", "image", "network", "pod", "volume")},
}
"""The file types, each with the suffix that it adds to the name of its service."""

_SERVICE_NAME = re.compile(r"^[ \t]*ServiceName[ \t]*=[ \t]*(\S+)", re.MULTILINE)
_PREFIXES = tuple(f"{directory}/" for directory in DIRECTORIES)


def unit_name(path: str, text: str) -> str:
    """Return the system service that a file defines, or "" if it is not a Quadlet file."""
    stem, _, kind = path.rpartition("/")[2].rpartition(".")
    if not path.startswith(_PREFIXES) or "/systemd/users/" in path or kind not in SUFFIXES:
        return ""
    names = _SERVICE_NAME.findall(text)
    return f"{names[-1] if names else stem + SUFFIXES[kind]}.service"
