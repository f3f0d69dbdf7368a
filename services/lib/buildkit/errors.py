"""The errors of the BuildKit client."""

from __future__ import annotations

from dataclasses import dataclass

from services.lib.errors import StrakeError

_CONTEXT_LINES = 2


class BuildKitError(StrakeError):
    """The base class. It is raised itself for an invalid option, or a local file that fails."""


class DaemonError(BuildKitError):
    """The daemon cannot be reached, or has misbehaved."""


class MissingFeature(DaemonError):
    """The daemon cannot do something that the build asks for. Nothing has been built."""


@dataclass(frozen=True, slots=True)
class Location:
    """The lines `first` to `last` of a file that holds `text`. The first line of a file is 1."""

    file: str
    first: int
    last: int
    text: str

    def excerpt(self) -> list[str]:
        """Return the marked lines and their neighbours, with line numbers."""
        lines = self.text.removesuffix("\n").split("\n")
        start = max(1, self.first - _CONTEXT_LINES)
        end = self.last + _CONTEXT_LINES
        return [
            f"{'>' if self.first <= number <= self.last else ' '}{number:4} | {line}".rstrip()
            for number, line in enumerate(lines[start - 1 : end], start)
        ]


class BuildError(BuildKitError):
    """The daemon could not complete the build.

    Attributes:
        location: the instruction that failed, if the daemon names one.
        log: the last lines that the failed step printed.
    """

    def __init__(
        self,
        message: str,
        hint: str = "",
        *,
        location: Location | None = None,
        log: tuple[str, ...] = (),
    ) -> None:
        super().__init__(message, hint)
        self.location = location
        self.log = log
