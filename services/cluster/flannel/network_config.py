"""flannel's network config: the JSON at `/coreos.com/network/config`.

As in Go, the names of settings are case-insensitive, and null or zero selects the default.
"""

from __future__ import annotations

import json
from base64 import b64decode
from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv4Network
from typing import Any

from services.lib.errors import StrakeError

BACKENDS = ("vxlan", "host-gw", "wireguard")
EXAMPLE = '{"Network": "10.244.0.0/16", "Backend": {"Type": "vxlan"}}'
_RESERVED = tuple(map(IPv4Network, ("0.0.0.0/8", "127.0.0.0/8", "224.0.0.0/3")))
_KEY_BYTES = 32
_MIN_MTU = 576
_MAX_U16 = 65535
_MAX_VNI = 9_999_999
"""A higher VNI does not fit into the name of the device."""


class ConfigError(StrakeError):
    """The network config is invalid."""


@dataclass(frozen=True, slots=True)
class Backend:
    """How packets travel between machines. Each type uses only some of the fields."""

    type: str = "vxlan"
    port: int = 0
    mtu: int = 0
    """The MTU of the path between machines, or 0 for that of the interface."""
    vni: int = 1
    gbp: bool = False
    learning: bool = False
    direct_routing: bool = False
    psk: bytes = field(default=b"", repr=False)
    keepalive: int = 0

    @property
    def device(self) -> str:
        """The name of the tunnel device. host-gw has none."""
        return {"vxlan": f"flannel.{self.vni}", "wireguard": "flannel-wg"}.get(self.type, "")

    def inner_mtu(self, interface_mtu: int) -> int:
        """Return the MTU for containers."""
        overhead = {"vxlan": 50, "wireguard": 80}.get(self.type, 0)
        return min(self.mtu or interface_mtu, interface_mtu) - overhead


@dataclass(frozen=True, slots=True)
class NetworkConfig:
    """A valid network config, with its defaults filled in."""

    network: IPv4Network
    subnet_len: int
    subnet_min: IPv4Address
    subnet_max: IPv4Address
    backend: Backend
    notes: tuple[str, ...] = field(default=(), compare=False)
    """A message for each setting that is not obeyed."""
    source: bytes = field(default=b"", repr=False, compare=False)

    def admits(self, subnet: IPv4Network) -> bool:
        """Return whether a machine may lease a subnet."""
        in_range = self.subnet_min <= subnet.network_address <= self.subnet_max
        return in_range and subnet.prefixlen == self.subnet_len


class _Fields:
    """A JSON object whose settings are removed as they are read."""

    def __init__(self, value: object, name: str = "") -> None:
        if not isinstance(value, dict):
            raise ConfigError(f"{name or 'it'} is not a JSON object", f"for example: {EXAMPLE}")
        self._prefix = f"{name}." if name else ""
        self._left = {key.lower(): (key, item) for key, item in value.items() if item is not None}

    def take(self, name: str, default: Any) -> Any:
        """Remove a setting and return its value, which must have the type of `default`."""
        _, value = self._left.pop(name.lower(), (name, default))
        if type(value) is not type(default):
            kinds = {str: "a string", int: "a whole number", bool: "true or false"}
            raise ConfigError(
                f"{self._prefix}{name} is not {kinds.get(type(default), 'an object')}"
            )
        return value

    def number(self, name: str, default: int, low: int, high: int) -> int:
        """Like `take`, for a number from `low` to `high`. A value of 0 selects the default."""
        value: int = self.take(name, default) or default
        if value != default and not low <= value <= high:
            raise ConfigError(f"{self._prefix}{name} is {value}, not between {low} and {high}")
        return value

    def unread(self) -> list[str]:
        """Return the names of the remaining settings, escaped as in JSON but without quotes."""
        return [f"{self._prefix}{json.dumps(key)[1:-1]}" for key, _ in self._left.values()]


def parse(data: bytes) -> NetworkConfig:
    """Parse a network config. Raises ConfigError, whose message never contains the PSK."""
    try:
        fields = _Fields(json.loads(data))
    except (ValueError, RecursionError) as error:
        raise ConfigError(f"it is not JSON: {error}", f"for example: {EXAMPLE}") from None
    notes: list[str] = []
    if not fields.take("EnableIPv4", True):
        raise ConfigError("EnableIPv4 is false, but only IPv4 is supported")
    if fields.take("EnableIPv6", False):
        notes.append("EnableIPv6 is not supported: containers get only IPv4 addresses")
    fields.take("EnableNFTables", True)  # It chooses between two ways to write the same rules.
    network = _network(fields.take("Network", ""))
    length = _subnet_len(network, fields.take("SubnetLen", 0))
    size = 1 << (32 - length)  # The number of addresses in a subnet.
    # As in flannel, the default range leaves out the network's first subnet. For 10.1.0.0/16 with
    # subnets of /24, it is 10.1.1.0 to 10.1.255.0.
    low = _bound(fields, "SubnetMin", network, size) or network.network_address + size
    high = _bound(fields, "SubnetMax", network, size) or network.broadcast_address - (size - 1)
    if low > high:
        raise ConfigError(f"SubnetMin ({low}) is above SubnetMax ({high})")
    backend = _backend(_Fields(fields.take("Backend", {}), "Backend"), notes)
    notes += [f"{name} is not a supported setting, and has no effect" for name in fields.unread()]
    return NetworkConfig(network, length, low, high, backend, tuple(notes), data)


def _network(text: str) -> IPv4Network:
    if not text:
        raise ConfigError("Network is missing", f"for example: {EXAMPLE}")
    try:
        network = IPv4Network(text.strip(), strict=False)
    except ValueError:
        network = None
    if network is None or "/" not in text:
        raise ConfigError(f"Network is {text!r}, not an IPv4 network such as 10.244.0.0/16")
    if any(network.overlaps(reserved) for reserved in _RESERVED):
        raise ConfigError(f"Network {network} contains addresses that cannot be routed")
    return network


def _subnet_len(network: IPv4Network, given: int) -> int:
    """Return the subnets' prefix length. `given` is SubnetLen, or 0 if that is not set.

    The network must have at least four subnets. So the default is 24 for a /16, but 26 for a /24.
    """
    shortest = network.prefixlen + 2
    if shortest > 30:
        raise ConfigError(f"Network {network} is too small", "the smallest network is a /28")
    if given and not shortest <= given <= 30:
        raise ConfigError(
            f"SubnetLen is {given}, not between {shortest} and 30",
            "the network needs at least four subnets of four addresses",
        )
    return given or max(24, shortest)


def _bound(fields: _Fields, name: str, network: IPv4Network, size: int) -> IPv4Address | None:
    text = fields.take(name, "").strip()
    if not text:
        return None
    try:
        address = IPv4Address(text)
    except ValueError:
        raise ConfigError(f"{name} is {text!r}, not an IPv4 address") from None
    if address not in network:
        raise ConfigError(f"{name} ({address}) is outside of Network ({network})")
    if int(address) % size:
        raise ConfigError(f"{name} ({address}) is not the first address of a subnet")
    return address


def _backend(fields: _Fields, notes: list[str]) -> Backend:
    kind = fields.take("Type", "").strip().lower()
    if kind in ("", "udp"):
        reason = "the udp backend is not supported" if kind else "no backend is named"
        notes.append(f"{reason}: using vxlan, on UDP port 8472 unless Backend.Port is set")
        kind = "vxlan"
    if kind == "vxlan":
        backend = Backend(
            kind,
            port=fields.number("Port", default=8472, low=1, high=_MAX_U16),
            mtu=fields.number("MTU", default=0, low=_MIN_MTU, high=_MAX_U16),
            vni=_vni(fields),
            gbp=fields.take("GBP", False),
            learning=fields.take("Learning", False),
            direct_routing=fields.take("DirectRouting", False),
        )
    elif kind == "wireguard":
        if fields.take("Mode", "ipv4") not in ("separate", "auto", "ipv4"):
            raise ConfigError("Backend.Mode is not separate, auto or ipv4: only IPv4 is supported")
        backend = Backend(
            kind,
            port=fields.number("ListenPort", default=51820, low=1, high=_MAX_U16),
            mtu=fields.number("MTU", default=0, low=_MIN_MTU, high=_MAX_U16),
            psk=_psk(fields.take("PSK", "")),
            keepalive=fields.number("PersistentKeepaliveInterval", default=0, low=1, high=_MAX_U16),
        )
    elif kind == "host-gw":
        backend = Backend(kind)
    else:
        raise ConfigError(f"the backend {kind!r} is not supported", f"use {', '.join(BACKENDS)}")
    notes += [f"{name} is not a setting of {kind}, and has no effect" for name in fields.unread()]
    return backend


def _vni(fields: _Fields) -> int:
    vni: int = fields.take("VNI", 1)  # Here 0 is a valid value, and does not select the default.
    if not 0 <= vni <= _MAX_VNI:
        raise ConfigError(f"Backend.VNI is {vni}, not between 0 and {_MAX_VNI}")
    return vni


def _psk(text: str) -> bytes:
    try:
        return decode_key(text) if text else b""
    except ValueError:
        hint = "make one with `head -c 32 /dev/urandom | base64`"
        raise ConfigError("Backend.PSK is not 32 bytes in Base64", hint) from None


def decode_key(text: str) -> bytes:
    """Decode a WireGuard key. Raises ValueError."""
    key = b64decode(text.strip(), validate=True)
    if len(key) != _KEY_BYTES:
        raise ValueError("wrong key length")
    return key
