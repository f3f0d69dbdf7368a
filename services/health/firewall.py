"""Finds firewall rules that have disappeared, or that would not load at the next boot.

Rules come from nftables.service, from iptables-restore.service, from podman and from fleet. For
each, `_expected` names the chains that should have rules. A chain that is now empty or missing, as
after `nft flush ruleset`, is a problem. Single rules are not compared.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from pathlib import Path

from services.health import system
from services.lib import proc
from services.lib.machine.problems import Problem
from services.lib.systemd import systemctl

_LOADED = "run/strake/firewall-rules"
"""The ruleset just after nftables.service last loaded or flushed it."""
_ENABLED = "etc/systemd/system/sysinit.target.wants/nftables.service"
_HIDES_USER_DATA = "run/systemd/units/invocation:fleet-hide-user-data.service"
"""Exists while fleet-hide-user-data.service is active. Its rules guard the cloud's user data."""
_PODMAN = "run/containers/networks/firewall"
"""Where podman's network backend, netavark, records its firewall driver and its port rules."""
_TABLE = r"(?ms)^table (\w+ \S+) \{(.*?)^\}"
"""A table in nft's output. The groups are its family and name (`inet filter`), and its body."""
_CHAIN = r"(?ms)^\tchain (\S+) \{(.*?)^\t\}"
"""A chain in the body of a table. The groups are its name and its body."""
_HAS_RULE = r"(?m)^\t\t(?!type \w+ hook |comment )\S"
"""A line in a chain, other than its comment and its `type filter hook input priority 0`."""
_INCLUDE = r'(?m)^\s*include\s+"([^"]+)"'
_MAX_CHAINS = 20
"""The number of chains that are checked in each table.

Each chain takes one call of nft. The whole ruleset is not listed instead, because it can be huge.
"""


def is_needed(root: Path) -> bool:
    """Return whether a unit has loaded rules, or one of root's containers has a network."""
    return (
        any(os.path.lexists(root / path) for path in (_LOADED, _ENABLED, _HIDES_USER_DATA))
        or any(_iptables_families(root))
        or any(root.glob("run/netns/netns-*"))
    )


def collect(root: Path) -> Iterator[Problem]:
    """Yield a problem if a chain that had rules is empty or missing."""
    for unit, what, chain in _expected(root):
        argv = ("nft", "--terse", "list", "chain", *chain.split())
        if not re.search(_HAS_RULE, proc.run(argv, check=False, timeout=system.TIMEOUT_S).text):
            hint = f"load them again: sudo systemctl reload-or-restart {unit}"
            yield Problem("firewall", f"the firewall rules {what} are gone", hint, "critical", unit)
    if os.path.lexists(root / _ENABLED):
        if not systemctl.is_active("nftables.service"):
            hint = "start it, or disable it if you do not want it: sudo systemctl start nftables"
            yield Problem("firewall", "nftables.service is enabled, but not active", hint)
        yield from _rejected("nftables.service", "/usr/lib/strake/firewall check")
    for family in _iptables_families(root):
        program = f"{family}tables-restore"
        test = f"{program} --test /var/lib/{family}tables/rules-save"
        yield from _rejected(f"{program}.service", test)


def _rejected(unit: str, test: str) -> Iterator[Problem]:
    """Yield a problem if the command `test` finds that the rule files of a unit are invalid."""
    # A higher exit status means that the test could not be carried out, and is ignored.
    if proc.run(test.split(), check=False, timeout=system.TIMEOUT_S).returncode in (1, 2):
        message = f"the rules of {unit} are invalid, so the next boot has no firewall"
        yield Problem("firewall", message, f"see why: sudo {test}", "critical")


def _expected(root: Path) -> Iterator[tuple[str, str, str]]:
    """Yield each chain that should have rules, as (unit, description, chain).

    The unit loads the rules again, and the description completes "the firewall rules ... are gone".
    The chain is written as nft takes it, such as `inet filter input`.
    """
    for chain in _nftables_chains(root):
        yield "nftables.service", "of nftables.service", chain
    for family in _iptables_families(root):
        unit = f"{family}tables-restore.service"
        for chain in _iptables_chains(root, family):
            yield unit, f"of {unit}", chain
    if os.path.lexists(root / _HIDES_USER_DATA):
        yield "fleet-hide-user-data.service", "for the user data", "inet fleet-user-data metadata"
    uses_nftables = _text(root / _PODMAN / "firewall-driver") == "nftables"
    if uses_nftables and any(root.glob(f"{_PODMAN}/ports/*")):
        yield "podman-firewall.service", "of podman's containers", "inet netavark POSTROUTING"


def _nftables_chains(root: Path) -> Iterator[str]:
    # The recorded ruleset also has the tables of other programs, such as podman. A chain counts as
    # the owner's if both its name and its table's name occur in the owner's rule files.
    own_words = _words_of_rule_files(root)
    for table, body in re.findall(_TABLE, _text(root / _LOADED)):
        # Packets enter through the chains that have a hook, so the limit must not cut those off.
        hooked_first = sorted(re.findall(_CHAIN, body), key=lambda chain: " hook " not in chain[1])
        _family, table_name = table.split()
        for name, rules in hooked_first[:_MAX_CHAINS]:
            is_owners = table_name in own_words and name in own_words
            if is_owners and re.search(_HAS_RULE, rules):
                yield f"{table} {name}"


def _iptables_chains(root: Path, family: str) -> Iterator[str]:
    # In rules-save, each table begins with a line such as `*filter`, and a rule such as `-A
    # INPUT -j DROP` names its chain.
    saved_rules = _text(root / f"var/lib/{family}tables/rules-save")
    _preamble, *sections = re.split(r"(?m)^\*", saved_rules)
    for section in sections:
        chains = dict.fromkeys(re.findall(r"(?m)^[^#\n]*?-A (\S+)", section))
        for name in list(chains)[:_MAX_CHAINS]:
            table_name = section.split()[0]
            yield f"{family} {table_name} {name}"


def _words_of_rule_files(root: Path) -> set[str]:
    """Return all words in the owner's nftables.conf, and in the files that it includes."""
    words: set[str] = set()
    paths = [root / "etc/nftables.conf", root / "etc/sysconfig/nftables.conf"]
    for path in paths:  # The list grows by the included files.
        text = _text(path)
        words.update(re.findall(r"[A-Za-z_][\w.-]*", text))
        for pattern in re.findall(_INCLUDE, text):
            included = root.glob(os.path.join("/etc", pattern).lstrip("/"))
            paths += [found for found in included if found not in paths]
    return words


def _iptables_families(root: Path) -> Iterator[str]:
    """Yield "ip" if iptables-restore.service is enabled, and "ip6" for ip6tables-restore."""
    for family in ("ip", "ip6"):
        link = f"etc/systemd/system/basic.target.wants/{family}tables-restore.service"
        if os.path.lexists(root / link):
            yield family


def _text(path: Path) -> str:
    return path.read_text(errors="replace").strip() if path.is_file() else ""
