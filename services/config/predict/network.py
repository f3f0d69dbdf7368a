"""Finds names that no interface has, unknown settings, unreadable keys, and unmonitored bonds.

A positional name, such as eth0, counts the interfaces in the kernel's order. Most machines have no
such names, because udev renames their interfaces.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator

from services.config import foreign_networks
from services.config.desired import Level
from services.config.notice import Notice, about_file, did_you_mean, misspelling_of
from services.config.predict.networkd_keys import KEYS, accepted
from services.config.predict.setup import ProvisionedMachine
from services.config.writable_paths import KEY_FILES
from services.lib.systemd import unit_file

_INTERFACES = "/sys/class/net"
_NETWORKD = ("/etc/systemd/network/", "/run/systemd/network/")
_POSITIONAL = re.compile(r"(?<![A-Za-z0-9])eth(?:\d+\b(?!\.\d)|[*+?[])")
"""A name like eth0, or the start of a pattern like eth* or eth+, but no VLAN like eth0.10."""
_GIVES_NAME = re.compile(r'\b(?:Name|NAME) ?= ?"?(eth\d+)(?![\w.-])')
"""A setting that names an interface: `Name=eth0` for networkd, or `NAME="eth0"` for udev."""
_ALWAYS_MONITORED = ("802.3ad", "balance-tlb", "balance-alb")
"""The modes of a bond for which the kernel turns link monitoring on."""
_ADVICE = (
    "most machines name their interfaces like enp0s3: use that name, "
    "or the kernel argument net.ifnames=0"
)


def check(setup: ProvisionedMachine) -> Iterator[Notice]:
    """Yield the problems of the config's network settings."""
    present = setup.machine.listdir(_INTERFACES)  # empty if only an image is simulated
    names = set(present)
    for path, text in setup.texts.items():
        if path.endswith((".link", ".netdev", ".rules")):
            names.update(_GIVES_NAME.findall(text))
        if present and path.startswith(KEY_FILES):  # NetworkManager's connection profiles
            yield from _absent_interfaces(path, text, set(present))
        if path.startswith(_NETWORKD):
            yield from _unknown_settings(path, text)
            yield from _key_files(path, text, setup)
            yield from _unmonitored_bond(path, setup)
    yield from _tunnels(setup)
    if "net.ifnames=0" not in setup.kernel_arguments and "eth0" not in names:
        yield from _positional_names(setup, names, has_interfaces=bool(present))


def _absent_interfaces(path: str, text: str, present: set[str]) -> Iterator[Notice]:
    """Report the interfaces of a profile that the machine lacks, except for positional names."""
    for name in re.findall(r"(?m)^interface-name=(?!eth\d)(\S+)", text):
        if name not in present:
            yield about_file(path, f"{path}: this machine has no interface {name}", name)


def _positional_names(
    setup: ProvisionedMachine, names: set[str], *, has_interfaces: bool
) -> Iterator[Notice]:
    """Report each file or script that uses a name such as eth0, if no interface has that name.

    `names` are the machine's interfaces, and those that the config creates or renames.

    A .network file is a special case, because provisioning replaces its `Name=eth0` with the first
    interface's MAC address. If only an image is simulated, there are no interfaces
    (`has_interfaces` is False), so the file still says eth0. Its notice then announces the
    replacement, instead of advising another name.
    """
    # The config's scripts have no path, so they are listed with "".
    for path, text in (*setup.texts.items(), ("", setup.scripts)):
        if path.startswith(KEY_FILES) or path.endswith((".link", ".rules")):
            continue
        # Ignore comments and descriptions. Also ignore a line such as `Name=eth0 en*`, because its
        # pattern e* or en* matches a renamed interface too.
        code = re.sub(r"(?m)^[ \t]*(?:#|Description=|Name=.*\ben?\*).*", "", text)
        name = next((name for name in _POSITIONAL.findall(code) if name not in names), "")
        if not name:
            continue
        is_network = path.startswith(_NETWORKD) and path.endswith(".network")
        if is_network and not has_interfaces and (rule := foreign_networks.positional_match(text)):
            message = (
                f"{path}: the machine replaces Name={rule.value} with a MAC address, counting its "
                "interfaces in the kernel's order; if it has several, give the address yourself"
            )
            # These two mean the right interface on a machine that has only one.
            level = Level.INFO if rule.value in ("eth0", "eth*") else Level.WARNING
            yield about_file(path, message, name, level)
        else:
            yield about_file(path, f"{path or 'the script'} names {name}, but {_ADVICE}", name)


def _tunnels(setup: ProvisionedMachine) -> Iterator[Notice]:
    for unit in (*setup.intent.enabled, *setup.intent.started):
        found = re.fullmatch(r"wg-quick@(.+)\.service", unit)
        if not found:
            continue
        path = f"/etc/wireguard/{found[1]}.conf"
        if setup.lacks(path):
            yield Notice(f"{unit} needs {path}, which this config does not write", (unit,))


def _unknown_settings(path: str, text: str) -> Iterator[Notice]:
    if not re.search(r"\.(?:network|netdev)(?:\.d/[^/]+\.conf)?$", path):
        return
    for entry in unit_file.entries(text):
        section = entry.section
        key = entry.key
        if section.startswith("X-") or key.startswith("X-"):
            continue
        known = accepted(section)
        if entry.kind is unit_file.Kind.SECTION and not known:
            what = f"the section [{section}]"
            advice = did_you_mean(misspelling_of(section, KEYS))
        elif key and known and key not in known:
            what = f"{key}= under [{section}]"
            advice = did_you_mean(misspelling_of(key, sorted(known)))
        else:
            continue
        yield about_file(path, f"systemd-networkd ignores {what} in {path}{advice}", key or section)


def _unmonitored_bond(path: str, setup: ProvisionedMachine) -> Iterator[Notice]:
    if not path.endswith(".netdev"):
        return
    parts = sorted(name for name in setup.texts if name == path or name.startswith(f"{path}.d/"))
    settings = unit_file.settings("\n".join(setup.texts[name] for name in parts))
    bond = settings.get("Bond", {})
    has_interval = "MIIMonitorSec" in bond or "ARPIntervalSec" in bond
    is_monitored = has_interval or bond.get("Mode") in _ALWAYS_MONITORED
    if settings.get("NetDev", {}).get("Kind") == "bond" and not is_monitored:
        message = f"the bond of {path} would never fail over: add MIIMonitorSec=100ms under [Bond]"
        yield about_file(path, message, "Kind")


def _key_files(path: str, text: str, setup: ProvisionedMachine) -> Iterator[Notice]:
    """Yield the private and preshared keys that systemd-networkd cannot read."""
    machine = setup.machine
    user = machine.accounts.users.get("systemd-network")
    for entry in unit_file.entries(text):
        if not (user and entry.key.endswith("KeyFile") and entry.value.startswith("/")):
            continue
        if setup.lacks(entry.value):
            reason = f"{entry.value} does not exist"
        elif obstacle := machine.obstacle(user, entry.value, os.R_OK):
            reason = f"it may not read {obstacle}: give the group {user.name} access"
        else:
            continue
        yield about_file(path, f"systemd-networkd ignores {path}: {reason}", entry.key)
