"""Finds the values that etcd and fleetd reject, in their drop-ins and in fleet.conf.

A service may not import another, so the rules are repeated here. settings_test.py compares them
with the programs' own parsers.
"""

from __future__ import annotations

import ipaddress
import json
import re
import shlex
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress

from services.config.predict.notice import Notice
from services.config.predict.setup import ProvisionedMachine
from services.lib.gotext import parse_bool, parse_non_negative_duration

FLEET_CONF = "/etc/fleet/fleet.conf"
Values = Mapping[str, str]

_URL = re.compile(r"(?i:https?)://(?:[^/@]*@)?(\[[^\]]*\]|[^/:]*):\d*")
_DISCOVERY = re.compile(r"https?://(?:[\w.-]+|\[[\w:.]+\])(?::\d+)?(?:/\S*)?")
_HOST_PORT = re.compile(r"(?:https?://)?(?:[\w.-]+|\[[\w:.]+\]):\d{1,5}")
_ADDRESS_VARIABLE = re.compile(r"\$(?:private|public)_ipv([46])")
_UNEXPANDED = re.compile(r"\$|\{|%[a-zA-Z%]|<")
_MIN_TTL_S = 2
_MAX_ELECTION_MS = 50000


def _require(condition: object, expected: str) -> None:
    if not condition:
        raise ValueError(expected)


def _number(text: str) -> None:
    _require(re.fullmatch("[0-9]+", text), "expected a whole number")


def _boolean(text: str) -> None:
    try:
        parse_bool(text)
    except ValueError:
        raise ValueError("expected true or false") from None


def _seconds(text: str) -> float:
    try:
        is_plain = re.fullmatch(r"[0-9]+(\.[0-9]*)?", text)
        return float(text) if is_plain else parse_non_negative_duration(text)
    except ValueError:
        raise ValueError("expected a duration such as 30s") from None


def _is_ip(text: str) -> bool:
    with suppress(ValueError):
        return bool(ipaddress.ip_address(text.strip("[]")))
    return False


def _hosts(text: str) -> Iterator[str]:
    for url in map(str.strip, text.split(",")):
        if url and not url.lower().startswith(("unix:", "unixs:")):
            match = _URL.fullmatch(url)
            if match is None:
                raise ValueError("expected URLs of the form http://HOST:PORT, without a path")
            yield match[1]


def _listen_urls(text: str) -> None:
    for host in _hosts(text):
        _require(host == "localhost" or _is_ip(host), "expected an IP address to listen on")


def _advertised_urls(text: str) -> None:
    _require(all(_hosts(text)), "expected a host to advertise")


def _cluster(text: str) -> None:
    for member in filter(None, map(str.strip, text.split(","))):
        _require("=" in member, "expected NAME=URL, separated by commas")
        list(_hosts(member.partition("=")[2]))


def _servers(text: str) -> None:
    try:
        servers = json.loads(text) if text.startswith("[") else text.split(",")
    except ValueError:
        raise ValueError('expected a list such as ["http://HOST:2379"]') from None
    for server in filter(None, (str(server).strip() for server in servers)):
        _require(re.match(r"(?i)https?://[^/:]", server), "expected http://HOST:2379")


def _pairs(text: str) -> None:
    pairs = filter(None, map(str.strip, text.split(",")))
    _require(all(re.match("[^=]+=", p) for p in pairs), "expected KEY=VALUE, separated by commas")


RULES: Mapping[str, Callable[[str], object]] = {
    "ETCD_ADVERTISE_CLIENT_URLS": _advertised_urls,
    "ETCD_CLIENT_CERT_AUTH": _boolean,
    "ETCD_DISCOVERY": lambda text: _require(_DISCOVERY.fullmatch(text), "expected a URL"),
    "ETCD_DISCOVERY_FALLBACK": lambda text: _require(
        text in ("exit", "proxy"), "expected exit or proxy"
    ),
    "ETCD_ELECTION_TIMEOUT": _number,
    "ETCD_ENABLE_V2": _boolean,
    "ETCD_HEARTBEAT_INTERVAL": _number,
    "ETCD_INITIAL_ADVERTISE_PEER_URLS": _advertised_urls,
    "ETCD_INITIAL_CLUSTER": _cluster,
    "ETCD_INITIAL_CLUSTER_STATE": lambda text: _require(
        text in ("new", "existing"), "expected new or existing"
    ),
    "ETCD_LISTEN_CLIENT_URLS": _listen_urls,
    "ETCD_LISTEN_METRICS_URLS": _listen_urls,
    "ETCD_LISTEN_PEER_URLS": _listen_urls,
    "ETCD_PEER_CLIENT_CERT_AUTH": _boolean,
    "ETCD_PROXY": lambda text: _require(
        text in ("on", "off", "readonly"), "expected on, off or readonly"
    ),
    "ETCD_QUOTA_BACKEND_BYTES": _number,
    "ETCD_SNAPSHOT_COUNT": _number,
    "FLEET_AGENT_TTL": lambda text: _require(
        _seconds(text) >= _MIN_TTL_S, f"the minimum is {_MIN_TTL_S}s"
    ),
    "FLEET_DISABLE_ENGINE": _boolean,
    "FLEET_ETCD_DISCOVER_MEMBERS": _boolean,
    "FLEET_ETCD_REQUEST_TIMEOUT": _seconds,
    "FLEET_ETCD_SERVERS": _servers,
    "FLEET_METADATA": _pairs,
    "FLEET_TAKE_OVER_FROM": _servers,
    "FLEET_VERBOSITY": lambda text: _number(text.removeprefix("-")),
}
"""The check for each variable. It raises ValueError."""


def check(setup: ProvisionedMachine) -> Iterator[Notice]:
    """Yield the settings of etcd and fleet that keep them from starting or working."""
    for unit, prefix in (("etcd.service", "ETCD_"), ("fleet.service", "FLEET_")):
        if not setup.units.path(unit).startswith("/usr/"):
            continue  # the config's own unit can run any program
        values = {k: v for k, v in environment(unit, setup).items() if k.startswith(prefix) and v}
        starts = setup.units.values(unit, "Service", "ExecStart")
        if any(not re.match(r"\S*(?:etcd|fleet)", command) for command in starts):
            continue
        has_flags = any(" -" in command for command in starts)
        for name, reason in problems(values, has_flags=has_flags):
            yield Notice(f"{unit} does not start: {reason}", clues(name))
        for name, text in _ignored(values):
            yield Notice(text, clues(name))
        for name, value in values.items():
            is_file = re.search("(?:CA|CERT|KEY)_?FILE$", name) and value.startswith("/")
            if is_file and setup.lacks(value):
                text = f"{unit} needs {value}, which this config does not write"
                yield Notice(text, clues(name))
            elif (
                is_file and prefix == "ETCD_" and (user := setup.machine.accounts.users.get("etcd"))
            ):
                runs_as = setup.units.values(unit, "Service", "User")[-1:]
                obstacle = setup.machine.stat(value) and setup.machine.obstacle(user, value, 4)
                if obstacle and runs_as in ([], ["etcd"]) and not setup.may_create("chown"):
                    text = f"{unit} does not start: the user etcd may not read {obstacle}"
                    yield Notice(text, clues(name))
        address = _example(values.get("FLEET_PUBLIC_IP", ""))
        if address and not _UNEXPANDED.search(address) and not _is_host(address):
            text = f"FLEET_PUBLIC_IP={address} is not an IP address, so `fleetctl ssh` fails"
            yield Notice(text, clues("FLEET_PUBLIC_IP"))


def problems(values: Values, *, has_flags: bool = False) -> Iterator[tuple[str, str]]:
    """Yield each variable that is rejected, with the reason. Flags may supply other settings."""
    for name, value in values.items():
        try:
            if name in RULES and not _UNEXPANDED.search(_example(value)):
                RULES[name](_example(value))
        except ValueError as error:
            yield name, f"{name}={value} is invalid: {error}"
    if not has_flags:
        yield from _conflicts(values)


def _ignored(values: Values) -> Iterator[tuple[str, str]]:
    """Yield the settings of etcd 0.4 without which the member starts, but not as intended."""
    for name in ("ETCD_PEERS", "ETCD_PEERS_FILE"):
        if name in values:
            advice = "set `discovery` or `initial-cluster`"
            yield name, f"{name} has no effect, so the member does not join them: {advice}"
    for name in ("ETCD_ADDR", "ETCD_PEER_ADDR"):
        address = _example(values.get(name, ""))
        if address and not (_UNEXPANDED.search(address) or _HOST_PORT.fullmatch(address)):
            yield name, f"{name}={values[name]} has no effect: expected HOST:PORT"


def _conflicts(values: Values) -> Iterator[tuple[str, str]]:
    etcd = {name[5:]: value for name, value in values.items() if name.startswith("ETCD_")}
    is_proxy = etcd.get("PROXY", "off") != "off"
    may_be_proxy = is_proxy or ("DISCOVERY" in etcd and etcd.get("DISCOVERY_FALLBACK") != "exit")
    pairs = [(f"{side}{a}_FILE", f"{side}{b}_FILE") for side in ("", "PEER_") for a, b in _PAIR]
    if not (may_be_proxy or "ADDR" in etcd):
        pairs.append(("LISTEN_CLIENT_URLS", "ADVERTISE_CLIENT_URLS"))
    for name, needed in pairs:
        if name in etcd and needed not in etcd:
            yield f"ETCD_{name}", f"ETCD_{name} requires ETCD_{needed}"
    for side in ("", "PEER_"):
        is_on = etcd.get(f"{side}CLIENT_CERT_AUTH", "").lower() in ("1", "t", "true")
        if is_on and f"{side}TRUSTED_CA_FILE" not in etcd:
            name = f"ETCD_{side}CLIENT_CERT_AUTH"
            yield name, f"{name} requires ETCD_{side}TRUSTED_CA_FILE"
    methods = [f"ETCD_{n}" for n in ("INITIAL_CLUSTER", "DISCOVERY", "DISCOVERY_SRV") if n in etcd]
    if len(methods) > 1:
        yield methods[0], f"{' and '.join(methods)} are mutually exclusive"
    members = [
        member.partition("=")[0].strip() for member in etcd.get("INITIAL_CLUSTER", "").split(",")
    ]
    name = etcd.get("NAME", "%H")
    is_literal = not _UNEXPANDED.search(name + "".join(members))
    if "=" in etcd.get("INITIAL_CLUSTER", "") and is_literal and not (is_proxy or name in members):
        yield "ETCD_NAME", f"ETCD_INITIAL_CLUSTER has no member named {name}"
    with suppress(ValueError):
        heartbeat = int(etcd.get("HEARTBEAT_INTERVAL", 100))
        if not 0 < 5 * heartbeat <= int(etcd.get("ELECTION_TIMEOUT", 1000)) <= _MAX_ELECTION_MS:
            reason = f"at least 5 times ETCD_HEARTBEAT_INTERVAL, and at most {_MAX_ELECTION_MS}"
            yield "ETCD_ELECTION_TIMEOUT", f"ETCD_ELECTION_TIMEOUT must be {reason}"


_PAIR = (("CERT", "KEY"), ("KEY", "CERT"))


def _example(value: str) -> str:
    """Replace the address variables, which are unknown on a workstation, with any address."""
    return _ADDRESS_VARIABLE.sub(lambda m: "192.0.2.1" if m[1] == "4" else "2001:db8::1", value)


def _is_host(text: str) -> bool:
    return _is_ip(text) or re.fullmatch(r"(?:[\w-]+\.)+[A-Za-z][\w-]*", text) is not None


def clues(variable: str) -> tuple[str, ...]:
    """Return the ways in which a config may spell a variable."""
    key = variable.partition("_")[2].lower()
    return variable, key, key.replace("_", "-")


def environment(unit: str, setup: ProvisionedMachine) -> dict[str, str]:
    """Return the settings that the config gives to a unit, as variables."""
    values: dict[str, str] = {}
    if unit == "fleet.service":
        for name, value in _assignments(setup.texts.get(FLEET_CONF, "")):
            values[f"FLEET_{name.upper()}"] = value
    for line in setup.units.values(unit, "Service", "Environment"):
        with suppress(ValueError):
            values |= (word.partition("=")[::2] for word in shlex.split(line))
    for path in setup.units.values(unit, "Service", "EnvironmentFile"):
        values |= _assignments(setup.machine.text(path.removeprefix("-")))
    return values


def _assignments(text: str) -> Iterator[tuple[str, str]]:
    for match in re.finditer(r"(?m)^[ \t]*(\w+)[ \t]*=(.*)", text):
        value = match[2].strip()
        is_quoted = len(value) > 1 and value[0] == value[-1] and value[0] in "\"'"
        yield match[1], value[1:-1] if is_quoted else value
