"""Translates the service sections under `coreos`.

As in coreos-cloudinit, `etcd`, `etcd2` and `fleet` become environment variables in a drop-in, and
`flannel` becomes an environment file. All of these are written under /run. Update and reboot
settings go to /etc/coreos/update.conf, which the update agent reads.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from services.config.cloudconfig import keys
from services.config.cloudconfig.keys import Key
from services.config.cloudconfig.units import real_name
from services.config.cloudconfig.values import Record, Report, Value
from services.config.desired import DropIn, EnvFile, File, Unit
from services.lib.machine.secret_settings import has_secret
from services.lib.text import yamltext
from services.lib.text.yamltext import Scalar

UPDATE_CONF = "/etc/coreos/update.conf"
LOCKSMITH = "locksmithd.service"
_FLANNEL_OPTIONS = "/run/flannel/options.env"
_OEM_RELEASE = "/etc/oem-release"

_FLEET_PASSWORD = "FLEET_ETCD_PASSWORD"
_FLEET_SECRETS = "/run/fleet-credentials.env"
"""Every user can see a unit's `Environment=`, so the password has a file of its own."""

FILES = (_FLANNEL_OPTIONS, _FLEET_SECRETS, _OEM_RELEASE)
IMPLIED_UNITS = (LOCKSMITH, "update-engine.timer")
"""The files and units that settings imply, although the config does not list them."""

SERVICES = {
    "etcd": "etcd.service",
    "etcd2": "etcd2.service",
    "fleet": "fleet.service",
    "flannel": "flanneld.service",
}
"""The unit that each section configures."""

_DROP_INS = {"etcd": keys.ETCD, "etcd2": keys.ETCD2, "fleet": keys.FLEET}


def units(coreos: Record, report: Report) -> Iterator[Unit]:
    """Yield the services' drop-ins, and the unit commands that turn off reboots or updates."""
    for section, known in _DROP_INS.items():
        if values := _variables(coreos.record(section), known, report):
            lines = "".join(_environment_line(name, value) for name, value in values)
            drop_in = DropIn("20-cloudinit.conf", f"[Service]\n{lines}")
            yield Unit(SERVICES[section], drop_ins=(drop_in,), runtime=True)
    if coreos.record("update").text("reboot_strategy") == "off":
        yield Unit(LOCKSMITH, masked=True, runtime=True, command="stop")
    update_engines = _units_named(coreos, "update-engine.service")
    if any(unit.text("command") == "stop" for unit in update_engines):
        yield Unit(LOCKSMITH, command="stop")  # an update may be waiting for its reboot
        yield Unit("update-engine.timer", command="stop")  # the timer would restart it


def _environment_line(name: str, value: str) -> str:
    if name == _FLEET_PASSWORD:
        return f"EnvironmentFile={_FLEET_SECRETS}\n"
    return f'Environment="{name}={_quoted(value)}"\n'


def files(coreos: Record, report: Report) -> Iterator[File]:
    """Yield fleet's password, flannel's options.env and /etc/oem-release."""
    if password := _text(coreos.record("fleet").values.get("etcd_password")):
        escaped = re.sub(r'[\\"$`]', r"\\\g<0>", password)
        quoted = f'"{escaped}"' if "'" in password else f"'{password}'"  # locksmith reads it too
        yield File(_FLEET_SECRETS, f"{_FLEET_PASSWORD}={quoted}\n".encode(), mode=0o600)
    if values := _variables(coreos.record("flannel"), keys.FLANNEL, report):
        text = "\n".join(f"{name}={value}" for name, value in values)
        is_secret = "FLANNELD_ETCD_PASSWORD" in dict(values)
        yield File(_FLANNEL_OPTIONS, text.encode(), mode=0o600 if is_secret else 0o644)
    oem = coreos.record("oem")
    if oem.text("id"):
        yield File(_OEM_RELEASE, _oem_release(oem).encode(), mode=0o644)


def _oem_release(oem: Record) -> str:
    names = ("id", "version_id", "name", "home_url", "bug_report_url")
    values = [(name.upper(), oem.text(name)) for name in names]
    return "".join(
        f"{name}={value}\n" if name.endswith("ID") else f'{name}="{_quoted(value)}"\n'
        for name, value in values
    )


def env_files(coreos: Record, report: Report) -> Iterator[EnvFile]:
    """Yield the update and reboot settings for update.conf."""
    values = dict(_variables(coreos.record("update"), keys.UPDATE, report))
    values |= _variables(coreos.record("locksmith"), keys.LOCKSMITH, report)
    values |= _misspelled(coreos.record("update"), "", values)
    values |= _misspelled(coreos.record("locksmith"), "LOCKSMITHD_", values)
    if any(unit.flag("mask") for unit in _units_named(coreos, LOCKSMITH)):
        values["REBOOT_STRATEGY"] = "off"
    if values:
        quoted = ((name, f'"{value}"' if " " in value else value) for name, value in values.items())
        yield EnvFile(
            UPDATE_CONF,
            tuple(quoted),
            secret=any(has_secret(f"{name}={value}") for name, value in values.items()),
        )


def _misspelled(record: Record, prefix: str, known: Mapping[str, str]) -> dict[str, str]:
    """Return the unknown keys of a section as variables.

    One of them may be a misspelled key that was meant to limit reboots. So they are written to
    update.conf, where the update agent reports an unknown variable, and then does not reboot.
    """
    variables = {prefix + name.upper(): _text(value) for name, value in record.unknown.items()}
    return {
        name: text
        for name, text in variables.items()
        if text and name.isidentifier() and name not in known
    }


def _units_named(coreos: Record, name: str) -> list[Record]:
    """Return the `coreos.units` entries with the given name."""
    return [unit for unit in coreos.records("units") if real_name(unit) == name]


def _variables(record: Record, known: Mapping[str, Key], report: Report) -> list[tuple[str, str]]:
    """Return the environment variables of a section, omitting zero, false and empty values."""
    result = []
    for name, key in known.items():
        value = record.values.get(name)
        text = "false" if key.default_on and value is False else _text(value)
        if text:
            if placeholder := yamltext.placeholder(text):
                report.remark(record.line_of(name), f'"{name}": {placeholder} was not filled in')
            result.append((key.variable, text))
    return result


def _text(value: Value | None) -> str:
    """Format a value as Go does. None, False and the integer 0 give ""."""
    if isinstance(value, Scalar):
        return " ".join(value.text.split("\n")).strip()
    if isinstance(value, float):
        return f"{value:.0f}" if value.is_integer() else repr(value)
    return str(value).lower() if isinstance(value, int) and value else ""


def _quoted(text: str) -> str:
    return text.replace('"', r"\"")
