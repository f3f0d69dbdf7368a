"""Parses the hostname and /etc/hosts, and names the cloud-init switches that have no effect."""

from __future__ import annotations

import re
from collections.abc import Iterator

from services.config import hostnames
from services.config.cloudconfig.values import Record, Report
from services.config.desired import File, Level

_HOSTNAME = re.compile(r"[A-Za-z0-9]([A-Za-z0-9.-]*[A-Za-z0-9])?")
_UPDATES = "there is no package manager, and the system updates itself"
_SWITCHES = {
    "package_update": (Level.INFO, _UPDATES),
    "package_upgrade": (Level.INFO, _UPDATES),
    "package_reboot_if_required": (Level.INFO, _UPDATES),
    "ssh_pwauth": (
        Level.WARNING,
        "write `PasswordAuthentication yes` to a .conf file in /etc/ssh/sshd_config.d",
    ),
}
"""Switches that are always off here, with what to say if a config turns one on."""


def hostname(config: Record, report: Report) -> str | None:
    """Return the hostname to set. As in cloud-init, `fqdn` stands in for a missing `hostname`."""
    if config.flag("preserve_hostname"):
        return None
    written = config.text("hostname").strip()
    fqdn = config.text("fqdn").strip()
    line = config.line_of("hostname" if written else "fqdn")
    if fqdn and config.flag("prefer_fqdn_over_hostname"):
        written = fqdn
    written = (written or fqdn.partition(".")[0]).removesuffix(".")
    name = re.sub(r"[_\s]", "-", written)
    short = hostnames.shortened(name)
    if len(short) > hostnames.MAX_LENGTH:
        report.remark(line, f"{hostnames.length_problem(name)}, so it is not set", Level.ERROR)
        return None
    if name and not _HOSTNAME.fullmatch(short):
        report.remark(line, f"{written}: not a valid hostname, so it is not set", Level.ERROR)
        return None
    if short != name:
        report.remark(line, hostnames.length_problem(name))
    elif name != written:
        report.remark(line, f'a hostname may contain letters, digits and "-": using {name}')
    return short or None


def hosts(config: Record, name: str, report: Report) -> Iterator[File]:
    """Yield the /etc/hosts for `manage_etc_hosts`, which resolves the hostname without DNS."""
    value = config.text("manage_etc_hosts")
    if value.lower() in ("", "false", "no", "off"):
        return
    if value.lower() not in ("true", "yes", "on", "localhost"):
        line = config.line_of("manage_etc_hosts")
        report.remark(line, f"invalid value {value}: want localhost or true", Level.ERROR)
        return
    fqdn = config.text("fqdn").strip()
    valid_fqdn = fqdn if _HOSTNAME.fullmatch(fqdn) else ""
    names = " ".join(dict.fromkeys(filter(None, (valid_fqdn, name))))
    own = f"127.0.0.1 {names}\n" if names else ""
    yield File("/etc/hosts", f"127.0.0.1 localhost\n::1 localhost\n{own}".encode(), mode=0o644)


def check_switches(config: Record, report: Report) -> None:
    """Name the switches that are turned on in vain."""
    for key, (level, advice) in _SWITCHES.items():
        if config.flag(key):
            report.remark(config.line_of(key), f'"{key}" has no effect: {advice}', level)
