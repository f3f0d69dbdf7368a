"""The table `[qualification]` of `keyring.toml`: what a release needs to enter a channel.

    [qualification]
    checks = "short"            # or "long": every check of the channel

    [qualification.beta]        # optional, and likewise for stable and a brand's own channels
    also = ["upgrade-previous"] # further checks of the long list
    days = 2                    # days in the previous channel
    rebuilders = 1              # trusted keys that reproduced every artifact

    [[qualification.check]]     # optional: a check of the brand's own
    name = "till"
    command = ["checks/till.sh", "{release}"]
    channel = "beta"            # the first channel that requires it
    timeout_minutes = 60
    max_age_days = 2            # optional: a pass expires

A channel also requires the checks and the rebuilders of the channels before it. A brand's own
channel comes after stable.
"""

import os
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from services.lib.text import toml
from services.lib.text.toml import StringFormat, Table
from services.lib.trust.layout import CHANNELS

SHORT, LONG = LISTS = ("short", "long")
ALL, DAYS, REBUILDERS = RESERVED = ("all", "days", "rebuilders")
"""Names that no check may have, because `--waive NAME` gives them a meaning of their own."""
EXEMPT = ("alpha",)
"""The channels that require nothing of a release. All others do, including a brand's own."""
GATED = tuple(channel for channel in CHANNELS if channel not in EXEMPT)
FIELDS = ("release", "previous", "repository", "root", "channel", "brand", "version")
"""The placeholders that the command of a brand's own check may use."""
FIELD = re.compile(r"(?<!\$)\{([a-z]+)\}")
"""Matches a placeholder in a command, such as `{release}`, but not a shell's `${name}`."""

_NAME = StringFormat("[a-z][a-z0-9-]{0,63}", "lowercase letters, digits and hyphens")
_LIST = StringFormat("|".join(LISTS), " or ".join(LISTS))
_MAX_DAYS = 3650
_SCRIPTS = (".sh", ".bash", ".py", ".js", ".pl", ".rb")


@dataclass(frozen=True, slots=True)
class ChannelRules:
    """What a channel requires besides the list of checks."""

    also: tuple[str, ...] = ()
    days: int = 0
    rebuilders: int = 0


@dataclass(frozen=True, slots=True)
class OwnCheck:
    """A brand's own check. Its command runs in the brand's directory.

    Attributes:
        channel: the first channel that requires the check. All later channels require it too.
        max_age_days: the age at which a pass expires, or 0 if it never does.
    """

    name: str
    command: tuple[str, ...]
    channel: str = GATED[0]
    timeout_minutes: int = 60
    max_age_days: int = 0

    @property
    def paths(self) -> list[str]:
        """The words of the command that may name a file, relative to the brand's directory.

        An argument may be a path, or a shell command with a path in it. So the result has each
        whole argument, and also each of its words. For `["sh", "-c", "checks/till.sh --fast"]`, it
        includes checks/till.sh. Absolute paths are left out.
        """
        words = re.findall(r"[\w./+-]+", " ".join(self.command))
        return sorted({w for w in (*words, *self.command) if not w.startswith("/")})

    def programs(self, brand: Path) -> list[str]:
        """Return the scripts and executables that the command names in a brand's directory."""
        found = (name for name in self.paths if os.path.isfile(brand / name))
        return [
            name for name in found if name.endswith(_SCRIPTS) or os.access(brand / name, os.X_OK)
        ]


@dataclass(frozen=True, slots=True)
class QualificationPolicy:
    """The content of `[qualification]`."""

    checks: str = SHORT
    channels: Mapping[str, ChannelRules] = field(default_factory=dict)
    own: tuple[OwnCheck, ...] = ()

    def rules(self, channel: str) -> ChannelRules:
        """Return a channel's rules, including what it inherits from the channels before it.

        The further checks and the rebuilders are inherited. The days are not.
        """
        chain = [self.channels.get(name, ChannelRules()) for name in _up_to(channel)]
        also = tuple(dict.fromkeys(name for rules in chain for name in rules.also))
        return ChannelRules(also, chain[-1].days, max(rules.rebuilders for rules in chain))

    def own_checks(self, channel: str) -> tuple[OwnCheck, ...]:
        """Return the brand's own checks that a channel requires."""
        return tuple(check for check in self.own if check.channel in _up_to(channel))

    def render(self) -> Iterator[str]:
        """Yield the policy as lines of TOML."""
        yield "# What a release needs to enter beta and stable. The list is short or long."
        yield from ("[qualification]", f"checks = {toml.quote(self.checks)}", "")
        for channel, rules in self.channels.items():
            yield from (f"[qualification.{channel}]", f"also = {_array(rules.also)}")
            yield from (f"days = {rules.days}", f"rebuilders = {rules.rebuilders}", "")
        for check in self.own:
            yield from ("[[qualification.check]]", f"name = {toml.quote(check.name)}")
            yield from (f"command = {_array(check.command)}", f'channel = "{check.channel}"')
            if check.max_age_days:
                yield f"max_age_days = {check.max_age_days}"
            yield from (f"timeout_minutes = {check.timeout_minutes}", "")


def parse_policy(table: Table, lines: Sequence[str] = ()) -> QualificationPolicy:
    """Read `[qualification]`. `lines` are the brand's own channels. Raises the table's error."""
    gated = (*GATED, *lines)
    checks = table.string("checks", _LIST)
    table.ignore(*gated)
    channels = {name: _rules(table.table(name)) for name in gated if name in table}
    own = tuple(_own_check(row, gated) for row in table.table_array("check", "name"))
    names = [check.name for check in own]
    for name in names:
        if names.count(name) > 1:
            table.fail(f"two checks are named {name}")
    return QualificationPolicy(checks, channels, own)


def _rules(table: Table) -> ChannelRules:
    rules = ChannelRules(
        table.strings("also", _NAME, default=()),
        table.integer("days", default=0),
        table.integer("rebuilders", default=0),
    )
    if rules.days > _MAX_DAYS:
        table.fail(f"days = {rules.days} must be at most {_MAX_DAYS}")
    return rules


def _own_check(row: Table, gated: Sequence[str]) -> OwnCheck:
    channel = StringFormat("|".join(gated), " or ".join(gated))
    check = OwnCheck(
        row.string("name", _NAME),
        row.strings("command", StringFormat(r"[^\0]*", "text without a null character")),
        row.string("channel", channel, default=GATED[0]),
        row.integer("timeout_minutes", minimum=1, default=60),
        row.integer("max_age_days", minimum=1, default=0),
    )
    if check.max_age_days > _MAX_DAYS:
        row.fail(f"max_age_days must be at most {_MAX_DAYS}")
    if check.name in RESERVED:
        row.fail(f"the name {check.name} is reserved for waivers", "choose another name")
    if not check.command or not check.command[0]:
        row.fail("command is empty", 'write it as ["program", "argument"]')
    for name in (name for word in check.command for name in FIELD.findall(word)):
        if name not in FIELDS:
            row.fail(f"command has the unknown field {{{name}}}", f"known: {', '.join(FIELDS)}")
    return check


def _up_to(channel: str) -> tuple[str, ...]:
    """Return a channel and those before it, in order. A brand's own channel follows stable."""
    if channel not in CHANNELS:
        return (*CHANNELS, channel)
    return CHANNELS[: CHANNELS.index(channel) + 1]


def _array(words: Iterable[str]) -> str:
    return f"[{', '.join(map(toml.quote, words))}]"
