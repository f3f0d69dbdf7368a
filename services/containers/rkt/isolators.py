"""An app's limits and privileges: its manifest's isolators, and the flags that replace them.

An *isolator* is a named restriction, such as `resource/memory` with the value `{"limit": "50M"}`.
"""

from __future__ import annotations

import re
from typing import Any

from services.containers.rkt.flags import Flags, Unsupported
from services.lib.errors import StrakeError

_RETAIN = "os/linux/capabilities-retain-set"
_REMOVE = "os/linux/capabilities-remove-set"
_CAPABILITIES = (
    "AUDIT_WRITE", "CHOWN", "DAC_OVERRIDE", "FSETID", "FOWNER", "KILL", "NET_RAW",
    "NET_BIND_SERVICE", "SETUID", "SETGID", "SETPCAP", "SETFCAP", "SYS_CHROOT",
)  # fmt: skip
"""rkt's default set without MKNOD, which is safe only in a cgroup that restricts devices."""
_FACTORS = {
    "": 1.0,
    "m": 1e-3,
    "k": 1e3,
    **{letter: 1000.0**power for power, letter in enumerate("KMGTP", 1)},
    **{f"{letter}i": 1024.0**power for power, letter in enumerate("KMGTP", 1)},
}
_NEEDS_CGROUP = ("--memory=", "--cpus=", "--cpu-shares=", "--cap-add=MKNOD", "--device=")


def podman_flags(
    isolators: dict[str, dict[str, Any]], flags: Flags, skip: frozenset[str]
) -> list[str]:
    """Return podman's flags. `skip` is the set of --insecure-options."""
    merged = _with_flags(isolators, flags)
    try:
        translated = _capabilities(merged.pop(_RETAIN, None), merged.pop(_REMOVE, None))
        if "capabilities" in skip:
            translated = ["--cap-add=all"]
        for name, value in merged.items():
            translated += _translate(name, value)
    except (KeyError, TypeError, AttributeError):
        raise StrakeError("the image's manifest has an invalid isolator") from None
    if "paths" in skip:
        translated.append("--security-opt=unmask=ALL")
    if "seccomp" in skip:
        translated.append("--security-opt=seccomp=unconfined")
    return translated


def need_cgroup(flags: list[str]) -> bool:
    """Return whether some of podman's flags work only if the container has a cgroup of its own."""
    return any(flag.startswith(_NEEDS_CGROUP) for flag in flags)


def _with_flags(isolators: dict[str, dict[str, Any]], flags: Flags) -> dict[str, dict[str, Any]]:
    merged = dict(isolators)
    for flag in ("memory", "cpu"):
        if flags.all(flag):
            merged[f"resource/{flag}"] = {"limit": flags.last(flag)}
    for flag in ("cpu-shares", "oom-score-adj"):
        if flags.all(flag):
            merged[f"os/linux/{flag}"] = {"value": flags.last(flag)}
    if flags.all("caps-retain") or flags.all("caps-remove"):
        merged.pop(_RETAIN, None)
        merged.pop(_REMOVE, None)
    for flag, name in (("caps-retain", _RETAIN), ("caps-remove", _REMOVE)):
        if flags.all(flag):
            merged[name] = {"set": flags.items(flag)}
    return merged


def _capabilities(retain: dict[str, Any] | None, remove: dict[str, Any] | None) -> list[str]:
    if retain and remove:
        raise StrakeError("an app cannot both retain and remove capabilities")
    isolator = retain or remove
    given = isolator["set"] if isolator else []
    named = [name.upper().removeprefix("CAP_") for name in given]
    kept = named if retain else [name for name in _CAPABILITIES if name not in named]
    dropped = [f"--cap-drop={name}" for name in named] if remove else []
    return ["--cap-drop=all", *dropped, *(f"--cap-add={name}" for name in kept)]


def _translate(name: str, value: dict[str, Any]) -> list[str]:
    match name:
        case "resource/memory" | "resource/cpu" if "limit" not in value:
            return []  # A request is a hint for schedulers, and rkt did not enforce it.
        case "resource/memory":
            return [f"--memory={_quantity('memory', value['limit']):.0f}"]
        case "resource/cpu":
            return [f"--cpus={_quantity('cpu', value['limit']):g}"]
        case "os/linux/cpu-shares" | "os/linux/oom-score-adj":
            return [f"--{name.rpartition('/')[2]}={value['value']}"]
        case "os/linux/no-new-privileges":
            return ["--security-opt=no-new-privileges"] if value["value"] else []
    raise Unsupported(f"the isolator {name}", "remove it from the image's manifest")


def _quantity(what: str, value: object) -> float:
    """Parse a quantity of the Kubernetes resource model, such as `500m`, `50M` or `16Mi`."""
    match = re.fullmatch(r"([0-9]*\.?[0-9]+)([A-Za-z]*)", str(value))
    if not match or match[2] not in _FACTORS:
        raise StrakeError(f"invalid {what} limit {value!r}", "write it like 500m, 50M or 16Mi")
    return float(match[1]) * _FACTORS[match[2]]
