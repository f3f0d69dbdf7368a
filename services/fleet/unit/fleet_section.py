"""The section `[X-Fleet]`: where a unit may run, what it takes, and what becomes of it.

`After=` and `Wants=` of `[Unit]` count too: they may name units of other machines.

Keys of fleet 1.0, with all their old spellings, mean what they meant there; what it let pass
without a word is told by `doubts`. The other keys are ours. Letter case does not matter.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from fnmatch import fnmatchcase
from typing import TypeVar

from services.fleet.model import CutOff, Need, Option, Requirements, Wish
from services.fleet.unit import quantities
from services.fleet.unit.errors import UnitError
from services.fleet.unit.names import Name

SECTION = "X-Fleet"

T = TypeVar("T")

_SPELLINGS = {
    "MachineID": ("MachineID", "X-ConditionMachineID", "X-ConditionMachineBootID"),
    "MachineOf": ("X-ConditionMachineOf", "MachineOf"),
    "MachineMetadata": ("X-ConditionMachineMetadata", "MachineMetadata"),
    "Conflicts": ("X-Conflicts", "Conflicts"),
}
"""Where several are used, their values count in this order."""
KEYS = (
    *("MachineID", "MachineOf", "MachineMetadata", "Conflicts", "Global", "Replaces"),
    *("CPU", "Memory", "Disk", "Ports", "Spread", "Pack", "Prefer", "Avoid"),
    *("CutOff", "SingleWriter"),
)
_KNOWN = {
    old.lower(): (key, rank) for key in KEYS for rank, old in enumerate(_SPELLINGS.get(key, (key,)))
}
"""From a spelling to its key, and its place among the spellings of that."""
_APART = (
    ("MachineID", ("MachineOf", "Conflicts", "Global", "Replaces")),
    ("Global", ("MachineOf", "Replaces")),
    ("Conflicts", ("Replaces",)),
    ("Spread", ("Pack", "Global")),
)
"""What cannot be asked for at once."""


_NOTHING = Requirements()


def _is_ours(option: Option) -> bool:
    return option.section == SECTION or option.section.lower() == SECTION.lower()


class OptionError(UnitError):
    """An option of `[X-Fleet]` makes no sense."""

    def __init__(self, option: Option, hint: str, message: str = "") -> None:
        plain = f"{option.name}={option.value} in [{option.section}] makes no sense"
        super().__init__(message or plain, hint)
        self.option = option


class _Section:
    """The values of each key, with specifiers replaced."""

    def __init__(self, name: Name, options: Iterable[Option]) -> None:
        self._found: dict[str, list[tuple[int, Option, str]]] = {}
        for option in options:
            if not _is_ours(option):
                continue
            if name.is_template and "%" in option.value:
                continue  # Only an instance knows what it means.
            key, rank = _KNOWN.get(option.name.lower(), ("", 0))
            if not key:
                continue
            values = [(rank, option, name.fill(value)) for value in _values(option.value)]
            self._found.setdefault(key, []).extend(values)
        for key in _SPELLINGS.keys() & self._found.keys():
            self._found[key].sort(key=lambda row: row[0])

    @property
    def used(self) -> set[str]:
        """The keys that have values."""
        return {key for key, rows in self._found.items() if any(value for _, _, value in rows)}

    def pairs(self, key: str) -> list[tuple[Option, str]]:
        """The values of a key, each with the option that it stands in."""
        return [(option, value) for _, option, value in self._found.get(key, ())]

    def all(self, key: str) -> tuple[str, ...]:
        """The values of a key."""
        return tuple(value for _, value in self.pairs(key) if value)

    def words(self, key: str) -> tuple[str, ...]:
        """The values of a key, each of which may hold several."""
        return tuple(word for value in self.all(key) for word in value.split())

    def last(self, key: str, read: Callable[[str], T], default: T) -> T:
        """The last value of a key. Raises OptionError: `read` does not understand it."""
        found = default
        for option, value in self.pairs(key):
            try:
                found = read(value) if value else default
            except ValueError as error:
                raise OptionError(option, str(error)) from error
        return found


def others(
    name: Name, options: Iterable[Option], key: str, section: str = "Unit"
) -> tuple[str, ...]:
    """The units that a section names with a key, such as `After`. An empty value forgets them."""
    found: dict[str, None] = {}
    for option in options:
        if option.name == key and option.section == section and not name.is_template:
            words = name.fill(option.value).replace("\\\n", " ").split()
            found = {**found, **dict.fromkeys(words)} if words else {}
    return tuple(found)


def requirements(name: Name, options: Sequence[Option]) -> Requirements:
    """What `[X-Fleet]` asks for. Raises UnitError: it contradicts itself, or an amount is none."""
    section, after = _Section(name, options), others(name, options, "After")
    if not section.used:
        return Requirements(after=after) if after else _NOTHING
    _check_together(section)
    metadata: dict[str, set[str]] = {}
    for value in section.all("MachineMetadata"):
        for key, wanted in _metadata(value):
            metadata.setdefault(key, set()).add(wanted)
    return Requirements(
        machine=next(iter(section.all("MachineID")), ""),
        machine_of=section.all("MachineOf"),
        metadata={key: frozenset(values) for key, values in metadata.items()},
        conflicts=tuple(_glob(word) for word in section.words("Conflicts")),
        replaces=tuple(_glob(value) for value in section.all("Replaces")),
        everywhere=_everywhere(section),
        need=Need(
            section.last("CPU", quantities.processors, 0.0),
            section.last("Memory", quantities.size, 0),
            section.last("Disk", quantities.size, 0),
            frozenset[int]().union(*_ports(section)),
        ),
        wishes=tuple(_wishes(section)),
        spread=section.last("Spread", str, ""),
        pack=section.last("Pack", quantities.truth, False),
        cut_off=_cut_off(section),
        after=after,
    )


def doubts(options: Iterable[Option]) -> Iterator[str]:
    """What in `[X-Fleet]` has no effect, though somebody wrote it."""
    for option in options:
        if not _is_ours(option):
            continue
        key, _ = _KNOWN.get(option.name.lower(), ("", 0))
        if not key:
            yield f'unrecognized requirement in [X-Fleet] section: "{option.name}"{_near(option)}'
        elif key == "MachineMetadata":
            for value in _values(option.value):
                if not _metadata(value):
                    yield f'MachineMetadata={value} has no effect: want "key=value"'


def _near(option: Option) -> str:
    from difflib import get_close_matches

    near = get_close_matches(option.name.lower(), _KNOWN, 1)
    return f" (did you mean {_KNOWN[near[0]][0]}?)" if near else ""


def _values(line: str) -> list[str]:
    """The values on a line: one, or several in double quotes."""
    if not (line.startswith('"') and line.endswith('"')):
        return [line]
    found, quoted = [""], False
    for character in line:
        if character == '"':
            quoted = not quoted
        elif character == " " and not quoted:
            found.append("")
        else:
            found[-1] += character
    return [value for value in found if value]


def _metadata(text: str) -> list[tuple[str, str]]:
    """`key=value`, or several without quotes; what is neither means nothing, as it always did."""
    words = text.split()
    several = text.count("=") > 1 and all("=" in word for word in words)
    pairs = (word.partition("=") for word in (words if several else [text]))
    return [
        (key.strip(), value.strip()) for key, _, value in pairs if key.strip() and value.strip()
    ]


def _glob(pattern: str) -> str:
    """The shell's way to write what Go's patterns exclude."""
    return pattern.replace("[^", "[!")


def _everywhere(section: _Section) -> bool:
    return section.last("Global", lambda text: text.lower() in quantities.YES, False)


def _check_together(section: _Section) -> None:
    used = section.used
    if not _everywhere(section):
        used.discard("Global")
    for key, others in _APART:
        for other in others:
            if {key, other} <= used:
                option, _ = section.pairs(other)[0]
                message = f"{key} cannot be used with {other}"
                raise OptionError(option, "remove one of the two", message)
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


def _wishes(section: _Section) -> Iterator[Wish]:
    for key, sign in (("Prefer", 1), ("Avoid", -1)):
        for option, text in section.pairs(key):
            wanted, _, weight = text.rpartition(" ")
            if not (wanted and weight.isdecimal()):
                wanted, weight = text, "1"
            name, equals, value = wanted.strip().partition("=")
            if not (name and equals and value):
                raise OptionError(option, "want key=value, and a weight if you like: disk=ssd 10")
            yield Wish(name, value, sign * int(weight))


def _index(text: str) -> CutOff | None:
    try:
        return CutOff(text.lower())
    except ValueError:
        raise ValueError(f"want one of {', '.join(CutOff)}") from None


def _cut_off(section: _Section) -> CutOff:
    found = section.last("CutOff", _index, None)
    if not section.last("SingleWriter", quantities.truth, False):
        return found or CutOff.KEEP
    if found is CutOff.KEEP:
        option, _ = section.pairs("CutOff")[0]
        raise OptionError(option, "a single writer can only stop, or stay where it is")
    return found or CutOff.STAY
