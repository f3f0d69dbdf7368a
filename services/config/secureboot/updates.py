"""Brings the shim and the loader on the ESP up to those of the running release.

The *chain* is the sequence of programs that boots the machine: optionally the shim, and then the
loader, systemd-boot. An *SBAT level* revokes old versions of such programs. *PCR 7* is the TPM's
measurement of Secure Boot, on which the unlocking of an encrypted volume may depend.

These always hold:

- The machine boots after each single file, and so after a power failure.
- A chain without the shim never gets one here, and an owner's own chain is not touched.
- Nothing goes back to an older version, so a rollback of the system changes no program.
- The shim's SBAT level revokes no program on the ESP, and so not the fallback release either.
- Nothing that may change PCR 7 is written while a volume depends on it.
"""

from __future__ import annotations

import io
from dataclasses import dataclass, field

from services.config.secureboot.host import Host
from services.lib.machine import problems
from services.lib.machine.problems import Problem
from services.lib.release import debian_version
from services.lib.secureboot import boot_files, pcr7, sbat, signed
from services.lib.secureboot.esp import is_on_trial, loader_version, shim_version

CONFIRM = "sudo strakectl secure-boot update --confirm"
_LATER = "it is tried again after the next update of the system"


@dataclass(slots=True)
class Plan:
    """The programs that can be replaced now, with their files, and those that have to wait."""

    ready: list[str] = field(default_factory=list)
    files: dict[str, bytes] = field(default_factory=dict)
    waiting: list[Problem] = field(default_factory=list)

    @property
    def needs_consent(self) -> bool:
        """Whether a program waits only for the owner."""
        return any(CONFIRM in problem.hint for problem in self.waiting)

    def hold(self, name: str, reason: str, hint: str) -> None:
        """Record that a program has to wait."""
        message = f"{name} is not installed yet: {reason}"
        self.waiting.append(Problem("boot-files", message, hint, subject=name.split()[0]))


def plan(host: Host) -> Plan:
    """Work out what an update would do."""
    result = Plan()
    esp = host.esp
    new = host.files
    chain = esp.chain
    if chain == "other":
        return result
    loader = esp.loader
    places = esp.places
    in_use = places.second if chain == "shim" else places.first
    if _is_due(loader, new.loader, loader_version(loader), loader_version(new.loader)):
        name = f"systemd-boot {loader_version(new.loader)}"
        if _admit(result, host, name, _loader_obstacle(host), _changes_signer(host)):
            result.files |= {places.loader: new.loader, in_use: new.loader}
            loader = new.loader
    shim = esp.shim
    if shim and _is_due(shim, new.shim, shim_version(shim), shim_version(new.shim)):
        name = f"shim {shim_version(new.shim)}"
        # The digest ignores signatures. With Secure Boot off, new ones alone leave PCR 7 as it is.
        is_measured = host.firmware.state == "on" or _digest(shim) != _digest(new.shim)
        if _admit(result, host, name, shim_obstacle(host, loader), is_measured):
            result.files |= {places.manager: new.manager, places.first: new.shim}
    # If the ESP has the files for enrolling the brand's key, keep them up to date too.
    if esp.read(boot_files.CERTIFICATE) and host.is_signed:
        result.files |= {path: data for path, data in new.keys.items() if esp.read(path) != data}
    return result


def apply(host: Host) -> Plan:
    """Install what is ready, and put what waits on the machine's list of problems."""
    result = plan(host)
    host.write(result.files)
    problems.post("boot-files", result.waiting, host.root / problems.DIRECTORY.relative_to("/"))
    return result


def shim_obstacle(host: Host, loader: bytes) -> tuple[str, str] | None:
    """Return why the release's shim must not be installed before this loader, and a hint."""
    shim = host.files.shim
    firmware = host.firmware
    if firmware.state == "on" and not host.accepts(shim, by_shim=False):
        return "the firmware does not trust its signatures", "update the firmware's db"
    if found := sbat.revoked(io.BytesIO(shim), firmware.sbat_level):
        return f"this machine has revoked it ({found[0]})", _LATER
    try:
        level = sbat.level_of(io.BytesIO(shim))
    except ValueError as error:
        return str(error), _LATER
    if found := sbat.revoked(io.BytesIO(loader), level):
        return f"it would revoke the boot loader ({found[0]})", _LATER
    for path in (*host.esp.ukis, *host.esp.addons):
        with path.open("rb") as image:
            if found := sbat.revoked(image, level):
                hint = "replace that add-on" if path in host.esp.addons else _LATER
                return f"it would revoke {path.name} ({found[0]})", hint
    return None


def _admit(
    result: Plan, host: Host, name: str, obstacle: tuple[str, str] | None, is_measured: bool
) -> bool:
    """Add a program to the plan as ready or as waiting. Return whether it is ready.

    `obstacle` is a reason to wait, with a hint. `is_measured` says that PCR 7 may change.
    """
    if is_on_trial(host.uki):
        result.hold(name, "this release is not marked good yet", "see: strakectl status")
    elif obstacle:
        result.hold(name, *obstacle)
    elif is_measured and (volumes := pcr7.at_risk(host.root)):
        reason = f"with it, the TPM may not unlock {', '.join(volumes)}"
        result.hold(name, reason, f"allow that for the next boot: {CONFIRM}")
    else:
        result.ready.append(name)
    return name in result.ready


def _loader_obstacle(host: Host) -> tuple[str, str] | None:
    loader = host.files.loader
    shim = host.esp.shim
    if host.firmware.state == "on" and not host.accepts(loader, by_shim=bool(shim)):
        return "this machine does not trust its signature", "see: sudo strakectl secure-boot"
    if _signers(host.esp.loader) and not _signers(loader):
        return "it is not signed", "use a release that was cut"
    level = host.firmware.sbat_level
    if shim and (found := sbat.revoked(io.BytesIO(loader), level)):
        return f"this machine has revoked it ({found[0]})", _LATER
    return None


def _changes_signer(host: Host) -> bool:
    """Return whether the new loader changes PCR 7, which measures only its signer."""
    return host.firmware.state == "on" and _signers(host.esp.loader) != _signers(host.files.loader)


def _is_due(installed: bytes, new: bytes, installed_version: str, new_version: str) -> bool:
    return installed != new and debian_version.compare(new_version, installed_version) >= 0


def _signers(program: bytes) -> tuple[bytes, ...]:
    return signed.certificates(io.BytesIO(program))


def _digest(program: bytes) -> bytes:
    return signed.digest(io.BytesIO(program))
