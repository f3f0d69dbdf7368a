"""Release versions, BUILD.BRANCH.PATCH, and the file `release/version.toml` that stores one.

BUILD is the number of days from the file's epoch to the day on which the release line was cut.
BRANCH is the channel that the release was built for: 0 for alpha, 1 for beta and 2 for stable.
PATCH counts patch releases. Versions are ordered numerically.

A brand can define further channels, such as a long-term line. Their releases have stable's BRANCH,
because machines accept no other number, so the version file names the channel under `line`.
"""

from __future__ import annotations

import datetime
import re
from dataclasses import dataclass
from pathlib import Path

from services.lib.errors import StrakeError
from services.lib.text import textfile, toml

BRANCHES = ("alpha", "beta", "stable")
STABLE = BRANCHES[-1]
_RESERVED = (
    *("root", "targets", "snapshot", "timestamp", "keys", "online", "artifacts"),
    *("rebuilders", "qualifiers", "check", "checks", "default", "all", *BRANCHES),
)
"""Names that a brand's channel cannot have, such as those of TUF roles and of built-in channels."""
LINE_NAME = toml.StringFormat(
    rf"(?!(?:{'|'.join(_RESERVED)})$)[a-z][a-z0-9]{{1,23}}",
    "2 to 24 lowercase letters and digits, such as lts2027, and not a built-in channel or a word "
    "of the keyring",
)
"""The name of a channel that a brand defines.

It is also a TUF role and part of a key in update.conf. Machines split role names at a hyphen.
"""
_PATTERN = re.compile(r"(0|[1-9]\d{0,5})\.([0-2])\.(0|[1-9]\d{0,5})", re.ASCII)


class VersionError(StrakeError):
    """A version, or the file that holds it, is not valid."""


@dataclass(frozen=True, slots=True, order=True)
class Version:
    """A release version. `str()` returns the format used in file names and os-release."""

    build: int
    branch: int
    patch: int

    def __post_init__(self) -> None:
        if not _PATTERN.fullmatch(str(self)):
            raise VersionError(
                f"{self} is not a version", "expected BUILD.BRANCH.PATCH, such as 324.0.1"
            )

    def __str__(self) -> str:
        return f"{self.build}.{self.branch}.{self.patch}"

    @property
    def channel(self) -> str:
        """The channel that BRANCH denotes: alpha, beta or stable."""
        return BRANCHES[self.branch]


@dataclass(frozen=True, slots=True)
class VersionFile:
    """The content of `release/version.toml`. `line` is a channel of the brand's own, or empty."""

    epoch: datetime.date
    version: Version
    line: str = ""

    @property
    def channel(self) -> str:
        """The channel that the version is cut for."""
        return self.line or self.version.channel

    @property
    def cut_date(self) -> datetime.date:
        """The date that BUILD denotes."""
        return self.epoch + datetime.timedelta(days=self.version.build)

    def build_number_for(self, day: datetime.date) -> int:
        """Return the BUILD number of a release line that is cut on `day`.

        Raises:
            VersionError: `day` is before the epoch.
        """
        build = (day - self.epoch).days
        if build < 0:
            raise VersionError(f"{day} is before the epoch {self.epoch}", "check the clock")
        return build


def parse_version(text: str) -> Version:
    """Parse BUILD.BRANCH.PATCH.

    Raises:
        VersionError: `text` is not a valid version.
    """
    match = _PATTERN.fullmatch(text)
    if match is None:
        raise VersionError(
            f"{text!r} is not a version", "expected BUILD.BRANCH.PATCH, such as 324.0.1"
        )
    return Version(*(int(number) for number in match.groups()))


def parse_version_file(text: str, name: str) -> VersionFile:
    """Parse a version file. `name` is the file name for error messages.

    Raises:
        VersionError: the TOML is invalid, or a key is missing, unknown or of the wrong type.
    """
    with toml.parse(text, name, VersionError) as top:
        epoch = top.date("epoch")
        build, branch, patch = (top.integer(key) for key in ("build", "branch", "patch"))
        line = top.string("line", LINE_NAME, "")
        if line and branch != BRANCHES.index(STABLE):
            top.fail(f"a version of {line} must have branch = {BRANCHES.index(STABLE)}")
    return VersionFile(epoch, Version(build, branch, patch), line)


def line_name_problem(name: str) -> tuple[str, str] | None:
    """Return a message and a hint if a brand cannot give this name to a channel."""
    if LINE_NAME.matches(name):
        return None
    if name in _RESERVED:
        return f"the name {name} is reserved", "choose another name, such as lts2027"
    plain = re.sub(r"[^a-z0-9]", "", name.lower())
    return (
        f"machines cannot follow a channel named {name!r}",
        "use 2 to 24 lowercase letters and digits, starting with a letter, such as "
        + (plain if LINE_NAME.matches(plain) else "lts2027"),
    )


def load_version(path: Path) -> Version:
    """Read the version from a version file.

    Raises:
        VersionError: the file cannot be read or is not valid.
    """
    return load_version_file(path).version


def load_version_file(path: Path) -> VersionFile:
    """Read a version file. Raises VersionError."""
    return parse_version_file(textfile.read(path, VersionError), str(path))
