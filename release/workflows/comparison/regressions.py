"""What a machine would lose by an update from one release to another. This module does no I/O.

`old` is the release that the machine has, and `new` is the one that it would get. Their `Contents`
list the packages of each part (image, extension or toolbox), and have an `Assessment` for each
flavor, which lists the vulnerabilities that were known at the time `as_of`.
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from enum import StrEnum

from release.workflows.hotfix.contents import Contents
from services.lib.release.debian_changelog import fixed_cves
from services.lib.release.debian_version import compare
from services.lib.text.controls import printable
from services.lib.trust.vulnerabilities import Assessment

_MAX_LINES = 20
_MAX_CVES = 5
DATABASE = re.compile(r"postgresql-\d+")
"""The packages that can open only the data of their own major version, which is in their name."""


class Kind(StrEnum):
    """What is lost. `UNKNOWN` means that a comparison that matters was not possible."""

    PACKAGE = "package"
    VULNERABILITY = "vulnerability"
    COMMIT = "commit"
    UNKNOWN = "unknown"


@dataclass(frozen=True, slots=True)
class Regression:
    """One thing that the update would take away. The field names are JSON keys.

    Attributes:
        name: the source package, the ID of the vulnerability or the commit.
        detail: the whole finding, as one line.
        fixes: the CVEs whose fixes a package's downgrade takes away, according to its changelog.
        before: the package's version in `old`. `after` is its lower version in `new`.
    """

    kind: Kind
    name: str
    detail: str
    fixes: tuple[str, ...] = ()
    before: str = ""
    after: str = ""


def lost_packages(old: Contents, new: Contents) -> list[Regression]:
    """Return the packages that `new` has in a lower version, or without access to their data."""
    return [*older_packages(old, new), *replaced_databases(old, new)]


def replaced_databases(old: Contents, new: Contents) -> list[Regression]:
    """Return each database server of `old` that `new` has only in another major version."""
    before = _databases(old)
    after = _databases(new)
    if not after:
        return []
    successors = " and ".join(sorted(after))
    return [
        Regression(
            Kind.PACKAGE,
            name,
            f"{name} would be replaced by {successors}, which cannot open its databases",
        )
        for name in sorted(before - after)
    ]


def _databases(release: Contents) -> set[str]:
    return {name for part in release.packages.values() for name in part if DATABASE.fullmatch(name)}


def older_packages(old: Contents, new: Contents) -> list[Regression]:
    """Return each source package of which `new` has a lower version than `old`.

    The binary packages of one source, such as libssl3 and openssl, give a single regression.
    """
    # The lost CVE fixes, by (source package, version in `old`, version in `new`).
    lost_fixes: dict[tuple[str, str, str], set[str]] = {}
    for part in old.packages.keys() & new.packages.keys():
        before = old.packages[part]
        after = new.packages[part]
        for name in before.keys() & after.keys():
            was = before[name]
            now = after[name]
            with suppress(ValueError):  # Only Debian's versions have an order.
                if compare(now["version"], was["version"]) < 0:
                    key = was.get("source", name), was["version"], now["version"]
                    fixes = lost_fixes.setdefault(key, set())
                    has_changelog = "changes" in was
                    if has_changelog:
                        # The downgrade loses what an update from `now` to `was` would fix.
                        fixes.update(fixed_cves(now, was))
    return [_older_package(*key, sorted(fixes)) for key, fixes in sorted(lost_fixes.items())]


def reopened(
    earlier: Iterable[Mapping[str, Assessment]], old: Contents, new: Contents
) -> list[Regression]:
    """Return the vulnerabilities that `old` has fixed and that `new` has again.

    `earlier` has the assessments, by flavor, of releases before `old`. They show what `old` has
    fixed. For example, 400.0.0 has a CVE, its hotfix 400.2.0 (`old`) does not, and 401.0.0 (`new`)
    has the CVE. That can happen even if `new` has a higher version of the package.

    A vulnerability that only `new` has ever had is no regression, since almost every new kernel has
    some.
    """
    package_by_id: dict[str, str] = {}
    for by_flavor in earlier:
        for flavor in by_flavor.keys() & old.assessments.keys() & new.assessments.keys():
            package_by_id |= _fixed_in_between(
                by_flavor[flavor], old.assessments[flavor], new.assessments[flavor]
            )
    return [
        Regression(Kind.VULNERABILITY, name, f"{name} in {package} would be open again")
        for name, package in sorted(package_by_id.items())
    ]


def _fixed_in_between(earlier: Assessment, old: Assessment, new: Assessment) -> dict[str, str]:
    """Return the package of each vulnerability that `earlier` and `new` have, but `old` has not."""
    # An assessment from before the CVE was published cannot list it. So `is_free_of` needs a time
    # at which the CVE was known.
    return {
        name: new.by_id[name][0].package
        for name in earlier.by_id.keys() & new.by_id.keys()
        if old.is_free_of(name, known_at=earlier.as_of)
    }


def listing(regressions: Sequence[Regression]) -> str:
    """Return one indented line for each regression, to append to a message that ends in a colon."""
    return "".join(f"\n  {printable(line)}" for line in _lines(regressions))


def _lines(regressions: Sequence[Regression]) -> Iterator[str]:
    yield from (regression.detail for regression in regressions[:_MAX_LINES])
    if len(regressions) > _MAX_LINES:
        yield f"and {len(regressions) - _MAX_LINES} more"


def _older_package(source: str, was: str, now: str, fixes: Sequence[str]) -> Regression:
    more = f" and {len(fixes) - _MAX_CVES} more" if len(fixes) > _MAX_CVES else ""
    lost = f", without the fix for {', '.join(fixes[:_MAX_CVES])}{more}" if fixes else ""
    detail = f"{source} would go back from {was} to {now}{lost}"
    return Regression(Kind.PACKAGE, source, detail, tuple(fixes), was, now)
