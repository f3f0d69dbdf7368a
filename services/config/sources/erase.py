"""Erases an applied first-boot config from VMware's guestinfo, as Ignition does.

Every process in the machine can read guestinfo, even in a container, and configs contain secrets.
"""

from __future__ import annotations

from services.config.apply import record
from services.config.sources import guestinfo, ovf
from services.config.sources.decoding import get_str, parse_json
from services.config.sources.metadata import SourceError
from services.config.sources.platforms import Platform
from services.config.sources.system import System

_OPT_OUT = "ignition-delete-config.service"
"""The unit that Ignition's users mask to keep their config."""


def erase_applied_config(current: Platform, system: System) -> list[str]:
    """Erase every copy of the applied config from guestinfo, and return the problems.

    A config that was refused, or that differs from the applied one, stays.
    """
    if current.name != "vmware" or system.is_masked(_OPT_OUT):
        return []
    applied_digest = get_str(parse_json(system.read(str(record.APPLIED)), []), "sha256")
    try:
        variable = system.guestinfo() if applied_digest else None
        if variable is not None:
            _erase(system, variable, applied_digest)
    except SourceError as error:
        return [f"every process can still read the config in guestinfo: {error.message}"]
    return []


def _erase(system: System, variable: guestinfo.Variable, digest: str) -> None:
    for name in _holders(variable, digest):
        system.set_guestinfo(name, guestinfo.ERASED_BASE64)
        system.set_guestinfo(f"{name}.encoding", "base64")
    # The OVF environment may have copies, as properties. A property has either the variable's full
    # name or cloud-init's short one. Both are listed, and only those that exist are changed.
    environment = variable("ovfEnv")
    values: dict[str, str] = {}
    ovf_variable = ovf.variable(ovf.properties(environment.encode(), []))
    for name in _holders(ovf_variable, digest):
        for key in (f"guestinfo.{name}", "user-data" if name == "userdata" else name):
            values |= {key: guestinfo.ERASED_BASE64, f"{key}.encoding": "base64"}
    if values:
        system.set_guestinfo("ovfEnv", ovf.with_properties(environment, values))


def _holders(variable: guestinfo.Variable, digest: str) -> list[str]:
    """Return the names of the variables that hold the config with the given digest."""
    configs = {name: guestinfo.decoded(variable, name, []) for name in guestinfo.USER_DATA}
    return [
        name
        for name, data in configs.items()
        if data and data != guestinfo.ERASED and record.digest(data) == digest
    ]
