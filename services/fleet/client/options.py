"""How to reach the API. Each option is a flag of fleetctl and a variable `FLEETCTL_*`."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from services.fleet.client.errors import FleetError
from services.lib.cli.flags import Flag, FlagError, parse, with_variables
from services.lib.cli.values import boolean

ASKPASS_PID_VARIABLE = "FLEETCTL_ASKED"
"""Set when ssh runs `fleetctl` as SSH_ASKPASS. The value is the PID of the original `fleetctl`."""
PROGRAM_PATH_VARIABLE = "FLEETCTL_PROGRAM"
"""Set by a wrapper script to its own path, so that ssh can run the wrapper as SSH_ASKPASS."""


class Options(NamedTuple):
    """The endpoint, the credentials and the way there. `FLAGS` describes the fields."""

    endpoint: str = "unix:///var/run/fleet.sock"
    driver: str = "API"
    tunnel: str = ""
    cert_file: str = ""
    key_file: str = ""
    ca_file: str = ""
    token_file: str = ""
    request_timeout: float = 3.0
    ssh_username: str = "core"
    ssh_timeout: float = 10.0
    known_hosts_file: str = "~/.fleetctl/known_hosts"
    strict_host_key_checking: bool = True
    debug: bool = False


def numeric(kind: type[float]) -> Callable[[str], float]:
    """Return the converter for a flag of the type `int` or `float`, which may be negative."""

    def convert(text: str) -> float:
        try:
            return kind(text)
        except ValueError:
            raise ValueError(f"expected a {'whole ' if kind is int else ''}number") from None

    return convert


def _flag(name: str, description: str) -> Flag:
    default = Options._field_defaults[name.replace("-", "_")]
    converters: dict[type, Callable[[str], Any]] = {bool: boolean, float: numeric(float), str: str}
    return Flag(name, description, converters[type(default)], default)


FLAGS = with_variables(
    "FLEETCTL_",
    (
        _flag("endpoint", "API URL: unix://, http:// or https://"),
        _flag("driver", "API, or memory for a dry run on three simulated machines"),
        _flag("tunnel", "Tunnel API and SSH connections through this SSH host"),
        _flag("cert-file", "TLS client certificate"),
        _flag("key-file", "Private key of the TLS client certificate"),
        _flag("ca-file", "CA certificate for verifying the API server"),
        _flag("token-file", "File that contains a bearer token for the API"),
        _flag("request-timeout", "Timeout for each API request, in seconds"),
        _flag("ssh-username", "User name for SSH connections"),
        _flag("ssh-timeout", "Timeout for opening an SSH connection, in seconds"),
        _flag("known-hosts-file", "File of accepted SSH host keys"),
        _flag("strict-host-key-checking", "Verify SSH host keys (disable with =false)"),
        _flag("debug", "Log API requests to stderr"),
        *(Flag(f"etcd-{name}") for name in ("key-prefix", "keyfile", "certfile", "cafile")),
        Flag("experimental-api", parse=boolean),
    ),
)
"""The hidden flags exist for old scripts."""


def from_fields(fields: Mapping[str, object]) -> Options:
    """Return the options among parsed `FLAGS`. `--etcd-cafile` is the old name of `--ca-file`."""
    values: dict[str, Any] = {name: fields[name] for name in Options._fields}
    for kind in ("key", "cert", "ca"):
        values[f"{kind}_file"] = values[f"{kind}_file"] or fields[f"etcd_{kind}file"] or ""
    return Options(**values)


def from_environment(variables: Mapping[str, str]) -> Options:
    """Return the options that `FLEETCTL_*` set. Raises FleetError."""
    try:
        return from_fields(parse((), FLAGS, environment=variables).fields)
    except FlagError as error:
        raise FleetError(error.message) from None
