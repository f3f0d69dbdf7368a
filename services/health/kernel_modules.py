"""The vendor's kernel modules that are missing, and why.

Each image or extension with such modules lists them in /usr/lib/strake/kernel-modules. At boot,
/usr/lib/strake/load-kernel-modules records whether the kernel has their key, and what failed.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator
from pathlib import Path

from services.lib.machine.problems import Problem
from services.lib.secureboot import firmware
from services.lib.text.plural import noun_for

KIND = "kernel-modules"

_LISTS = "usr/lib/strake/kernel-modules"
_RESULTS = "run/strake/kernel-modules"
_ENROL = "enrol the vendor's certificate, and reboot: sudo strakectl secure-boot enroll"
_MAX_NAMES = 5


def missing(root: Path) -> Iterator[Problem]:
    """Yield a problem for each reason that keeps modules from loading."""
    untrusted: list[str] = []
    fingerprint = ""
    for path in sorted((root / _LISTS).glob("*")):
        # The lines are `kernel RELEASE`, `key ...`, `certificate SHA256`, and for each module
        # `module NAME NAME_IN_SYSFS`. There is no `key` line if the modules are not signed.
        rows = [line.partition(" ") for line in path.read_text("utf-8").splitlines()]
        fields = {key: value for key, _, value in rows}
        names = _not_loaded(root, (value for key, _, value in rows if key == "module"))
        if not names:
            continue
        if fields.get("kernel") != (root / "proc/sys/kernel/osrelease").read_text().strip():
            yield from _for_another_kernel(root, path.name, names, fields.get("kernel", ""))
        elif "key" not in fields:
            message = f"{_cannot_load(names)}: this build of the system lacks the signatures"
            yield Problem(KIND, message, "install a published release", "critical", path.name)
        elif (root / _RESULTS / "untrusted").exists():
            untrusted += names
            fingerprint = fields.get("certificate", "")
        else:
            yield from _failed(root, names)
    if untrusted:
        reason, hint = _why_untrusted(root, fingerprint)
        yield Problem(KIND, f"{_cannot_load(untrusted)}: {reason}", hint, "critical", "key")


def _not_loaded(root: Path, modules: Iterable[str]) -> list[str]:
    """Return the names of the modules that are not loaded, given as `NAME NAME_IN_SYSFS`."""
    return [
        name
        for name, _, name_in_sysfs in (module.partition(" ") for module in modules)
        if not (root / f"sys/module/{name_in_sysfs}/initstate").exists()
    ]


def _for_another_kernel(root: Path, part: str, names: list[str], kernel: str) -> Iterator[Problem]:
    """Yield the problem of modules that were built for `kernel`, which is not the running one.

    `part` is the name of their list, which is `extension-NAME` unless they are in the image itself.
    """
    extension = part.removeprefix("extension-")
    if extension == part:
        return  # The image runs as a container, on its host's kernel.
    if (root / "usr/lib/strake/load-kernel-modules").exists():
        reason = f"the extension {extension} was built for Linux {kernel}"
        hint = f"get this release's build: sudo strakectl extension enable {extension}"
    else:
        reason = f"the extension {extension} needs the kernel of the metal flavor"
        hint = f"install that flavor, or run: sudo strakectl extension disable {extension}"
    yield Problem(KIND, f"{_cannot_load(names)}: {reason}", hint, "warning", part)


def _failed(root: Path, names: list[str]) -> Iterator[Problem]:
    for name in names:
        if (path := root / _RESULTS / "failed" / name).exists():
            error = path.read_text("utf-8", "replace").strip().rpartition("\n")[2]
            message = f"{_cannot_load([name])}: {error.removeprefix('modprobe: ERROR: ')}"
            hint = "see the kernel's reason: journalctl -b -k -p warning"
            yield Problem(KIND, message, hint, "critical", name)


def _why_untrusted(root: Path, fingerprint: str) -> tuple[str, str]:
    """Return why the kernel lacks the vendor's key, and a hint.

    Debian's kernel takes the keys in `db`, the firmware's list of trusted certificates. It takes
    machine owner keys, which the shim keeps, only with Secure Boot on.
    """
    uefi = firmware.Firmware(root)
    if uefi.state == "unsupported":
        return (
            "the kernel takes the vendor's key from UEFI Secure Boot, which this firmware lacks",
            "boot with UEFI firmware that has Secure Boot; then see: sudo strakectl secure-boot",
        )
    in_db = _has_certificate(uefi.db.certificates, fingerprint)
    is_owner_key = _has_certificate(uefi.owner_keys.certificates, fingerprint)
    if is_owner_key and not in_db and uefi.state != "on":
        return (
            "the vendor's key is a machine owner key, which counts only with Secure Boot on",
            "turn Secure Boot on in the firmware's settings; see: sudo strakectl secure-boot",
        )
    if in_db or is_owner_key:
        return (
            "the vendor's key is enrolled, but the kernel did not take it at boot",
            "reboot; if that does not help, see: journalctl -b -k -g integrity",
        )
    state = "" if uefi.state == "on" else ", and Secure Boot is off"
    return (
        f"the vendor's key is neither in the firmware's db nor a machine owner key{state}",
        _ENROL,
    )


def _has_certificate(certificates: Iterable[bytes], fingerprint: str) -> bool:
    return any(hashlib.sha256(der).hexdigest() == fingerprint for der in certificates)


def _cannot_load(names: list[str]) -> str:
    more = f" and {len(names) - _MAX_NAMES} more" if len(names) > _MAX_NAMES else ""
    modules = noun_for(len(names), "kernel module")
    return f"the {modules} {', '.join(names[:_MAX_NAMES])}{more} cannot be loaded"
