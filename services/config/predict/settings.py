"""Finds the values that etcd and fleetd reject, in their drop-ins and in fleet.conf.

The rules come from the clients of the two services, and the programs apply the same ones.
"""

from __future__ import annotations

import ipaddress
import os
import re
import shlex
from collections.abc import Iterator, Mapping
from contextlib import suppress

from services.config.notice import Notice
from services.config.predict.setup import ProvisionedMachine
from services.etcd.client.options import rules as etcd_rules
from services.fleet.client import fleet_conf

Values = Mapping[str, str]

_HOST_PORT = re.compile(r"(?:https?://)?(?:[\w.-]+|\[[\w:.]+\]):\d{1,5}")
_ADDRESS_VARIABLE = re.compile(r"\$(?:private|public)_ipv([46])")
_UNEXPANDED = re.compile(r"\$|\{|%[a-zA-Z%]|<")
"""A variable, specifier or placeholder. A value that has one is not final, and is not judged."""


def _is_ip(text: str) -> bool:
    with suppress(ValueError):
        return bool(ipaddress.ip_address(text.strip("[]")))
    return False


def check(setup: ProvisionedMachine) -> Iterator[Notice]:
    """Yield the settings of etcd and fleet that keep them from starting or working."""
    for unit, prefix in (("etcd.service", "ETCD_"), ("fleet.service", "FLEET_")):
        yield from _check_unit(unit, prefix, setup)


def _check_unit(unit: str, prefix: str, setup: ProvisionedMachine) -> Iterator[Notice]:
    if not setup.units.path(unit).startswith("/usr/"):
        return  # the config's own unit can run any program
    values = {k: v for k, v in environment(unit, setup).items() if k.startswith(prefix) and v}
    starts = setup.units.values(unit, "Service", "ExecStart")
    if any(not re.match(r"\S*(?:etcd|fleet)", command) for command in starts):
        return  # so can a drop-in that replaces the command
    has_flags = any(" -" in command for command in starts)
    for name, reason in problems(values, has_flags=has_flags):
        yield Notice(f"{unit} does not start: {reason}", clues(name))
    for name, text in _ignored(values):
        yield Notice(text, clues(name))
    yield from _tls_files(unit, values, setup)
    address = _example(values.get("FLEET_PUBLIC_IP", ""))
    if address and not _UNEXPANDED.search(address) and not _is_host(address):
        text = f"FLEET_PUBLIC_IP={address} is not an IP address, so `fleetctl ssh` fails"
        yield Notice(text, clues("FLEET_PUBLIC_IP"))


def _tls_files(unit: str, values: Values, setup: ProvisionedMachine) -> Iterator[Notice]:
    """Yield the certificates and keys that do not exist, or that etcd may not read."""
    for name, path in values.items():
        if not (re.search("(?:CA|CERT|KEY)_?FILE$", name) and path.startswith("/")):
            continue
        if setup.lacks(path):
            yield Notice(f"{unit} needs {path}, which this config does not write", clues(name))
        elif unit == "etcd.service" and (obstacle := _obstacle_for_etcd(path, setup)):
            text = f"{unit} does not start: the user etcd may not read {obstacle}"
            yield Notice(text, clues(name))


def _obstacle_for_etcd(path: str, setup: ProvisionedMachine) -> str:
    """Return what keeps etcd.service from reading a file, or ""."""
    machine = setup.machine
    user = machine.accounts.users.get("etcd")
    if user is None:
        return ""
    users = setup.units.values("etcd.service", "Service", "User")
    runs_as_etcd = not users or users[-1] == "etcd"
    obstacle = machine.obstacle(user, path, os.R_OK) if machine.stat(path) else ""
    # `may_create` finds any word of the config's scripts. One that runs chown may grant access.
    return obstacle if obstacle and runs_as_etcd and not setup.may_create("chown") else ""


def problems(values: Values, *, has_flags: bool = False) -> Iterator[tuple[str, str]]:
    """Yield each variable that is rejected, with the reason. Flags may supply other settings."""
    examples = {name: _example(value) for name, value in values.items()}
    literal = {name: value for name, value in examples.items() if not _UNEXPANDED.search(value)}
    reasons = dict(etcd_rules.invalid_variables(literal))
    for name, value in literal.items():
        try:
            if name.startswith("FLEET_"):
                fleet_conf.check_variable(name, value)
        except ValueError as error:
            reasons[name] = str(error)
        if name in reasons:
            yield name, f"{name}={values[name]} is invalid: {reasons[name]}"
    if not has_flags:
        yield from etcd_rules.conflicting_variables(values)


def _ignored(values: Values) -> Iterator[tuple[str, str]]:
    """Yield the settings with which a service starts, but not as intended."""
    for name, value in values.items():
        if name.startswith("FLEET_") and not _UNEXPANDED.search(_example(value)):
            for doubt in fleet_conf.doubts(name.removeprefix("FLEET_").lower(), value):
                yield name, f"{name}={value} is probably a mistake: {doubt}"
    for name in ("ETCD_PEERS", "ETCD_PEERS_FILE"):
        if name in values:
            advice = "set `discovery` or `initial-cluster`"
            yield name, f"{name} has no effect, so the member does not join them: {advice}"
    for name in ("ETCD_ADDR", "ETCD_PEER_ADDR"):
        address = _example(values.get(name, ""))
        if address and not (_UNEXPANDED.search(address) or _HOST_PORT.fullmatch(address)):
            yield name, f"{name}={values[name]} has no effect: expected HOST:PORT"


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
        values = fleet_conf.variables(setup.texts.get(str(fleet_conf.PATH), ""))
    for line in setup.units.values(unit, "Service", "Environment"):
        with suppress(ValueError):
            for word in shlex.split(line):
                name, _, value = word.partition("=")
                values[name] = value
    for path in setup.units.values(unit, "Service", "EnvironmentFile"):
        values |= _assignments(setup.machine.text(path.removeprefix("-")))
    return values


def _assignments(text: str) -> Iterator[tuple[str, str]]:
    for match in re.finditer(r"(?m)^[ \t]*(\w+)[ \t]*=(.*)", text):
        value = match[2].strip()
        is_quoted = len(value) > 1 and value[0] == value[-1] and value[0] in "\"'"
        yield match[1], value[1:-1] if is_quoted else value
