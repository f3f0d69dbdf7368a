"""flanneld's flags, in Go's syntax. `FLANNELD_NAME` sets a flag that the command line omits."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import asdict, dataclass, field
from ipaddress import IPv4Address
from typing import Any
from urllib.parse import urlsplit

from services.cluster.flannel.leases import is_routable
from services.lib.cli import flags
from services.lib.cli.flags import Flag
from services.lib.cli.help import flag_lines, sections
from services.lib.cli.values import between, boolean, words
from services.lib.errors import StrakeError


class OptionError(StrakeError):
    """A flag or a variable is invalid."""


@dataclass(frozen=True, slots=True)
class Options:
    """The values of the flags. `_FLAGS` describes them."""

    etcd_endpoints: tuple[str, ...] = ()
    etcd_prefix: str = "/coreos.com/network"
    etcd_cafile: str = ""
    etcd_certfile: str = ""
    etcd_keyfile: str = ""
    etcd_username: str = ""
    etcd_password: str = field(default="", repr=False)
    iface: tuple[str, ...] = ()
    iface_regex: tuple[str, ...] = ()
    iface_can_reach: str = ""
    public_ip: str = ""
    ip_masq: bool = False
    ip_masq_fully_random_disable: bool = False
    iptables_forward_rules: bool = True
    subnet_file: str = "/run/flannel/subnet.env"
    subnet_lease_renew_margin: int = 60
    healthz_ip: str = "0.0.0.0"
    healthz_port: int = 0
    version: bool = False
    help: bool = False
    wireguard_key_file: str = ""
    """Not a flag: the variable WIREGUARD_KEY_FILE."""

    def to_json(self) -> dict[str, Any]:
        return asdict(self)

    @classmethod
    def from_json(cls, stored: Mapping[str, Any]) -> Options:
        known: dict[str, Any] = {
            name: tuple(value) if isinstance(value, list) else value
            for name, value in stored.items()
            if name in cls.__dataclass_fields__
        }
        return cls(**known)


def _endpoints(text: str) -> tuple[str, ...]:
    urls = tuple(word if "://" in word else f"http://{word}" for word in words(text))
    for url in map(urlsplit, urls):
        if url.scheme not in ("http", "https") or not url.hostname or url.port == 0:
            raise ValueError("expected URLs such as http://10.0.0.1:2379")
    return urls


def _address(text: str) -> str:
    if not is_routable(IPv4Address(text)):
        raise ValueError("expected the IPv4 address of a machine")
    return text


def _pattern(text: str) -> str:
    try:
        return re.compile(text).pattern
    except re.error as error:
        raise ValueError(error) from None


def _path(text: str) -> str:
    """Make a path absolute, without resolving symbolic links, whose targets may change."""
    return os.path.abspath(text) if text else ""


def _flag(name: str, description: str, convert: Callable[[str], Any] = str) -> Flag:
    """Return the flag that sets a field of `Options`. An empty value means the default."""
    default = getattr(Options(), name.replace("-", "_"))
    if convert is boolean:
        return Flag(name, description, boolean, default)
    return Flag(
        name,
        description,
        lambda text: convert(text) if text else default,
        default,
        repeated=name in ("iface", "iface-regex"),
    )


_FLAGS = (
    _flag("etcd-endpoints", "etcd's URLs, separated by commas", _endpoints),
    _flag("etcd-prefix", "the prefix of the network's keys"),
    _flag("etcd-cafile", "the CA bundle that verifies etcd", _path),
    _flag("etcd-certfile", "the client certificate for etcd", _path),
    _flag("etcd-keyfile", "the key of that certificate", _path),
    _flag("etcd-username", "the etcd user"),
    _flag("etcd-password", "that user's password"),
    _flag("iface", "the interface between machines, by name or address"),
    _flag("iface-regex", "a pattern for that interface's address or name", _pattern),
    _flag("iface-can-reach", "use the interface that reaches this address", _address),
    _flag("public-ip", "the address at which other machines reach this one", _address),
    _flag("ip-masq", "masquerade traffic that leaves the network", boolean),
    _flag("ip-masq-fully-random-disable", "keep source ports when masquerading", boolean),
    _flag(
        "iptables-forward-rules", "accept the network's traffic in iptables' FORWARD chain", boolean
    ),
    _flag("subnet-file", "the file that describes this machine's subnet", _path),
    _flag("subnet-lease-renew-margin", "renew so many minutes before expiry", between(1, 1439)),
    _flag("healthz-ip", "the address of the health endpoint"),
    _flag("healthz-port", "serve /healthz on this port", between(0, 65535)),
    _flag("version", "print the version", boolean),
    _flag("help", "print this text", boolean)._replace(short="h"),
)
# The original flannel also has the following flags. `--kube-subnet-mgr` is refused if it is true.
# The others are accepted with a warning, so that existing unit files keep working.
_KUBERNETES = "kube-subnet-mgr"
_IGNORED_SWITCHES = "ip-blackhole-route set-node-network-unavailable logtostderr alsologtostderr"
_IGNORED_VALUES = """iptables-resync public-ipv6 net-config-path kube-api-url kube-annotation-prefix
kubeconfig-file v vmodule log_backtrace_at"""
_IGNORED = (
    Flag(_KUBERNETES, parse=boolean),
    *(Flag(name, alone="true") for name in _IGNORED_SWITCHES.split()),
    *map(Flag, _IGNORED_VALUES.split()),
)


def usage() -> str:
    """Return the help text."""
    return (
        "Usage: flanneld [FLAG]...\n\nConnect this machine's containers to the others'.\n\n"
        f"{sections({'Flags': flag_lines(_FLAGS)})}\n\n"
        "FLANNELD_IP_MASQ=true is like --ip-masq=true, and so on."
    )


def parse(argv: Sequence[str], variables: Mapping[str, str]) -> tuple[Options, list[str]]:
    """Return the options, and a message for each setting that has no effect.

    Raises:
        OptionError: a setting is invalid.
    """
    declared = flags.with_variables("FLANNELD_", (*_FLAGS, *_IGNORED))
    given = _flanneld_variables(variables)
    try:
        parsed = flags.parse(argv, declared, flags.Dialect(arguments=False), given)
    except flags.FlagError as error:
        command = "" if error.hint else "flanneld --help"
        raise OptionError(error.message, error.hint, command=command) from None
    if parsed.values[_KUBERNETES]:
        hint = "leases are kept only in etcd: run flannel's own DaemonSet"
        raise OptionError(f"{parsed.origins[_KUBERNETES]} is not supported", hint)
    options = Options(
        **{flag.field: parsed.values[flag.name] for flag in _FLAGS},
        wireguard_key_file=_path(variables.get("WIREGUARD_KEY_FILE", "")),
    )
    if bool(options.etcd_certfile) != bool(options.etcd_keyfile):
        raise OptionError("--etcd-certfile and --etcd-keyfile must be given together")
    ignored = {flag.name for flag in _IGNORED}
    unused = [origin for name, origin in parsed.origins.items() if name in ignored]
    unused += sorted(given.keys() - {flag.variable for flag in declared})
    return options, [f"{where} is not supported, and has no effect" for where in unused]


def _flanneld_variables(variables: Mapping[str, str]) -> dict[str, str]:
    """Return those that are not empty, stripped of white space except for the password."""
    return {
        name.upper(): value if name.upper() == "FLANNELD_ETCD_PASSWORD" else value.strip()
        for name, value in variables.items()
        if name.startswith("FLANNELD_") and value.strip()
    }
