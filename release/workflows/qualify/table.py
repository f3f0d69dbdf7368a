"""The table of checks in `checks.toml`, which pytest, `./strake try` and `./strake qualify` read.

The file's opening comment describes a row. An *area* is a named list of source paths in `[areas]`.
A check's `paths` are the files whose change can affect it: its areas, its own paths and its tests.
"""

import shlex
import tomllib
from collections.abc import Iterable
from dataclasses import dataclass, replace
from enum import StrEnum
from fnmatch import fnmatchcase
from functools import cache
from pathlib import Path

from release.workflows.qualify.needs import NEEDS
from services.lib.errors import StrakeError
from services.lib.text import textfile, toml

FILE = Path(__file__).parents[3] / "tests/checks.toml"
_PATHS_IN_TREES = ("tests/checks.toml", "qa/qualification/checks.toml")
"""Where a source tree has its table: today, and in earlier releases."""
_NO_CHECKS = "none"
"""The area of the files that only linters and unit tests cover."""


class TableError(StrakeError):
    """The table of checks is invalid."""


class Tier(StrEnum):
    """When a test runs: on each change, before a merge, or before a release enters a channel.

    The change tier has only unit tests, and so no row of the table.
    """

    CHANGE = "change"
    MERGE = "merge"
    BETA = "beta"
    STABLE = "stable"


SOURCE_TIERS = (Tier.CHANGE, Tier.MERGE)
"""The tiers that `./pants test` runs. The second includes the first."""


@dataclass(frozen=True, slots=True)
class Check:
    """A row of the table. It has exactly one of `command`, `tests` and `release_check`."""

    name: str
    tier: Tier
    summary: str
    group: str = ""
    needs: tuple[str, ...] = ()
    cpu_minutes: int = 1
    paths: tuple[str, ...] = ()
    short: bool = False
    optional: bool = False
    source: bool = False
    own_kernel: bool = False
    expects: tuple[str, ...] = ()
    command: tuple[str, ...] = ()
    tests: tuple[str, ...] = ()
    release_check: str = ""
    max_age_days: int = 0


@cache
def load() -> tuple[Check, ...]:
    """Return the rows of the table, in order. Raises TableError."""
    return parse(textfile.read(FILE))


def parse(text: str) -> tuple[Check, ...]:
    """Parse a table of checks. Raises TableError."""
    with toml.parse(text, FILE.name, TableError) as top:
        areas = top.table("areas")
        areas.ignore(_NO_CHECKS)
        rows = top.table_array("check", "name", required=True)
        checks = tuple(_check(row, areas) for row in rows)
        names = [check.name for check in checks]
        if repeated := sorted({name for name in names if names.count(name) > 1}):
            top.fail(f"more than one check is named {repeated[0]}")
    return checks


def as_defined_in(tree: Path, check: Check) -> Check | None:
    """Return a check with the command or the test files that another source tree gives it.

    Return None if that tree's table lacks the check. A tree without a table gets the check
    unchanged. Other keys are not read, since a later table may have some that this one rejects.

    Raises:
        TableError: that tree's table is invalid.
    """
    file = next((tree / path for path in _PATHS_IN_TREES if (tree / path).is_file()), None)
    if file is None:
        return check
    try:
        rows = {row["name"]: row for row in tomllib.loads(textfile.read(file, TableError))["check"]}
        if (row := rows.get(check.name)) is None:
            return None
        if "tests" in row:
            return replace(check, command=(), tests=tuple(row["tests"]))
        return replace(check, command=tuple(shlex.split(row["command"])), tests=())
    except (KeyError, TypeError, ValueError) as error:
        raise TableError(f"{file} is not a table of checks: {error}") from error


def _check(row: toml.Table, areas: toml.Table) -> Check:
    def strings(key: str, *allowed: str) -> tuple[str, ...]:
        return row.strings(key, _one_of(allowed) if allowed else toml.NON_EMPTY, default=())

    def flag(key: str) -> bool:
        return key in row and row.boolean(key)

    if sum(key in row for key in ("command", "tests", "release_check")) != 1:
        row.fail("needs exactly one of command, tests and release_check")
    tests = strings("tests")
    return Check(
        name=row.string("name", toml.StringFormat("[a-z][a-z0-9-]*", "a lowercase name")),
        tier=Tier(row.string("tier", _one_of(tier for tier in Tier if tier is not Tier.CHANGE))),
        summary=row.string("summary"),
        group=row.string("group"),
        needs=strings("needs", *NEEDS),
        cpu_minutes=row.integer("cpu_minutes", minimum=1),
        paths=(
            *(path for area in ("all", *strings("areas")) for path in areas.strings(area)),
            *areas.strings(f"{row.string('group')}-scenarios", default=()),
            *strings("paths"),
            *tests,
        ),
        short=flag("short"),
        optional=flag("optional"),
        source=flag("source"),
        own_kernel=flag("own_kernel"),
        expects=strings("expects", "panic", "denial"),
        command=tuple(shlex.split(row.string("command", default=""))),
        tests=tests,
        release_check=row.string("release_check", default=""),
        max_age_days=row.integer("max_age_days", default=0),
    )


def _one_of(values: Iterable[str]) -> toml.StringFormat:
    listed = tuple(values)
    return toml.StringFormat("|".join(listed), f"one of {', '.join(listed)}")


def required(channel: str, *, long: bool) -> tuple[Check, ...]:
    """Return the checks that a release must pass to enter `channel`.

    Alpha requires none. A channel that the table does not know requires all that stable does.
    Without `long`, only the short list counts. An optional check is in neither list.
    """
    tiers = {"alpha": (), "beta": (Tier.BETA,)}.get(channel, (Tier.BETA, Tier.STABLE))
    listed = (check for check in load() if check.tier in tiers and not check.optional)
    return tuple(check for check in listed if long or check.short)


def affected(checks: Iterable[Check], changed_paths: Iterable[str]) -> tuple[Check, ...]:
    """Return the checks that a change to these files can affect.

    A unit test affects only a check that runs it. A file in no area affects every check.
    """
    checks = tuple(checks)
    names: set[str] = set()
    for path in changed_paths:
        if path.endswith("_test.py"):
            names.update(check.name for check in checks if _runs_test(check, path))
        elif has_area(path):
            names.update(check.name for check in checks if _matches(path, check.paths))
        else:
            return checks
    return tuple(check for check in checks if check.name in names)


def has_area(path: str) -> bool:
    """Return whether the table says which checks a file can affect."""
    return _matches(path, _known_paths())


@cache
def _known_paths() -> frozenset[str]:
    unchecked = tomllib.loads(textfile.read(FILE))["areas"][_NO_CHECKS]
    return frozenset(unchecked).union(*(check.paths for check in load()))


def _runs_test(check: Check, path: str) -> bool:
    """Return whether a check lists a test file, or runs a service's unit tests that include it."""
    if path in check.tests:
        return True
    if not path.startswith("services/"):  # Only the services' unit tests are part of other checks.
        return False
    return check.source and bool(check.tests) and _matches(path, check.paths)


def _matches(path: str, patterns: Iterable[str]) -> bool:
    return any(
        path.startswith(pattern) if pattern.endswith("/") else fnmatchcase(path, pattern)
        for pattern in patterns
    )
