"""Interpretation of the `[X-Fleet]` section: constraints, resource requests and failure policy.

`After=` and `Wants=` in `[Unit]` are read here too, because they may name units on other machines.

The keys of fleet 1.0, including their legacy spellings, keep their meaning. `lint` warns about
settings that fleet 1.0 silently ignored. The remaining keys are extensions. Keys are
case-insensitive.

A *generated* unit is one that `fleetctl run` or `gear deploy --fleet` has written.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from fnmatch import fnmatchcase
from typing import TypeVar

from services.fleet.architecture import misspelling
from services.fleet.model import Affinity, CutOff, Data, Option, Requirements, Resources
from services.fleet.unit import quantities, service, variables, volumes
from services.fleet.unit.errors import UnitError
from services.fleet.unit.metadata import merged_pairs
from services.fleet.unit.names import Name
from services.fleet.unit.text import joined
from services.lib.text.sizes import parse_size

SECTION = "X-Fleet"

T = TypeVar("T")

_SPELLINGS = {
    "MachineID": ("MachineID", "X-ConditionMachineID", "X-ConditionMachineBootID"),
    "MachineOf": ("X-ConditionMachineOf", "MachineOf"),
    "MachineMetadata": ("X-ConditionMachineMetadata", "MachineMetadata"),
    "Conflicts": ("X-Conflicts", "Conflicts"),
}
"""The accepted spellings of each key.

If a unit uses several, their values are read in this order.
"""
KEYS = (
    "MachineID", "MachineOf", "MachineMetadata", "Conflicts", "Global", "Replaces",
    "CPU", "Memory", "Disk", "Ports", "Spread", "Pack", "Prefer", "Avoid",
    "CutOff", "SingleWriter", "RunOnce", "Data",
    "PortNames", "HealthCheck", "HealthCheckInterval",
)  # fmt: skip
_KNOWN = {
    spelling.lower(): (key, rank)
    for key in KEYS
    for rank, spelling in enumerate(_SPELLINGS.get(key, (key,)))
}
"""Maps each lowercase spelling to its canonical key and its position in `_SPELLINGS`."""
_INCOMPATIBLE = (
    ("MachineID", ("MachineOf", "Conflicts", "Global", "Replaces")),
    ("Global", ("MachineOf", "Replaces", "RunOnce")),
    ("Conflicts", ("Replaces",)),
    ("Spread", ("Pack", "Global")),
)
"""Pairs of a key and the keys that it cannot be combined with."""


_NO_REQUIREMENTS = Requirements()


def is_fleet_option(option: Option) -> bool:
    """Return whether an option is in the `[X-Fleet]` section."""
    return option.section == SECTION or option.section.lower() == SECTION.lower()


class OptionError(UnitError):
    """An `[X-Fleet]` option that has an invalid value or contradicts another option."""

    def __init__(self, option: Option, hint: str, message: str = "") -> None:
        default_message = f"{option.name}={option.value} in [{option.section}] is invalid"
        super().__init__(message or default_message, hint)
        self.option = option


class _Section:
    """The `[X-Fleet]` values grouped by canonical key, with specifiers expanded."""

    def __init__(self, name: Name, options: Iterable[Option]) -> None:
        self._by_key: dict[str, list[tuple[int, Option, str]]] = {}
        """For each value: the rank of its key's spelling, its option, and the value itself."""
        for option in options:
            if not is_fleet_option(option):
                continue
            if name.is_template and "%" in option.value:
                continue  # Specifiers can only be expanded for an instance.
            key, rank = _KNOWN.get(option.name.lower(), ("", 0))
            if not key:
                continue
            rows = [(rank, option, name.expand(value)) for value in values(joined(option.value))]
            self._by_key.setdefault(key, []).extend(rows)
        for key in _SPELLINGS.keys() & self._by_key.keys():
            self._by_key[key].sort(key=lambda row: row[0])

    @property
    def used(self) -> set[str]:
        """The keys that have at least one non-empty value."""
        return {key for key, rows in self._by_key.items() if any(value for _, _, value in rows)}

    def pairs(self, key: str) -> list[tuple[Option, str]]:
        """Return the values of `key`, each paired with the option that it came from."""
        return [(option, value) for _, option, value in self._by_key.get(key, ())]

    def all(self, key: str) -> tuple[str, ...]:
        """Return the non-empty values of `key`."""
        return tuple(value for _, value in self.pairs(key) if value)

    def words(self, key: str) -> tuple[str, ...]:
        """Return the values of `key`, split at whitespace."""
        return tuple(word for value in self.all(key) for word in value.split())

    def last(self, key: str, read: Callable[[str], T], default: T) -> T:
        """Return the last value of `key`, converted by `read`.

        Raises OptionError if any is invalid.
        """
        result = default
        for option, value in self.pairs(key):
            try:
                result = read(value) if value else default
            except ValueError as error:
                raise OptionError(option, str(error)) from error
        return result


def dependencies(
    name: Name, options: Iterable[Option], key: str, section: str = "Unit"
) -> tuple[str, ...]:
    """Return the unit names listed under `key`, such as `After`. An empty value resets the list."""
    names: dict[str, None] = {}
    for option in options:
        if option.name == key and option.section == section and not name.is_template:
            words = name.expand(joined(option.value)).split()
            names = {**names, **dict.fromkeys(words)} if words else {}
    return tuple(names)


def requirements(name: Name, options: Sequence[Option]) -> Requirements:
    """Parse a unit's scheduling requirements.

    Raises:
        UnitError: a value is invalid, or two options contradict each other.
    """
    section = _Section(name, options)
    after = dependencies(name, options, "After")
    is_job = service.is_job(options)
    visible_data = volumes.data(options)  # What the unit's systemd settings show.
    variables_id = variables.id_in(options)
    if not (section.used or after or is_job or visible_data or variables_id):
        return _NO_REQUIREMENTS
    _check_compatible(section)
    _check_peers(section)
    metadata: dict[str, set[str]] = {}
    for value in section.all("MachineMetadata"):
        for key, allowed in _metadata(value):
            metadata.setdefault(key, set()).add(allowed)
    cut_off = _cut_off(section)
    data = section.last("Data", _parse_data, None) or _implied_data(cut_off, visible_data)
    # By default, a unit with local data waits for its machine. A hand-written unit without `Data=`
    # is the exception, and fails over as in fleet 1.0.
    if _lacks_policy(section, options) and data is Data.LOCAL:
        cut_off = CutOff.STAY
    # Instances that would write to the same volume are kept on different machines, unless the
    # author has chosen their machines with one of these options.
    is_pinned = not section.used.isdisjoint(("MachineID", "MachineOf")) or _is_global(section)
    may_share = "@" in name.full and data is Data.LOCAL and not is_pinned
    return Requirements(
        machine=next(iter(section.all("MachineID")), ""),
        machine_of=section.all("MachineOf"),
        metadata={key: frozenset(allowed) for key, allowed in metadata.items()},
        conflicts=tuple(_glob(word) for word in section.words("Conflicts")),
        replaces=tuple(_glob(value) for value in section.all("Replaces")),
        is_global=_is_global(section),
        resources=Resources(
            section.last("CPU", quantities.cpus, 0.0),
            section.last("Memory", parse_size, 0),
            section.last("Disk", parse_size, 0),
            frozenset[int]().union(*_ports(section)),
        ),
        affinities=tuple(_affinities(section)),
        spread=section.last("Spread", str, ""),
        pack=section.last("Pack", quantities.boolean, False),
        cut_off=cut_off,
        data=data,
        shares_volume=may_share and volumes.has_common_name(options),
        variables=variables_id,
        after=after,
        run_once=not _is_global(section) and section.last("RunOnce", quantities.boolean, is_job),
    )


def relies_on_defaults(name: Name, options: Sequence[Option]) -> bool:
    """Return whether a generated unit says nothing about its data or about failover."""
    section = _Section(name, options)
    return "Data" not in section.used and _lacks_policy(section, options)


def without_unchecked(options: Iterable[Option]) -> list[Option]:
    """Return the options without those that older releases stored unchecked."""
    unchecked = ("runonce", "data")
    return [o for o in options if not (is_fleet_option(o) and o.name.lower() in unchecked)]


def lint(options: Iterable[Option]) -> Iterator[str]:
    """Yield a warning for each `[X-Fleet]` setting that has no effect."""
    for option in filter(is_fleet_option, options):
        key, _ = _KNOWN.get(option.name.lower(), ("", 0))
        if not key:
            suggestion = _suggestion(option)
            yield f'unrecognized requirement in [X-Fleet] section: "{option.name}"{suggestion}'
        elif key == "MachineMetadata":
            yield from _lint_metadata(option)
        elif key in ("Prefer", "Avoid"):
            yield from _lint_affinity(key, option)
        elif key == "Conflicts":
            yield from _lint_conflicts(option)


def _lint_metadata(option: Option) -> Iterator[str]:
    for value in values(option.value):
        if not _metadata(value):
            yield f'MachineMetadata={value} has no effect: expected "key=value"'
        for pair in _metadata(value):
            if warning := _pair_warning(*pair):
                yield f"MachineMetadata={value} matches no machine: {warning}"


def _lint_affinity(key: str, option: Option) -> Iterator[str]:
    for word in option.value.replace('"', " ").split():
        metadata_key, _, metadata_value = word.partition("=")
        if warning := _pair_warning(metadata_key, metadata_value):
            yield f"{key}={word} matches no machine: {warning}"


def _lint_conflicts(option: Option) -> Iterator[str]:
    wrong = set(option.value) & set(",;")
    if wrong and "[" not in option.value:  # A glob's character class may list them.
        yield f'Conflicts={option.value} has "{min(wrong)}": separate names with spaces'


def _pair_warning(key: str, value: str) -> str:
    return merged_pairs(key, value, separator="spaces") or misspelling(key, value)


def _suggestion(option: Option) -> str:
    from difflib import get_close_matches

    matches = get_close_matches(option.name.lower(), _KNOWN, n=1)
    if not matches:
        return ""
    key, _ = _KNOWN[matches[0]]
    return f" (did you mean {key}?)"


def values(line: str) -> list[str]:
    """Split an option value into its double-quoted items. An unquoted value is a single item."""
    if not (line.startswith('"') and line.endswith('"')):
        return [line]
    items = [""]
    quoted = False
    for character in line:
        if character == '"':
            quoted = not quoted
        elif character == " " and not quoted:
            items.append("")
        else:
            items[-1] += character
    return [value for value in items if value]


def _metadata(text: str) -> list[tuple[str, str]]:
    """Parse one or more space-separated `key=value` pairs.

    The text is split only if each word is a pair, so `site=New York` is one pair. Like fleet 1.0,
    ignore malformed pairs.
    """
    words = text.split()
    several = text.count("=") > 1 and all("=" in word for word in words)
    pairs = (word.partition("=") for word in (words if several else [text]))
    return [
        (key.strip(), value.strip()) for key, _, value in pairs if key.strip() and value.strip()
    ]


def _glob(pattern: str) -> str:
    """Translate Go's negated character class, `[^...]`, to the shell's `[!...]`."""
    return pattern.replace("[^", "[!")


def _is_global(section: _Section) -> bool:
    return section.last("Global", lambda text: text.lower() in quantities.TRUE_VALUES, False)


def _check_compatible(section: _Section) -> None:
    used = section.used
    if not _is_global(section):
        used.discard("Global")
    for key, incompatible in _INCOMPATIBLE:
        for other in incompatible:
            if {key, other} <= used:
                option, _ = section.pairs(other)[0]
                message = f"{key} cannot be used with {other}"
                raise OptionError(option, "remove one of the two", message)


def _check_peers(section: _Section) -> None:
    """Raise OptionError if the unit must run beside one that it conflicts with or replaces."""
    for kind, key in (("conflict", "Conflicts"), ("replace", "Replaces")):
        for pattern in map(_glob, section.words(key)):
            for option, peer in section.pairs("MachineOf"):
                if fnmatchcase(peer, pattern):
                    message = f'unresolvable requirements: peer "{peer}" matches {kind} "{pattern}"'
                    raise OptionError(option, "remove one of the two", message)


def _ports(section: _Section) -> Iterator[frozenset[int]]:
    for option, value in section.pairs("Ports"):
        try:
            yield quantities.ports(value)
        except ValueError as error:
            raise OptionError(option, str(error)) from error


def _affinities(section: _Section) -> Iterator[Affinity]:
    for key, sign in (("Prefer", 1), ("Avoid", -1)):
        for option, text in section.pairs(key):
            pair, _, weight = text.rpartition(" ")
            if not (pair and weight.isdecimal()):
                pair = text
                weight = "1"
            name, equals, value = pair.strip().partition("=")
            if not (name and equals and value):
                raise OptionError(option, "expected KEY=VALUE [WEIGHT], such as disk=ssd 10")
            yield Affinity(name, value, sign * int(weight))


def _parse_cut_off(text: str) -> CutOff | None:
    try:
        return CutOff(text.lower())
    except ValueError:
        raise ValueError(f"expected one of {', '.join(CutOff)}") from None


def _cut_off(section: _Section) -> CutOff:
    policy = section.last("CutOff", _parse_cut_off, None)
    if not section.last("SingleWriter", quantities.boolean, False):
        return policy or CutOff.KEEP
    if policy is CutOff.KEEP:
        option, _ = section.pairs("CutOff")[0]
        raise OptionError(option, "SingleWriter=true requires CutOff=stop or CutOff=stay")
    return policy or CutOff.STAY


def _lacks_policy(section: _Section, options: Sequence[Option]) -> bool:
    """Return whether a unit's failover policy is left to be derived from its data.

    That applies to a unit that is generated or has `Data=`, unless it is global, or sets `CutOff=`
    or `SingleWriter=`.
    """
    has_policy = not section.used.isdisjoint(("CutOff", "SingleWriter")) or _is_global(section)
    return not has_policy and ("Data" in section.used or bool(volumes.generated_image(options)))


def _parse_data(text: str) -> Data | None:
    if text.lower() not in (Data.LOCAL, Data.SHARED, Data.DISPOSABLE):
        raise ValueError("expected one of local, shared, disposable")
    return Data(text.lower())


def _implied_data(cut_off: CutOff, visible: Data) -> Data:
    """Return where a unit without `Data=` keeps its data.

    `CutOff=stop` implies shared storage, and `stay` a local disk. Otherwise the result is
    `visible`, which is what the unit's systemd settings show.
    """
    return {CutOff.STOP: Data.SHARED, CutOff.STAY: Data.LOCAL}.get(cut_off, visible)
