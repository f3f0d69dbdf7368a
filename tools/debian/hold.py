"""Update some packages of a lock, and hold all others at their locked versions.

apt is shown only the locked version of a held package, even if Debian has since removed it. Before
that, `with_required` works out which other packages must move too, because apt's solver would only
report that it cannot install the set.

`locked` has the control fields (a `Stanza`) of each locked package, by name. A *family* is a source
package, or all sources of the kernel: its binary packages move together. A relation such as
`libc6 (>= 2.41) | other` is a list of *options*. Each is a match of `_RELATION`, whose groups are
the name, the operator and the version.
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
"""Returns the newest version of a binary package that the indices have."""

_RELATION = re.compile(
    r"\s*([a-z0-9][a-z0-9.+-]*)(?::\w+)?\s*(?:\(\s*(<<|<=|=|>=|>>)\s*([^)\s]+)\s*\))?"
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

    These are all packages from the same source, and the packages that Debian has rebuilt with
    another version of that source linked in.
    """
    family = KERNEL if name == "kernel" else _family(name)
    if name in locked:
        family |= _family(origins.source(locked[name]).name)
    found = {each for each, fields in locked.items() if origins.source(fields).name in family}
    linked = {each: was for each, fields in locked.items() if (was := _linked(fields, family))}
    if not found and not linked:
        return None
    return found | {
        each for each, was in linked.items() if _linked(newest(each) or locked[each], family) != was
    }


def with_required(
    names: Collection[str], locked: Mapping[str, Stanza], newest: Newest
) -> dict[str, str]:
    """Return the other locked packages that must be updated with `names`, each with the reason."""
    reasons = dict.fromkeys(names, "")
    while True:
        state = _after_update(reasons, locked, newest)
        held = {name for name in locked if name not in reasons and newest(name)}
        # If an unmet relation has exactly one held side, that side must be updated too.
        forced = {}
        for fields in state.values():
            package = fields["package"]
            for other, text in _unmet(fields, state):
                if (other in held) != (package in held):
                    held_side = other if other in held else package
                    forced[held_side] = f"{package} {fields['version']} {text}"
        if not forced:
            return {name: reason for name, reason in reasons.items() if name not in names}
        for name, reason in sorted(forced.items()):
            family = _family(origins.source(locked[name]).name)
            for each, fields in locked.items():
                if origins.source(fields).name in family:
                    reasons.setdefault(each, reason)


def kept_back(
    names: Collection[str], locked: Mapping[str, Stanza], newest: Newest
) -> dict[str, str]:
    """Return the packages that cannot move while some sources or binaries keep their versions.

    These are the packages that `names` select, and those whose update would update or remove one.
    Each maps to the name that keeps it back.
    """
    kept = {package: name for name in names for package in selected(name, locked, newest) or ()}
    if not kept:
        return {}
    outdated: dict[frozenset[str], set[str]] = {}
    for package, fields in locked.items():
        if package not in kept and (newest(package) or fields)["version"] != fields["version"]:
            outdated.setdefault(_family(origins.source(fields).name), set()).add(package)
    updated = (
        fields if name in kept else newest(name) or fields for name, fields in locked.items()
    )
    # The kept packages that nothing would depend on after the update, and that apt would drop.
    orphans = kept.keys() - {name for fields in updated for name in _dependencies(fields)}
    for packages in outdated.values():
        dropped = orphans & {
            name for package in packages for name in _dependencies(locked[package])
        }
        if blockers := dropped | (kept.keys() & with_required(packages, locked, newest)):
            kept |= dict.fromkeys(packages, kept[min(blockers)])
    # An old version may need a library that Debian has since removed.
    queue = list(kept)
    while queue:
        package = queue.pop()
        for needed in _dependencies(locked[package]):
            if needed in locked and needed not in kept and not newest(needed):
                kept[needed] = kept[package]
                queue.append(needed)
    return kept


def indices_holding(
    indices: Sequence[SuiteIndex], held: Mapping[LockedPackage, Stanza]
) -> list[SuiteIndex]:
    """Return indices in which each held package has only its locked version."""
    first, *others = indices_without(indices, [package.name for package in held])
    blocks = [first.packages] if first.packages else []
    for package, control in held.items():
        file = {"filename": package.pool, "size": str(package.size), "sha256": package.sha256}
        fields = {"package": package.name, **control, **file}
        lines = {key.title(): " ".join(text.split()) for key, text in fields.items()}
        blocks.append(deb822.dump(lines).strip())
    return [replace(first, packages="\n\n".join(blocks)), *others]


def indices_without(indices: Sequence[SuiteIndex], names: Collection[str]) -> list[SuiteIndex]:
    """Return indices that lack some packages."""
    first_lines = {f"Package: {name}" for name in names}
    found = []
    for index in indices:
        blocks = deb822.blocks(index.packages)
        kept = (block for block in blocks if block.partition("\n")[0] not in first_lines)
        found.append(replace(index, packages="\n\n".join(kept)))
    return found


def _dependencies(fields: Stanza) -> list[str]:
    return [
        option[1] for options in _relations(fields, "pre-depends", "depends") for option in options
    ]


def _family(source: str) -> frozenset[str]:
    return KERNEL if source in KERNEL else frozenset({source})


def _linked(fields: Stanza, names: Collection[str]) -> list[origins.Source]:
    """Return those of the named sources whose code is statically linked into a package."""
    return [each for each in origins.embedded(fields) if each.name in names]


def _after_update(
    names: Collection[str], locked: Mapping[str, Stanza], newest: Newest
) -> dict[str, Stanza]:
    """Return the packages after `names` are updated, with the dependencies that they gain."""
    state = dict(locked)
    queue = [fields for name in names if name in locked and (fields := newest(name))]
    state |= {fields["package"]: fields for fields in queue}
    provided = {
        options[0][1] for fields in state.values() for options in _relations(fields, "provides")
    }
    while queue:
        for options in _relations(queue.pop(), "pre-depends", "depends"):
            is_met = any(option[1] in state or option[1] in provided for option in options)
            if not is_met and (added := newest(options[0][1])):
                state[added["package"]] = added
                queue.append(added)
    return state


def _unmet(fields: Stanza, state: Mapping[str, Stanza]) -> Iterator[tuple[str, str]]:
    """Yield each package whose version is wrong for this one, with the relation that says so."""
    for options in _relations(fields, "pre-depends", "depends"):
        present = [option for option in options if option[1] in state]
        if present and not any(_matches(option, state) for option in present):
            yield present[0][1], f"needs {present[0][0].strip()}"
    for option, *_ in _relations(fields, "breaks", "conflicts"):
        if option[2] and option[1] in state and _matches(option, state):
            yield option[1], f"breaks {option[0].strip()}"


def _relations(fields: Stanza, *names: str) -> Iterator[list[re.Match[str]]]:
    for relation in ",".join(fields.get(name, "") for name in names).split(","):
        if options := [found for text in relation.split("|") if (found := _RELATION.match(text))]:
            yield options


def _matches(option: re.Match[str], state: Mapping[str, Stanza]) -> bool:
    name, relation, bound = option.groups()
    return not relation or bool(_OPERATORS[relation](compare(state[name]["version"], bound), 0))
