"""`coreos-cloudinit`: the command of CoreOS, with its flags and exit statuses.

It applies user data now, as `strake-config.service` does at a start, or says with `-validate` what
is wrong with it.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from pathlib import Path

from services.config import fetching, sources
from services.config.apply.machine import Local
from services.config.apply.perform import perform
from services.config.desired import Remote
from services.config.read import validate
from services.config.sources.metadata import Metadata
from services.config.provision import Outside, start
from tools.errors import StrakeError

VERSION = "1.13.0"
"""The last one of CoreOS, whose flags these are."""

SERVICES = {
    "from-ec2-metadata": "ec2",
    "from-gce-metadata": "gce",
    "from-digitalocean-metadata": "digitalocean",
}
_LINK_LOCAL = "http://169.254.169.254"
PLATFORMS = {
    "ec2-compat": {"from-ec2-metadata": _LINK_LOCAL, "from-configdrive": "/media/configdrive"},
    "gce": {"from-gce-metadata": _LINK_LOCAL},
    "digitalocean": {"from-digitalocean-metadata": _LINK_LOCAL},
    "azure": {"from-waagent": "/var/lib/waagent"},
    "vmware": {"from-vmware-guestinfo": "true"},
}
SWITCHES = ("validate", "version", "ignore-failure", "from-proc-cmdline", "from-vmware-guestinfo")
OTHERS = ("workspace", "ssh-key-name", "convert-netconf", "oem")
PLACES = ("from-file", "from-url", "from-configdrive", "from-waagent", "from-vmware-ovf-env")


class UsageError(Exception):
    """The command line cannot be understood."""


def options(argv: Sequence[str]) -> dict[str, str]:
    """Flags as Go reads them: one dash or two, `-name value` or `-name=value`."""
    known = {*SWITCHES, *OTHERS, *PLACES, *SERVICES}
    found: dict[str, str] = {}
    words = iter(argv)
    for word in words:
        name, has_value, value = word.lstrip("-").partition("=")
        if not word.startswith("-") or name not in known:
            raise UsageError(f"flag provided but not defined: {word}")
        if name not in SWITCHES and not has_value:
            value = next(words, "")
            if not value:
                raise UsageError(f"flag needs an argument: {word}")
        found[name] = value or "true"
    platform = found.get("oem")
    if platform and platform not in PLATFORMS:
        raise UsageError(f"Invalid option to -oem: {platform}. Supported: {', '.join(PLATFORMS)}")
    return {**PLATFORMS.get(platform or "", {}), **found}


def _found(wanted: dict[str, str], system: sources.System) -> Metadata | None:
    """What the first source has that is there. Raises StrakeError."""
    for name, value in wanted.items():
        read: Callable[[str], bytes | None] = _reader(Path(value))
        match name:
            case "from-file":
                return Metadata(user_data=Path(value).read_bytes())
            case "from-url":
                return Metadata(user_data=fetching.fetch(Remote(value)))
            case "from-proc-cmdline":
                if address := system.arguments.get("cloud-config-url"):
                    return Metadata(user_data=fetching.fetch(Remote(address)))
            case "from-configdrive" if Path(value).is_dir():
                from services.config.sources.drives import config_drive

                return config_drive(read, system.macs)
            case "from-waagent" if data := read("CustomData"):
                return Metadata(user_data=data)
            case "from-vmware-ovf-env" | "from-vmware-guestinfo":
                if found := _of_vmware(name, value, system):
                    return found
            case _ if name in SERVICES:
                return _served(SERVICES[name], value, system)
    return None


def _reader(directory: Path) -> Callable[[str], bytes | None]:
    def read(name: str) -> bytes | None:
        path = directory / name
        return path.read_bytes() if path.is_file() else None

    return read


def _of_vmware(name: str, value: str, system: sources.System) -> Metadata | None:
    from services.config.sources import guestinfo, ovf

    notes: list[str] = []
    if name == "from-vmware-ovf-env":
        variable = ovf.variable(ovf.properties(Path(value).read_bytes(), notes))
    elif (known := system.guestinfo()) is None:
        return None
    else:
        variable = known
    return guestinfo.read(variable, system.macs)


def is_elsewhere(address: str, name: str, here: str) -> bool:
    """Whether an address means the service of a platform that this machine is not on."""
    reserved = ("169.254.", "[fd00:ec2", "[fe80:", "metadata.google")
    return name != here and any(part in address.lower() for part in reserved)


def _served(name: str, address: str, system: sources.System) -> Metadata:
    """A metadata service is only asked on the platform that has it."""
    from services.config.sources import online
    from services.config.sources.client import Client

    if is_elsewhere(address, name, sources.platform(system).name):
        raise StrakeError(f"{address} is a service of {name}, and this machine is not there")
    return online.served(name, Client([address.rstrip("/")]))


def main(argv: Sequence[str] | None = None) -> int:
    """The command; returns its exit status."""
    try:
        wanted = options(sys.argv[1:] if argv is None else argv)
    except UsageError as error:
        print(error, file=sys.stderr)
        return 2
    if "version" in wanted:
        print(f"coreos-cloudinit {VERSION}")
        return 0
    given = {name: value for name, value in wanted.items() if name.startswith("from-")}
    if not given:
        flags = ", ".join(f"--{name}" for name in (*PLACES, *SERVICES, *SWITCHES[3:]))
        print(f"Provide at least one of {flags}", file=sys.stderr)
        return 2
    try:
        status = _run(given, check="validate" in wanted)
    except (StrakeError, OSError) as error:
        print(
            error.render() if isinstance(error, StrakeError) else f"error: {error}", file=sys.stderr
        )
        status = 1
    return 0 if "ignore-failure" in wanted else status


def _run(given: dict[str, str], *, check: bool) -> int:
    system = sources.System()
    found = _found(given, system)
    if found is None:
        print("No datasources available in time", file=sys.stderr)
        return 1
    if check:
        findings = validate(found.user_data or b"")
        for finding in findings:
            print(finding)
        return 1 if findings else 0
    started = start(found, Outside(Local(), tell=print, kernel_line=system.value("/proc/cmdline")))
    failures = perform(started.commands, whole=False)
    for line in (*started.report.findings, *failures):
        print(line)
    return 1 if started.report.problems or failures else 0


if __name__ == "__main__":
    sys.exit(main())
