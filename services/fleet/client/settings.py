"""`fleetd` settings from fleet.conf and from `FLEET_*` variables, which take precedence."""

from __future__ import annotations

import stat
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from services.etcd.client.gateway import GatewayConfig
from services.fleet.addresses import is_ip
from services.fleet.client import fleet_conf
from services.fleet.registry.store import PREFIX
from services.lib.errors import StrakeError
from services.lib.machine.identity import Identity
from services.lib.text import textfile
from services.lib.transport.tls import TlsConfig


class SettingsError(StrakeError):
    """An invalid setting."""


@dataclass(frozen=True, slots=True)
class Settings:
    """The settings of `fleetd`. Other settings cause a warning and have no effect.

    The field names are the keys in fleet.conf. The keys for the fields of `etcd` have the prefix
    `etcd_`.
    """

    etcd: GatewayConfig = GatewayConfig()
    etcd_key_prefix: str = PREFIX
    take_over_from: tuple[str, ...] = ()
    """The etcd endpoints of a fleet 1.0 cluster to migrate from, if it used a different etcd."""
    public_ip: str = ""
    metadata: Mapping[str, str] = field(default_factory=dict)
    agent_ttl: float = 30.0
    """The seconds without a heartbeat after which a machine is considered down."""
    disable_engine: bool = False
    dns_domain: str = "cluster.internal"
    disable_dns: bool = False
    verbosity: int = 0
    access_file: str = ""
    """The file that grants roles to TCP clients; see `services.fleet.api.access`."""
    api_certfile: str = ""
    api_keyfile: str = ""
    api_cafile: str = ""
    """The CA for verifying client certificates."""
    members: tuple[str, ...] = ()
    """Not a setting: the addresses of a secure cluster's members."""
    warnings: tuple[str, ...] = field(default=(), compare=False)
    """Not a setting: a message for each line of fleet.conf that has no effect."""

    @property
    def api_tls(self) -> TlsConfig | None:
        """The API's TLS configuration for TCP, or None.

        With a CA but no access file, a client certificate is required, as it is the only access
        control.
        """
        if not self.api_certfile:
            return None
        required = bool(self.api_cafile) and not self.access_file
        return TlsConfig(self.api_certfile, self.api_keyfile, self.api_cafile, required)


def read(text: str, variables: Mapping[str, str]) -> Settings:
    """Parse the contents of fleet.conf and apply the environment variables.

    Raises SettingsError.
    """
    given, warnings = _given(text, variables)
    fields: dict[str, Any] = {}
    etcd: dict[str, Any] = {}
    for name, (where, value) in given.items():
        etcd_field = name.removeprefix("etcd_")
        if name in Settings.__dataclass_fields__ and name not in ("etcd", "members", "warnings"):
            target = fields
            key = name
        elif name.startswith("etcd_") and etcd_field in GatewayConfig.__dataclass_fields__:
            target = etcd
            key = etcd_field
        else:
            warnings.append(f"{where}: {name} is not a setting of this fleetd, and has no effect")
            continue
        parser = fleet_conf.PARSERS.get(name, str)
        try:
            target[key] = parser(fleet_conf.unquoted(value))
        except ValueError as error:
            raise SettingsError(f"{where}: {name}={value} is invalid", str(error)) from error
        warnings += (f"{where}: {doubt}" for doubt in fleet_conf.doubts(name, value))
    return _checked(Settings(etcd=GatewayConfig(**etcd), warnings=tuple(warnings), **fields))


def _given(text: str, variables: Mapping[str, str]) -> tuple[dict[str, tuple[str, str]], list[str]]:
    """Return each setting's origin and value by name, and warnings about overridden lines."""
    given: dict[str, tuple[str, str]] = {}
    warnings: list[str] = []
    for line_number, name, value in fleet_conf.lines(text):
        if value is None:
            line = text.splitlines()[line_number - 1]
            raise SettingsError(
                f"line {line_number} is not a setting: {line}", "expected NAME=VALUE"
            )
        given[name] = f"line {line_number}", value
    for variable, value in variables.items():
        if variable.startswith("FLEET_") and value:
            name = variable.removeprefix("FLEET_").lower()
            _, earlier_value = given.get(name, (variable, value))
            if fleet_conf.unquoted(earlier_value) != fleet_conf.unquoted(value):
                warnings.append(
                    f"{name}= in fleet.conf has no effect, because {variable} is set:"
                    " see `systemctl cat fleet`"
                )
            given[name] = variable, value
    return given, warnings


def in_cluster(configured: Settings, identity: Identity, machine_id: str) -> Settings:
    """Return the settings in a secure cluster, where the identity says how to reach etcd."""
    paths = identity.paths
    servers = identity.etcd_urls
    if not identity.is_member and servers:  # Spread the workers over the members.
        first = int(machine_id, 16) % len(servers)
        servers = servers[first:] + servers[:first]
    fixed: dict[str, Any] = {
        "servers": servers,
        "cafile": str(paths.ca),
        "certfile": str(paths.certificate),
        "keyfile": str(paths.key),
        "username": "",
        "password": "",
    }
    # Warn of each setting that is neither the default nor the value that replaces it.
    ignored = [
        f"etcd_{name} has no effect, because this machine is part of the cluster {identity.name}"
        for name, value in fixed.items()
        if getattr(configured.etcd, name) not in (value, getattr(GatewayConfig(), name))
    ]
    if configured.take_over_from and not identity.is_member:
        ignored.append("take_over_from has no effect on a worker: set it on a member")
    return replace(
        configured,
        etcd=replace(configured.etcd, **fixed),
        public_ip=configured.public_ip or (identity.address if is_ip(identity.address) else ""),
        metadata={**identity.metadata, **configured.metadata},
        members=identity.members,
        warnings=(*configured.warnings, *ignored),
    )


def needing_restart(old: Settings, new: Settings) -> list[str]:
    """Return the names of the changed settings that a reload does not apply."""
    etcd = [
        f"etcd_{name}"
        for name in GatewayConfig.__dataclass_fields__
        if getattr(old.etcd, name) != getattr(new.etcd, name)
    ]
    others = (
        "dns_domain",
        "disable_dns",
        "etcd_key_prefix",
        "take_over_from",
        "agent_ttl",
        "disable_engine",
    )
    return [*etcd, *(name for name in others if getattr(old, name) != getattr(new, name))]


def _checked(settings: Settings) -> Settings:
    if not settings.etcd.servers:
        raise SettingsError("etcd_servers is empty", "list at least one URL, or remove the setting")
    wants_tls = settings.api_certfile or settings.api_keyfile or settings.api_cafile
    has_key_pair = settings.api_certfile and settings.api_keyfile
    if wants_tls and not has_key_pair:
        raise SettingsError(
            "incomplete TLS settings for the API", "set api_certfile and api_keyfile"
        )
    return settings


def _with_exposure(settings: Settings, text: str, file: Path) -> Settings:
    """Add a warning if the file has etcd's password, and every local user can read it."""
    has_password = fleet_conf.variables(text).get("FLEET_ETCD_PASSWORD")
    if not (has_password and file.stat().st_mode & stat.S_IROTH):
        return settings
    warning = f"every user can read etcd_password in {file}: run `chmod 600 {file}`"
    return replace(settings, warnings=(*settings.warnings, warning))


def load(variables: Mapping[str, str], path: Path | None = None) -> Settings:
    """Load the settings from `path`, or from the default file, which is optional.

    Raises SettingsError or TextError.
    """
    file = path or fleet_conf.PATH
    text = textfile.read(file) if path or file.exists() else ""
    try:
        return _with_exposure(read(text, variables), text, file)
    except SettingsError as error:
        where = "" if error.message.startswith("FLEET_") else f"{file}: "
        raise SettingsError(f"{where}{error.message}", error.hint) from error
