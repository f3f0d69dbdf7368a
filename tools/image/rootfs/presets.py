"""An offline implementation of `systemctl preset-all` (see systemd.preset(5)).

Preset rules are applied to the [Install] section of every unit. The result maps the path of each
symlink, relative to the unit directory (`multi-user.target.wants/x.service`), to its unit file.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from fnmatch import fnmatchcase

from services.lib.systemd import unit_file
from tools.image.errors import DataError

_DIRECTORIES = {"WantedBy": "wants", "RequiredBy": "requires", "UpheldBy": "upholds"}
_KEYS = {*_DIRECTORIES, "Also", "Alias", "DefaultInstance"}
_SPECIFIER = re.compile(r"%(.)")


@dataclass(frozen=True, slots=True)
class Rule:
    """A line of a preset file: an action for the units that match a pattern."""

    action: str
    pattern: str
    instances: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Install:
    """The [Install] section of a unit and its drop-ins.

    `wanted` has a pair for each unit in WantedBy=, RequiredBy= and UpheldBy=. For example,
    `WantedBy=multi-user.target` gives `("wants", "multi-user.target")`.
    """

    wanted: tuple[tuple[str, str], ...] = ()
    also: tuple[str, ...] = ()
    alias: tuple[str, ...] = ()
    default_instance: str = ""

    @property
    def has_effect(self) -> bool:
        return bool(self.wanted or self.also or self.alias)


def parse_presets(files: Mapping[str, str]) -> tuple[Rule, ...]:
    """Parse preset files, given as contents by file name. Return the rules in precedence order.

    Raises:
        DataError: a line is not a valid rule.
    """
    rules = []
    for name in sorted(files):
        for line_number, line in enumerate(files[name].splitlines(), 1):
            words = line.split()
            if not words or words[0][0] in "#;":
                continue
            if words[0] not in ("enable", "disable", "ignore") or len(words) < 2:
                raise DataError(f"{name}:{line_number}: invalid preset rule: {line.strip()}")
            rules.append(Rule(words[0], words[1], tuple(words[2:])))
    return tuple(rules)


def decide(rules: Iterable[Rule], unit: str) -> tuple[bool, tuple[str, ...]]:
    """Return whether a unit is enabled and, for a template, the instances to enable.

    The first matching rule wins. As in systemd, a unit that matches no rule is enabled.
    """
    for rule in rules:
        if fnmatchcase(unit, rule.pattern):
            return rule.action == "enable", rule.instances
    return True, ()


def parse_install(texts: Iterable[str], name: str, *, is_strict: bool = True) -> Install:
    """Parse the [Install] section of a unit file followed by its drop-ins.

    Assignments append to a list, and an empty assignment resets it.

    Raises:
        DataError: `is_strict` is set, and a key is unknown. Without `is_strict`, an unknown key is
            ignored, as systemd does.
    """
    lists: dict[str, list[str]] = {key: [] for key in _KEYS}
    for key, words in _assignments(texts):
        if key in _KEYS:
            lists[key] = [*lists[key], *words] if words else []
        elif is_strict:
            raise DataError(f"{name}: [Install] has an unknown key {key}")
    return Install(
        wanted=tuple((kind, word) for key, kind in _DIRECTORIES.items() for word in lists[key]),
        also=tuple(lists["Also"]),
        alias=tuple(lists["Alias"]),
        default_instance=lists["DefaultInstance"][-1] if lists["DefaultInstance"] else "",
    )


def _assignments(texts: Iterable[str]) -> Iterator[tuple[str, list[str]]]:
    """Yield the key and the words of each line in an [Install] section."""
    for text in texts:
        for entry in unit_file.entries(text):
            # A line without `=` has no key. It is the section's header, which is skipped, or else
            # is treated as an unknown key. Keys that begin with `X-` are for other programs.
            key = entry.key or entry.line
            if entry.section == "Install" and not key.startswith(("[", "X-")):
                yield key, entry.value.split()


@dataclass(slots=True)
class _Enabler:
    units: Mapping[str, Install]
    links: dict[str, str] = field(default_factory=dict)
    done: set[str] = field(default_factory=set)

    def enable(self, unit: str, source: str) -> None:
        """Add the symlinks of `unit`. `source` is its unit file, or the template of an instance."""
        install = self.units.get(source)
        if unit in self.done or install is None:
            return
        self.done.add(unit)
        name, _, suffix = unit.rpartition(".")
        stem, at_sign, instance = name.partition("@")
        # A template such as getty@.service is enabled as its DefaultInstance=. If it has none,
        # only Alias= and Also= apply.
        if at_sign and not instance:
            instance = install.default_instance
            unit = f"{stem}@{instance}.{suffix}"
        is_template = at_sign and not instance
        if not is_template:
            for kind, target in install.wanted:
                target = _expand_specifiers(target, unit, stem, instance)
                self._link(f"{target}.{kind}/{unit}", source)
        for alias in install.alias:
            alias = _expand_specifiers(alias, unit, stem, instance)
            if alias not in (unit, source):
                self._link(alias, source)
        for other in install.also:
            other = _expand_specifiers(other, unit, stem, instance)
            self.enable(other, other if other in self.units else template(other))

    def _link(self, path: str, unit: str) -> None:
        taken = self.links.setdefault(path, unit)
        if taken != unit:
            raise DataError(
                f"{taken} and {unit} both install the symlink {path}",
                "disable one of them in a preset",
            )


def template(unit: str) -> str:
    """Return the template of an instance (`getty@tty1.service` → `getty@.service`), or `unit`."""
    name, dot, suffix = unit.rpartition(".")
    stem, at, _ = name.partition("@")
    return f"{stem}@{dot}{suffix}" if at else unit


def _expand_specifiers(text: str, unit: str, prefix: str, instance: str) -> str:
    name = unit.rpartition(".")[0]
    values = {"i": instance, "j": prefix.rpartition("-")[2], "n": unit, "N": name, "p": prefix}

    def value(match: re.Match[str]) -> str:
        letter = match.group(1)
        if letter == "%":
            return "%"
        if letter not in values:
            raise DataError(
                f"{unit}: [Install] uses %{letter}, which cannot be expanded at build time"
            )
        return values[letter]

    return _SPECIFIER.sub(value, text)


def links(units: Mapping[str, Install], rules: Iterable[Rule]) -> dict[str, str]:
    """Return the symlinks that `systemctl preset-all` would create, as unit file names by path.

    A rule may also name an instance of a template directly (`enable getty@tty1.service`).

    Args:
        units: the [Install] section of every unit file, including templates but excluding aliases
            and masked units.
        rules: the result of `parse_presets`.

    Raises:
        DataError: two units install the same symlink, or a specifier cannot be expanded.
    """
    enabler = _Enabler(units)
    ordered = tuple(rules)
    for unit in sorted({*units, *_named_instances(ordered, units)}):
        enabled, instances = decide(ordered, unit)
        # An instance that a rule names, such as getty@tty1.service, has no file of its own.
        if unit not in units and enabled:
            enabler.enable(unit, template(unit))
            continue
        if not enabled or not units[unit].has_effect:
            continue
        name, _, suffix = unit.rpartition(".")
        if name.endswith("@") and instances:  # as in `enable getty@.service tty1 tty2`
            for instance in instances:
                enabler.enable(f"{name}{instance}.{suffix}", unit)
        else:
            enabler.enable(unit, unit)
    return dict(sorted(enabler.links.items()))


def _named_instances(rules: Iterable[Rule], units: Mapping[str, Install]) -> set[str]:
    """Return the instances of templates that rules name directly, such as getty@tty1.service."""
    return {
        rule.pattern
        for rule in rules
        if rule.pattern not in units and "@" in rule.pattern and template(rule.pattern) in units
    }
