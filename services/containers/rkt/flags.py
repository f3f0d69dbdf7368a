"""rkt's flags, whose order matters, and those that every command accepts."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from services.lib.cli import flags as syntax
from services.lib.cli import values
from services.lib.cli.durations import parse_duration
from services.lib.errors import StrakeError

Table = Mapping[str, str | None]
"""For each flag, its value when it is given alone, or None if it then takes the next word."""

GLOBAL: Table = {
    "debug": "true",
    "dir": None,
    "help": "true",
    "insecure-options": None,
    "insecure-skip-verify": "true",
    "local-config": None,
    "system-config": None,
    "trust-keys-from-https": "true",
    "user-config": None,
}
_DIALECT = syntax.Dialect(pflag=True, resume="---")
_FETCH_CHECKS = {"http", "image", "tls", "ondisk", "pubkey"}
_RUN_CHECKS = {"capabilities", "paths", "seccomp"}
_INSECURE = {
    **{name: {name} for name in _FETCH_CHECKS | _RUN_CHECKS},
    "none": set(),
    "all-fetch": _FETCH_CHECKS,
    "all-run": _RUN_CHECKS,
    "all": _FETCH_CHECKS | _RUN_CHECKS,
}


class Unsupported(StrakeError):
    """A feature of rkt has no equivalent in podman."""

    def __init__(self, what: str, hint: str = "") -> None:
        super().__init__(f"{what} is not supported by rkt on podman", hint)


def split(words: Sequence[str], flags: Sequence[syntax.Flag]) -> Iterator[tuple[str, str]]:
    """Yield (flag, value) pairs in order.

    An argument has the flag "". Each word between `--` and `---` has the flag "--".
    """
    try:
        for flag, text, spelling in syntax.scan(words, flags, _DIALECT):
            if flag:
                yield flag.name, text
            elif spelling or text:  # An empty argument is dropped, unless it follows `--`.
                yield spelling, text
    except syntax.UnknownFlagError as error:
        raise StrakeError(error.message, "see `rkt help COMMAND`") from None


def first_argument(words: Sequence[str], flags: Sequence[syntax.Flag]) -> int:
    """Return the index of the first argument, or else of `--` or the end."""
    index = syntax.first_argument(words, flags, _DIALECT)
    if index is not None:
        return index
    return words.index("--") if "--" in words else len(words)


def declared(table: Table) -> tuple[syntax.Flag, ...]:
    """Return the flags of a table."""
    return tuple(
        syntax.HELP if name == "help" else syntax.Flag(name, alone=alone or "")
        for name, alone in table.items()
    )


class Flags:
    """The flags that were given, in order."""

    def __init__(self, pairs: Sequence[tuple[str, str]] = ()) -> None:
        self.pairs = list(pairs)

    def all(self, name: str) -> list[str]:
        return [value for flag, value in self.pairs if flag == name]

    def last(self, name: str, default: str = "") -> str:
        return [default, *self.all(name)][-1]

    def items(self, name: str) -> list[str]:
        """Return the items of a flag that can be repeated, and takes a list with commas."""
        return [item for value in self.all(name) for item in value.split(",") if item]

    def switch(self, name: str) -> bool:
        return boolean(f"--{name}", self.last(name, "false"))

    def choice(self, name: str, default: str, *others: str) -> str:
        if (value := self.last(name, default)) not in (default, *others):
            choices = ", ".join(filter(None, (default, *others)))
            raise StrakeError(f"invalid value {value!r} for --{name}", f"use {choices}")
        return value

    @property
    def arguments(self) -> list[str]:
        return self.all("")


def boolean(what: str, text: str) -> bool:
    try:
        return values.boolean(text)
    except ValueError:
        raise StrakeError(f"{what} must be true or false, not {text!r}") from None


def duration(flag: str, text: str) -> float:
    """Return the seconds of a duration such as `1h30m`, which may be negative."""
    try:
        return parse_duration(text, negative=True, maximum=math.inf)
    except ValueError:
        hint = "write it like 30s or 1h30m"
        raise StrakeError(f"invalid duration {text!r} for --{flag}", hint) from None


@dataclass(frozen=True, slots=True)
class Settings:
    """The global flags."""

    data: Path = Path("/var/lib/rkt")
    configs: tuple[Path, ...] = (Path("/usr/lib/rkt"), Path("/etc/rkt"))
    """The configuration directories. A later one takes precedence."""
    insecure: frozenset[str] = frozenset()
    trusts_https: bool = False
    debug: bool = False

    @classmethod
    def from_flags(cls, flags: Flags) -> Settings:
        insecure = set(_FETCH_CHECKS) if flags.switch("insecure-skip-verify") else set()
        for option in flags.items("insecure-options"):
            if option not in _INSECURE:
                known = ", ".join(sorted(_INSECURE))
                raise StrakeError(
                    f"invalid value {option!r} for --insecure-options", f"use {known}"
                )
            insecure |= _INSECURE[option]
        configs = (
            flags.last("system-config", "/usr/lib/rkt"),
            flags.last("local-config", "/etc/rkt"),
            flags.last("user-config"),
        )
        return cls(
            data=Path(flags.last("dir", "/var/lib/rkt")).absolute(),
            configs=tuple(Path(path).absolute() for path in configs if path),
            insecure=frozenset(insecure),
            trusts_https=flags.switch("trust-keys-from-https"),
            debug=flags.switch("debug"),
        )
