"""The files that enable published extensions, in the syntax of Flatcar's enabled-sysext.conf.

Names are separated by white space, `#` starts a comment, and `-NAME` disables an extension. The
last mention of a name counts.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from services.lib import files
from services.lib.release import extension_names
from services.lib.text import textfile
from services.update.extensions.host import (
    DOCKER,
    ExtensionError,
    ExtensionHost,
)

ADOPTED = "/var/lib/strake/extensions/adopted.conf"
"""Lists the published extensions that the owner copied by hand, and that are now kept up to date.

This list is not in /etc, where a config may replace the file at each boot.
"""
OWN = extension_names.OWNER_LIST
FILES = ("/usr/lib/strake/extensions.conf", ADOPTED, *extension_names.LISTS)
"""In order of increasing precedence."""
BUILT_IN = frozenset({"podman", "python"})
"""Extensions of Flatcar whose programs are part of this image."""

_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}")
_CONTAINERD = "containerd-flatcar"
_ALIASES = {"docker-flatcar": DOCKER, _CONTAINERD: DOCKER}


class EnabledLists(NamedTuple):
    """The merged content of the files.

    Attributes:
        enabled: the file that enables each extension, by name.
        notes: a warning for each word that is not a name.
    """

    enabled: Mapping[str, str]
    disabled: frozenset[str] = frozenset()
    notes: tuple[str, ...] = ()


def canonical(name: str) -> str:
    """Return our name of an extension, which may be given by Flatcar's name.

    For example, `docker-flatcar` is `docker`, and `flatcar-podman` is `podman`.

    Raises ExtensionError if `name` is not a valid name.
    """
    if not _NAME.fullmatch(name) or name.endswith(".raw"):
        raise ExtensionError(
            f"{name!r} is not the name of an extension",
            "see the names",
            command="strakectl extension list",
        )
    return _ALIASES.get(name, name.removeprefix("flatcar-") or name)


def merge(texts: Mapping[str, str]) -> EnabledLists:
    """Merge the files' texts, which are given by path in order of increasing precedence."""
    enabled: dict[str, str] = {}
    disabled = set()
    notes = []
    for path, text in texts.items():
        for number, word in _words(text):
            try:
                name = canonical(word.removeprefix("-"))
            except ExtensionError as error:
                notes.append(f"{path}:{number}: {error.message}")
                continue
            if not word.startswith("-"):
                enabled[name] = path
                disabled.discard(name)
            # `containerd-flatcar` is an alias of docker. But `-containerd-flatcar` leaves Docker in
            # place on Flatcar, so it is ignored here.
            elif word != f"-{_CONTAINERD}":
                enabled.pop(name, None)
                disabled.add(name)
    return EnabledLists(enabled, frozenset(disabled), tuple(notes))


def load(host: ExtensionHost) -> EnabledLists:
    """Read and merge the files. Raises ExtensionError if one is unreadable or not text."""
    return merge({path: _read(host, path) for path in FILES})


def published(host: ExtensionHost) -> frozenset[str]:
    """Return the names of the extensions that were built with the running release."""
    return frozenset(extension_names.published(host.text(extension_names.PUBLISHED)))


def add(host: ExtensionHost, name: str, path: str = OWN) -> None:
    """Enable an extension in a file. Other lines and comments are kept. Raises OSError."""
    _write(host, path, f"{_without(_read(host, path), name)}{name}\n")


def remove(host: ExtensionHost, name: str) -> None:
    """Disable an extension. Raises OSError.

    Its name is removed from the two files that this module writes, `OWN` and `ADOPTED`. If another
    file still enables it, such as the image's list in /usr, `-NAME` is added to `OWN`.
    """
    texts = {path: _read(host, path) for path in FILES}
    texts |= {path: _without(texts[path], name) for path in (ADOPTED, OWN)}
    if name in merge(texts).enabled:
        texts[OWN] += f"-{name}\n"
    _write(host, OWN, texts[OWN])
    if host.path(ADOPTED).exists():
        _write(host, ADOPTED, texts[ADOPTED])


def _words(text: str) -> Iterator[tuple[int, str]]:
    """Yield each word outside comments, with the number of its line."""
    for number, line in enumerate(text.split("\n"), 1):
        yield from ((number, word) for word in line.partition("#")[0].split())


def _without(text: str, name: str) -> str:
    """Return `text` without the words that mention an extension. Each line ends in a newline."""
    lines = []
    for line in text.splitlines():
        words, mark, comment = line.partition("#")
        kept = [word for word in words.split() if not _mentions(word, name)]
        if kept == words.split():
            lines.append(line)
        elif kept or mark:
            lines.append(" ".join([*kept, mark + comment]).rstrip())
    return "".join(f"{line}\n" for line in lines)


def _mentions(word: str, name: str) -> bool:
    """Return whether a word enables or disables the extension `name`, perhaps by an alias."""
    found = merge({"": word})
    return name in found.enabled or name in found.disabled


def _read(host: ExtensionHost, path: str) -> str:
    file = host.path(path)
    return textfile.read(file, ExtensionError) if os.path.lexists(file) else ""


def _write(host: ExtensionHost, path: str, text: str) -> None:
    file = host.path(path)
    file.parent.mkdir(parents=True, exist_ok=True)
    files.write(file, text.encode(), mode=0o644)
