"""Update some packages of a lock, and hold all others at their locked versions.

apt is shown only the locked version of a held package, even if Debian has since removed it. Before
that, `with_required` works out which other packages must move too, because apt's solver would only
report that it cannot install the set.

`locked` has the control fields (a `Stanza`) of each locked package, by name. A *family* is a source
package, or all sources of the kernel: its binary packages move together. A relation such as
`libc6 (>= 2.41) | other` is a list of *options*. Each option is a match of `_RELATION`.
"""

from __future__ import annotations

import operator
import re
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import replace

from services.lib.release.debian_version import compare
from tools.debian import deb822, origins
from tools.debian.archive import SuiteIndex
from tools.debian.deb822 import Stanza
from tools.debian.lock import LockedPackage

KERNEL = frozenset({"linux", "linux-signed-amd64", "linux-signed-arm64"})
"""The sources of the kernel. Debian signs its own build in a source package of its own."""

Newest = Callable[[str], Stanza | None]
"""Returns the newest version of a binary package that the indices have, or None."""

_RELATION = re.compile(
    r"\s*(?P<name>[a-z0-9][a-z0-9.+-]*)(?::\w+)?\s*"
    r"(?:\(\s*(?P<operator><<|<=|=|>=|>>)\s*(?P<version>[^)\s]+)\s*\))?"
)
_OPERATORS = {
    "<<": operator.lt,
    "<=": operator.le,
    "=": operator.eq,
    ">=": operator.ge,
    ">>": operator.gt,
}


def selected(name: str, locked: Mapping[str, Stanza], newest: Newest) -> set[str] | None:
    """Return the locked packages that a source or binary name means, or None if it is unknown.

    A name means all packages of its family: `openssl` also selects `libssl3t64`. It also means the
    packages that have the family's code linked in statically, but only if Debian has rebuilt them
    with another version of that code. For example, `golang-1.24` selects a Go program whose newest
    version was built with another Go release than the locked version was.
    """
    family = KERNEL if name == "kernel" else _family(name)
    if name in locked:
        family |= _family(origins.source(locked[name]).name)
    members = {
        package for package, fields in locked.items() if origins.source(fields).name in family
    }
    linked = {
        package: sources
        for package, fields in locked.items()
        if (sources := _linked(fields, family))
    }
    if not members and not linked:
        return None
    rebuilt = {
        package
        for package, sources in linked.items()
        if _linked(newest(package) or locked[package], family) != sources
    }
    return members | rebuilt


def with_required(
    names: Collection[str], locked: Mapping[str, Stanza], newest: Newest
) -> dict[str, str]:
    """Return the other locked packages that must be updated with `names`, each with the reason.

    For example, the newest `libssl3t64` needs `libc6 (>= 2.42)`, and the lock has libc6 2.41. The
    result then has libc6 and the rest of its family. Their new versions may require further
    updates, so the search repeats until it finds no more.
    """
    reasons = dict.fromkeys(names, "")  # All packages to update. `names` need no reason.
    while True:
        state = _after_update(reasons, locked, newest)
        # A package that Debian has removed cannot be updated, so it is left out.
        held = {name for name in locked if name not in reasons and newest(name)}
        forced = _forced_updates(state, held)
        if not forced:
            return {name: reason for name, reason in reasons.items() if name not in names}
        for name, reason in sorted(forced.items()):
            for relative in _relatives(name, locked):
                reasons.setdefault(relative, reason)


def _forced_updates(state: Mapping[str, Stanza], held: Collection[str]) -> dict[str, str]:
    """Return the held packages that an unmet relation forces to move, each with the reason."""
    # A relation has two sides: the package that states it, and the package that it names. If it
    # is unmet, and exactly one side is still held, that side must be updated too.
    forced = {}
    for fields in state.values():
        package = fields["package"]
        for other, text in _unmet(fields, state):
            if (other in held) != (package in held):
                held_side = other if other in held else package
                forced[held_side] = f"{package} {fields['version']} {text}"
    return forced


def kept_back(
    names: Collection[str], locked: Mapping[str, Stanza], newest: Newest
) -> dict[str, str]:
    """Return the packages that cannot move while some sources or binaries keep their versions.

    Each package in the result maps to the one of `names` that keeps it back. There are three kinds:

    - The packages that `names` select, such as `libc6` for `glibc`.
    - The outdated packages of a family whose update would update or remove a kept package, such as
      a `libssl3t64` whose newest version needs a newer libc6.
    - The packages that a kept package depends on, and that Debian has since removed.
    """
    kept = {package: name for name in names for package in selected(name, locked, newest) or ()}
    if not kept:
        return {}
    outdated = _outdated_by_family(kept, locked, newest)
    updated = (
        fields if name in kept else newest(name) or fields for name, fields in locked.items()
    )
    # Suppose that libfoo1 is kept, and that the newest `app` needs libfoo2 instead. After a full
    # update, nothing would depend on libfoo1, and apt would drop this orphan. So `app` is kept too.
    orphans = kept.keys() - {name for fields in updated for name in _dependencies(fields)}
    for packages in outdated.values():
        dropped = orphans & {
            name for package in packages for name in _dependencies(locked[package])
        }
        forced_to_move = kept.keys() & with_required(packages, locked, newest)
        if blockers := dropped | forced_to_move:
            kept |= dict.fromkeys(packages, kept[min(blockers)])
    _keep_removed_dependencies(kept, locked, newest)
    return kept


def _outdated_by_family(
    kept: Collection[str], locked: Mapping[str, Stanza], newest: Newest
) -> dict[frozenset[str], set[str]]:
    outdated: dict[frozenset[str], set[str]] = {}
    for package, fields in locked.items():
        if package in kept:
            continue
        latest = newest(package) or fields
        if latest["version"] != fields["version"]:
            outdated.setdefault(_family(origins.source(fields).name), set()).add(package)
    return outdated


def _keep_removed_dependencies(
    kept: dict[str, str], locked: Mapping[str, Stanza], newest: Newest
) -> None:
    """Add to `kept` the libraries that its old versions need, and that Debian has since removed."""
    queue = list(kept)
    while queue:
        package = queue.pop()
        for needed in _dependencies(locked[package]):
            if needed in locked and needed not in kept and not newest(needed):
                kept[needed] = kept[package]
                queue.append(needed)


def indices_holding(
    indices: Sequence[SuiteIndex], held: Mapping[LockedPackage, Stanza]
) -> list[SuiteIndex]:
    """Return indices in which each held package has only its locked version."""
    # Remove the held packages from all indices, and add their locked versions to the first index.
    first, *others = indices_without(indices, [package.name for package in held])
    blocks = [first.packages] if first.packages else []
    for package, control in held.items():
        file = {"filename": package.pool, "size": str(package.size), "sha256": package.sha256}
        fields = {"package": package.name, **control, **file}
        # As in Debian's indices, names are capitalized and each field is on one line. The code that
        # scans an index without parsing it relies on that.
        lines = {key.title(): " ".join(text.split()) for key, text in fields.items()}
        blocks.append(deb822.dump(lines).strip())
    return [replace(first, packages="\n\n".join(blocks)), *others]


def indices_without(indices: Sequence[SuiteIndex], names: Collection[str]) -> list[SuiteIndex]:
    """Return indices that lack some packages."""
    first_lines = {f"Package: {name}" for name in names}
    reduced = []
    for index in indices:
        blocks = deb822.blocks(index.packages)
        kept = (block for block in blocks if block.partition("\n")[0] not in first_lines)
        reduced.append(replace(index, packages="\n\n".join(kept)))
    return reduced


def _dependencies(fields: Stanza) -> list[str]:
    return [
        option["name"]
        for options in _relations(fields, "pre-depends", "depends")
        for option in options
    ]


def _family(source: str) -> frozenset[str]:
    return KERNEL if source in KERNEL else frozenset({source})


def _relatives(name: str, locked: Mapping[str, Stanza]) -> list[str]:
    """Return the locked packages of a package's family, including itself."""
    family = _family(origins.source(locked[name]).name)
    return [other for other, fields in locked.items() if origins.source(fields).name in family]


def _linked(fields: Stanza, names: Collection[str]) -> list[origins.Source]:
    """Return those of the named sources whose code is statically linked into a package."""
    return [source for source in origins.embedded(fields) if source.name in names]


def _after_update(
    names: Collection[str], locked: Mapping[str, Stanza], newest: Newest
) -> dict[str, Stanza]:
    """Return the packages after `names` are updated, with the dependencies that they gain."""
    state = dict(locked)
    queue = [fields for name in names if name in locked and (fields := newest(name))]
    state |= {fields["package"]: fields for fields in queue}
    provided = {
        options[0]["name"]
        for fields in state.values()
        for options in _relations(fields, "provides")
    }
    while queue:
        for options in _relations(queue.pop(), "pre-depends", "depends"):
            is_met = any(
                option["name"] in state or option["name"] in provided for option in options
            )
            # If no option of a dependency is installed, assume that apt adds the first one.
            if not is_met and (added := newest(options[0]["name"])):
                state[added["package"]] = added
                queue.append(added)
    return state


def _unmet(fields: Stanza, state: Mapping[str, Stanza]) -> Iterator[tuple[str, str]]:
    """Yield each package whose version does not suit `fields`, with the relation that says so."""
    for options in _relations(fields, "pre-depends", "depends"):
        present = [option for option in options if option["name"] in state]
        if present and not any(_matches(option, state) for option in present):
            yield present[0]["name"], f"needs {present[0].group().strip()}"
    for option, *_ in _relations(fields, "breaks", "conflicts"):
        # A conflict without an operator concerns all versions, so no update can resolve it.
        if option["operator"] and option["name"] in state and _matches(option, state):
            yield option["name"], f"breaks {option.group().strip()}"


def _relations(fields: Stanza, *names: str) -> Iterator[list[re.Match[str]]]:
    """Yield the options of each relation in the control fields `names`."""
    for relation in ",".join(fields.get(name, "") for name in names).split(","):
        matches = (_RELATION.match(text) for text in relation.split("|"))
        options = [match for match in matches if match]
        if options:
            yield options


def _matches(option: re.Match[str], state: Mapping[str, Stanza]) -> bool:
    """Return whether the package that an option names has a version that the option covers."""
    name, relation, bound = option.groups()
    if not relation:
        return True
    order = compare(state[name]["version"], bound)  # Negative, zero or positive.
    return bool(_OPERATORS[relation](order, 0))
