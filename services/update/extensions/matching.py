"""systemd's rules for whether an extension fits an OS (UAPI.4, systemd-sysext(8)). No I/O."""

from __future__ import annotations

from collections.abc import Mapping

from services.lib.release import architectures
from services.lib.release.version import Version
from services.update.extensions.host import Kind

Fields = Mapping[str, str]
"""The content of an os-release or extension-release file."""

_ANY = "_any"


def os_release_of(version: Version, running: Fields) -> Fields:
    """Return the os-release fields of another release of the running OS.

    A release's SYSEXT_LEVEL is the first number of its version: 401 for 401.0.0.
    """
    return {**running, "VERSION_ID": str(version), "SYSEXT_LEVEL": str(version.build)}


def mismatch(extension: Fields, system: Fields, kind: Kind) -> str:
    """Return why systemd would ignore an extension on a system, or "" if it would merge it."""
    scope_key = f"{kind.name.upper()}_SCOPE"
    if not extension:
        return "it has no extension-release file that matches its name"
    if "system" not in extension.get(scope_key, "system").split():
        return f"its {scope_key} does not include system"
    own = architectures.running().systemd
    if (architecture := extension.get("ARCHITECTURE", "")) not in ("", _ANY, own):
        return _differs("ARCHITECTURE", architecture, own)
    identifier = extension.get("ID", "")
    if identifier == _ANY:
        return ""
    if identifier not in (system.get("ID"), *system.get("ID_LIKE", "").split()):
        return _differs("ID", identifier, system.get("ID", ""))
    key = deciding_key(extension, system, kind)
    if system.get(key) and extension.get(key) != system[key]:
        return _differs(key, extension.get(key, ""), system[key])
    return ""


def deciding_key(extension: Fields, system: Fields, kind: Kind) -> str:
    """Return the field that ties an extension to a release: the level, if both sides have one."""
    level = f"{kind.name.upper()}_LEVEL"
    return level if extension.get(level) and system.get(level) else "VERSION_ID"


def _differs(key: str, own: str, expected: str) -> str:
    has = f"{key}={own}" if own else f"no {key}"
    return f"it has {has}, and the release needs {key}={expected}"
