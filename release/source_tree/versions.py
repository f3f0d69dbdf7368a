"""Choose the next release version and record it in `release/version.toml`.

A version is BUILD.BRANCH.PATCH, where BUILD is the number of days since the epoch. An alpha release
uses today's BUILD, and a second alpha on the same day increments PATCH. Beta and stable releases
keep the BUILD of the checked-out tree. The first release on such a branch has PATCH 0, and each
later release increments PATCH. A brand's own channels share stable's BRANCH, and with it the series
of PATCH numbers, so that a version means one release in all channels.

The version thus depends only on the tree, the channel, the date and the published versions. A cut
that was interrupted picks the same version again.
"""

import datetime
import re
from collections.abc import Set as AbstractSet
from dataclasses import replace
from pathlib import Path

from release.errors import ReleaseError
from release.source_tree import settings
from services.lib.release.version import (
    BRANCHES,
    STABLE,
    Version,
    VersionError,
    VersionFile,
    parse_version_file,
)
from services.lib.text import textfile

FILE = Path("release/version.toml")
_LINE_COMMENT = "# The brand's own channel that the images follow."


class VersionTakenError(ReleaseError):
    """The requested version is already published, or cannot be cut from this tree."""


def branch_of(channel: str) -> int:
    """Return the BRANCH of the releases that are cut for a channel."""
    return BRANCHES.index(channel if channel in BRANCHES else STABLE)


def line_of(channel: str) -> str:
    """Return the version file's `line`: the name of a brand's own channel, or "" for another."""
    return "" if channel in BRANCHES else channel


def require_channel(tree: VersionFile, channel: str) -> None:
    """Raise VersionTakenError if the tree has moved past a channel. Alpha is always allowed."""
    branch = branch_of(channel)
    if branch == 0:  # Alpha.
        return
    is_on_other_line = tree.line not in ("", channel)
    if branch < tree.version.branch or is_on_other_line:
        raise VersionTakenError(
            f"the tree is at {tree.channel} version {tree.version} and cannot go back to {channel}",
            "check out the release branch that you want to continue",
        )


def next_version(
    tree: VersionFile, channel: str, today: datetime.date, published: AbstractSet[Version]
) -> Version:
    """Return the version for the next release in `channel`.

    Raises:
        VersionTakenError: the tree's version is dated in the future, or see `require_channel`.
    """
    require_channel(tree, channel)
    branch = branch_of(channel)
    current = tree.version
    build = tree.build_number_for(today) if branch == 0 else current.build
    if build < current.build:
        raise VersionTakenError(
            f"the tree is at {current}, which was cut on {tree.cut_date}, after today ({today})",
            "check the clock",
        )
    is_same_series = (current.build, current.branch) == (build, branch)
    version = current if is_same_series else Version(build, branch, 0)
    # A free number below a published one would sort before that release.
    taken = (other.patch for other in published if (other.build, other.branch) == (build, branch))
    next_patch = max(taken, default=-1) + 1
    return replace(version, patch=max(version.patch, next_patch))


def check_requested(
    version: Version,
    tree: VersionFile,
    channel: str,
    today: datetime.date,
    published: AbstractSet[Version],
) -> None:
    """Check that an explicitly requested version can be cut for `channel`.

    Raises:
        VersionTakenError: the version is already published, is older than the tree's version,
            belongs to another channel, or is dated in the future.
    """
    if version in published:
        raise VersionTakenError(
            f"{version} is already cut", "omit --version to use the next free version"
        )
    if version < tree.version:
        raise VersionTakenError(
            f"{version} is older than the tree's version {tree.version}",
            "check out an earlier commit, or omit --version to use the next free version",
        )
    if version.branch != branch_of(channel):
        raise VersionTakenError(
            f"{version} is a version of {version.channel}, not of {channel}",
            f"the BRANCH number of {channel} is {branch_of(channel)}",
        )
    # With a later BUILD, the version may return to an earlier BRANCH. Only a tree that is on a
    # brand's own channel is bound to that channel.
    if tree.line:
        require_channel(tree, channel)
    if version.build > tree.build_number_for(today):
        day = tree.epoch + datetime.timedelta(days=version.build)
        raise VersionTakenError(
            f"{version} would be cut on {day}, after today ({today})",
            "machines running it would reject every release cut before that date",
        )


def load(root: Path) -> VersionFile:
    """Load the version file of the source tree. Raises VersionError."""
    return parse_version_file(textfile.read(root / FILE, VersionError), str(FILE))


def record(root: Path, version: Version, line: str = "") -> bool:
    """Write a version to the version file, keeping comments. Return whether the file changed."""
    path = root / FILE
    before = textfile.read(path, VersionError)
    after = with_version(before, version, line)
    if after == before:
        return False
    settings.rewrite(path, after)
    return True


def with_version(text: str, version: Version, line: str = "") -> str:
    """Return the text of a version file with the version and the line replaced.

    Raises:
        VersionError: the text is not a valid version file, or its formatting prevents automatic
            editing.
    """
    for key, number in (
        ("build", version.build),
        ("branch", version.branch),
        ("patch", version.patch),
    ):
        text = re.sub(rf"^{key}\s*=\s*\d+", f"{key} = {number}", text, count=1, flags=re.MULTILINE)
    if f'\nline = "{line}"' not in text:
        # Remove the old setting with its comment, and append the new one.
        text = re.sub(rf"^(\n{_LINE_COMMENT}\n)?line\s*=.*\n?", "", text, flags=re.MULTILINE)
        if line:
            text = f'{text.rstrip()}\n\n{_LINE_COMMENT}\nline = "{line}"\n'
    after = parse_version_file(text, str(FILE))
    if (after.version, after.line) != (version, line):
        raise VersionError(
            f"{FILE}: cannot be edited automatically", "use unindented lines like build = 324"
        )
    return text
