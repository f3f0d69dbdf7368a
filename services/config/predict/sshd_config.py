"""Reads the SSH server's configuration as sshd_config(5) describes it."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from fnmatch import fnmatchcase

from services.config.predict.accounts import Account
from services.config.predict.simulation import Simulation

MAIN = "/usr/lib/strake/sshd_config"
_MAX_DEPTH = 4
_LINE = re.compile(r"([^\s=]+)\s*=?\s*(.*)")
_WORD = re.compile(r""""([^"]*)"|'([^']*)'|(#.*)|(\S+)""")


@dataclass(frozen=True, slots=True)
class Setting:
    """A line of the configuration.

    `match` holds the words of the enclosing `Match` line, in which kinds and patterns alternate:
    ("User", "ann,bob", "Address", "10.*").
    """

    path: str
    keyword: str
    words: tuple[str, ...]
    match: tuple[str, ...] = ()

    @property
    def key(self) -> str:
        return self.keyword.lower()

    @property
    def value(self) -> str:
        return " ".join(self.words).lower()

    def __str__(self) -> str:
        return f'"{" ".join((self.keyword, *self.words))}" in {self.path}'


class SshdConfig:
    """All settings of a machine's sshd, in the order in which it reads them."""

    def __init__(self, machine: Simulation) -> None:
        self._machine = machine
        self._seen: set[str] = set()
        self.settings = list(self._read(MAIN, match=(), depth=0))
        self._by_key: dict[str, list[Setting]] = {}
        for setting in self.settings:
            self._by_key.setdefault(setting.key, []).append(setting)

    def all(self, key: str, user: Account | None = None) -> list[Setting]:
        """Return the settings for a key. Those in `Match` blocks for `user` replace the others."""
        found = self._by_key.get(key, [])
        matching = [s for s in found if s.match and user and self._applies(s.match, user)]
        return matching or [setting for setting in found if not setting.match]

    def first(self, key: str, user: Account | None = None) -> Setting | None:
        """Return the setting that is in effect: the first one wins."""
        return next(iter(self.all(key, user)), None)

    def value(self, key: str, default: str, user: Account | None = None) -> str:
        """Return the value that is in effect, in lowercase."""
        setting = self.first(key, user)
        return setting.value if setting else default

    def is_conditional(self, key: str) -> bool:
        """Return whether the key's value depends on the client's address or the like."""
        criteria = (word.lower() for s in self._by_key.get(key, ()) for word in s.match[::2])
        return any(word not in ("user", "group") for word in criteria)

    def _applies(self, criteria: tuple[str, ...], user: Account) -> bool:
        names = {"user": [user.name], "group": list(self._machine.accounts.groups_of(user))}
        return all(
            matches(names.get(kind.lower(), ()), patterns.split(","))
            for kind, patterns in zip(criteria[::2], criteria[1::2], strict=False)
        )

    def _read(self, path: str, match: tuple[str, ...], depth: int) -> Iterator[Setting]:
        self._seen.add(path)
        for line in self._machine.text(path).split("\n"):
            parts = _LINE.fullmatch(line.strip())
            if not parts or parts[1].startswith("#"):
                continue
            words = _words(parts[2])
            setting = Setting(path, parts[1], words, match)
            yield setting
            if setting.key == "match":
                match = () if setting.value == "all" else words
            elif setting.key == "include" and depth < _MAX_DEPTH:
                yield from self._read_included(words, match, depth + 1)

    def _read_included(
        self, words: Iterable[str], match: tuple[str, ...], depth: int
    ) -> Iterator[Setting]:
        for word in words:
            pattern = word if word.startswith("/") else f"/etc/ssh/{word}"
            for file in self._machine.glob(pattern):
                if file not in self._seen:
                    yield from self._read(file, match, depth)


def _words(arguments: str) -> tuple[str, ...]:
    return tuple(
        double_quoted or single_quoted or bare
        for double_quoted, single_quoted, comment, bare in _WORD.findall(arguments)
        if not comment
    )


def matches(names: Iterable[str], patterns: Iterable[str]) -> bool:
    """Return whether a name matches a pattern, and none matches one that starts with `!`."""
    names = list(names)
    hits = [p for p in patterns if any(fnmatchcase(name, p.removeprefix("!")) for name in names)]
    return bool(hits) and not any(pattern.startswith("!") for pattern in hits)
