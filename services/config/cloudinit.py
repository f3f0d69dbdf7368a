"""The `coreos-cloudinit` command, with the original's flags and exit statuses.

It applies user data immediately, as `strake-config.service` does at boot. With `-validate`, it only
reports errors and warnings.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Sequence
from pathlib import Path

from services.config import addresses, fetching, limits, sources
from services.config.apply.accounts import MANUAL
from services.config.apply.record import Outcome, Report
from services.config.desired import Remote
from services.config.machine import LocalMachine
from services.config.provision import Provisioner
from services.config.read import is_first_boot_only, validate
from services.config.sources import guestinfo, online, ovf
from services.config.sources.client import Client
from services.config.sources.drives import config_drive
from services.config.sources.metadata import Metadata, nonempty_addresses
from services.lib.cli.flags import HELP, Dialect, Flag, FlagError, scan
from services.lib.errors import StrakeError
from services.lib.text.redaction import redact

VERSION = "1.13.0"
"""The last CoreOS version of the command, whose flags are implemented here."""

SERVICE_FLAGS = {
    "from-ec2-metadata": "ec2",
    "from-gce-metadata": "gce",
    "from-digitalocean-metadata": "digitalocean",
}
"""The flags that take the URL of a metadata service, each with that service's platform."""
_LINK_LOCAL = "http://169.254.169.254"
PLATFORMS = {
    "ec2-compat": {"from-ec2-metadata": _LINK_LOCAL, "from-configdrive": "/media/configdrive"},
    "gce": {"from-gce-metadata": _LINK_LOCAL},
    "digitalocean": {"from-digitalocean-metadata": _LINK_LOCAL},
    "azure": {"from-waagent": "/var/lib/waagent"},
    "rackspace-onmetal": {"from-configdrive": "/media/configdrive"},
    "vmware": {"from-vmware-guestinfo": "true"},
}
"""The flags that each value of `-oem` stands for."""
BOOLEAN_FLAGS = (
    "validate",
    "version",
    "ignore-failure",
    "from-proc-cmdline",
    "from-vmware-guestinfo",
)
OTHER_FLAGS = ("workspace", "ssh-key-name", "convert-netconf", "oem")
LOCATION_FLAGS = (
    "from-file",
    "from-url",
    "from-configdrive",
    "from-waagent",
    "from-vmware-ovf-env",
)
_DIALECT = Dialect(arguments=False, extra_dashes=True)
USAGE = """\
Usage of coreos-cloudinit:
  -from-file FILE, -from-url URL, -from-proc-cmdline
  -from-configdrive DIRECTORY, -from-waagent DIRECTORY
  -from-ec2-metadata URL, -from-gce-metadata URL, -from-digitalocean-metadata URL
  -from-vmware-guestinfo, -from-vmware-ovf-env FILE
                    read the user data from this datasource
  -oem NAME         use the default datasources of this platform
  -validate         validate the user data without applying it
  -ignore-failure   exit with 0 even if the user data cannot be applied
  -version          print the version
  -workspace, -ssh-key-name and -convert-netconf are accepted but ignored"""


class UsageError(Exception):
    """The command line is invalid."""


def parse_flags(argv: Sequence[str]) -> dict[str, str]:
    """Return the flags that are set, in the order in which their datasources are tried."""
    # `alone` is the value of a flag that is given without one.
    defined = [Flag(name, alone="true") for name in BOOLEAN_FLAGS]
    defined += map(Flag, (*OTHER_FLAGS, *LOCATION_FLAGS, *SERVICE_FLAGS))
    flags: dict[str, str] = {}
    try:
        for flag, text, _ in scan(argv, [HELP, *defined], _DIALECT):
            if flag is None or flag is HELP:
                raise UsageError(USAGE)
            is_boolean = bool(flag.alone)
            if is_boolean and text.lower() not in ("0", "f", "false"):
                flags[flag.name] = "true"
            elif text and not is_boolean:
                flags[flag.name] = text
            else:  # A false or empty value unsets the flag.
                flags.pop(flag.name, None)
    except FlagError as error:
        raise UsageError(redact(error.message)) from None
    platform = flags.get("oem")
    if platform and platform not in PLATFORMS:
        raise UsageError(f"Invalid option to -oem: {platform}. Supported: {', '.join(PLATFORMS)}")
    return {**PLATFORMS.get(platform or "", {}), **flags}


def _read_datasource(flags: dict[str, str], system: sources.System) -> Metadata | None:
    """Read the first available datasource, or return None. Raises StrakeError."""
    for name, value in flags.items():
        read: Callable[[str], bytes | None] = _reader(Path(value))
        match name:
            case "from-file":
                return Metadata(user_data=_read_file(Path(value)))
            case "from-url":
                return Metadata(user_data=_download(value))
            case "from-proc-cmdline":
                if url := system.arguments.get("cloud-config-url"):
                    return Metadata(user_data=_download(url))
            case "from-configdrive" if Path(value).is_dir():
                return config_drive(read, system.macs)
            case "from-waagent" if data := read("CustomData"):
                return Metadata(user_data=data)
            case "from-vmware-ovf-env" | "from-vmware-guestinfo":
                if metadata := _read_vmware(name, value, system):
                    return metadata
            case _ if name in SERVICE_FLAGS:
                return _query_service(SERVICE_FLAGS[name], value, system)
    return None


def _read_file(path: Path) -> bytes:
    with path.open("rb") as file:
        return limits.read_bounded(file)


def _download(url: str) -> bytes:
    return fetching.fetch(Remote(url, max_bytes=limits.MAX_BYTES), progress=print)


def _reader(directory: Path) -> Callable[[str], bytes | None]:
    def read(name: str) -> bytes | None:
        path = directory / name
        return _read_file(path) if path.is_file() else None

    return read


def _read_vmware(name: str, value: str, system: sources.System) -> Metadata | None:
    notes: list[str] = []
    if name == "from-vmware-ovf-env":
        look_up = ovf.variable(ovf.properties(Path(value).read_bytes(), notes))
    elif (guest := system.guestinfo()) is None:
        return None
    else:
        look_up = guest
    return guestinfo.read(look_up, system.macs)


def is_foreign_endpoint(url: str, name: str, current: str) -> bool:
    """Return whether `url` is the reserved metadata endpoint of a platform other than `current`."""
    reserved = ("169.254.", "[fd00:ec2", "[fe80:", "metadata.google")
    return name != current and any(part in url.lower() for part in reserved)


def _query_service(name: str, url: str, system: sources.System) -> Metadata:
    """Query a metadata service, but only if the machine runs on that service's platform."""
    if is_foreign_endpoint(url, name, sources.platform(system).name):
        raise StrakeError(
            f"{url} is the {name} metadata service, but this machine is not on {name}"
        )
    return online.query_service(name, Client([url.rstrip("/")]), system)


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command and return its exit status."""
    try:
        options = parse_flags(sys.argv[1:] if argv is None else argv)
    except UsageError as error:
        print(error, file=sys.stderr)
        return 2
    if "version" in options:
        print(f"coreos-cloudinit {VERSION}")
        return 0
    datasources = {name: value for name, value in options.items() if name.startswith("from-")}
    if not datasources:
        switches = [name for name in BOOLEAN_FLAGS if name.startswith("from-")]
        flags = ", ".join(f"--{name}" for name in (*LOCATION_FLAGS, *SERVICE_FLAGS, *switches))
        print(f"Provide at least one of {flags}", file=sys.stderr)
        return 2
    try:
        status = _run(datasources, check="validate" in options)
    except (StrakeError, OSError) as error:
        print(
            error.render() if isinstance(error, StrakeError) else f"error: {error}", file=sys.stderr
        )
        status = 1
    return 0 if "ignore-failure" in options and "validate" not in options else status


def _run(datasources: dict[str, str], *, check: bool) -> int:
    system = sources.System()
    metadata = _read_datasource(datasources, system)
    if metadata is None:
        print("No datasources available in time", file=sys.stderr)
        return 1
    if check:
        findings = validate(metadata.user_data or b"")
        for finding in findings:
            print(finding)
        return 1 if findings else 0
    if is_first_boot_only(metadata.user_data or b""):
        print("Detected an Ignition config. Exiting...")
        return 0
    return _apply(metadata, system)


def _apply(metadata: Metadata, system: sources.System) -> int:
    exported = nonempty_addresses(
        **{name: os.environ.get(f"COREOS_{name.upper()}") for name in addresses.NAMES}
    )
    metadata = metadata.merge(
        Metadata(addresses=system.addresses() | addresses.load_saved() | exported)
    )
    provisioner = Provisioner(LocalMachine(), print, system.value("/proc/cmdline"))
    provisioner.apply_metadata(metadata)
    provisioner.apply_user_data(metadata, keys=MANUAL)
    provisioner.run_commands()
    report = provisioner.report
    for line in (*report.findings, *report.notes):
        if line not in report.problems:
            print(line)
    earlier = Report.load() or Report()
    if earlier.outcome is not Outcome.IN_PROGRESS:  # the boot's own run would overwrite it
        earlier.followed_by(report).save()
    return 1 if report.problems else 0


if __name__ == "__main__":
    sys.exit(main())
