"""Report together all rules that match nothing, such as a pattern for a file that Debian has moved.

The step that builds the base does not fail for its own stale rules. It passes them on in `FILE`, so
that the step which builds the tree can report those of both steps in one run.
"""

from __future__ import annotations

import textwrap
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from services.lib.errors import StrakeError
from services.lib.text.plural import counted
from tools.image.errors import DataError

FILE = "stale-rules.txt"


def write(base: Path, stale: Iterable[str]) -> None:
    """Add the messages about stale rules to the outputs of a base step."""
    (base / FILE).write_text("".join(f"{line}\n" for line in stale), "utf-8")


def read(base: Path) -> list[str]:
    """Return the messages that a base step has passed on."""
    path = base / FILE
    return path.read_text("utf-8").splitlines() if path.exists() else []


@contextmanager
def collected() -> Iterator[list[str]]:
    """Yield a list for messages about stale rules. If it has any at the end, raise DataError.

    An error that ends the block early is added to the message, since a stale rule may be its cause.
    """
    stale: list[str] = []
    try:
        yield stale
    except StrakeError as error:
        if not stale:
            raise
        raise _error(stale, f"also, {error.message}") from error
    require_none(stale)


def require_none(stale: Sequence[str]) -> None:
    """Raise DataError with these messages, if there are any."""
    if stale:
        raise _error(stale)


def _error(stale: Sequence[str], *others: str) -> DataError:
    lines = textwrap.indent("\n".join((*stale, *others)), "  ")
    return DataError(
        f"the packages do not fit {counted(len(stale), 'rule')}:\n{lines}",
        "correct or remove each of them",
    )
