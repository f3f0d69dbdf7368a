"""Gives a machine only the releases of its architecture, and only the files of its variant.

Packages that an operator uploads have no architecture, and go to every machine of their group.

The variant is read from the board that a machine reports, and decides which file of a version the
machine gets:

    board           variant     file                          if the version lacks that file
    x86_64-metal    "metal"     offer.flavors["metal"]        it is offered without a file
    x86_64-default  "default"   the package's own             it is offered without a file
    amd64-usr       ""          the package's own             it is offered without a file
    aarch64-metal   "arm64"     offer.architectures["arm64"]  the machine waits

The flavor "default" is also called *lean* (`flavors.LEAN`). The variant is empty if an x86-64 board
names no flavor. A version's *package* is its Omaha record, which names one file. Its *offer* is
what a channel of the repository has signed about it, and lists the other variants' files.
"""

from __future__ import annotations

from dataclasses import replace
from functools import lru_cache

from services.lib.release import architectures, flavors
from services.update_server.model import Package, Reason, SlotFile
from services.update_server.policy.catalog import Catalog
from services.update_server.policy.waits import Wait

_DEFAULT = architectures.DEFAULT.name
_NO_FILE = SlotFile("", 0, "")


@lru_cache(maxsize=256)
def named(board: str, reported: str = "") -> str:
    """Return the name of a machine's architecture.

    A board such as `aarch64-metal` or `amd64-usr` begins with it. If the board names no known
    architecture, the one that the request has `reported` is used. Without that too, a board of the
    form `NAME-usr` gives NAME, and any other board means x86-64.
    """
    prefix, _, suffix = board.rpartition("-")
    found = architectures.find(board) or architectures.find(prefix)
    fallback = prefix if prefix and suffix == "usr" else _DEFAULT
    return (found or architectures.named(reported or fallback)).name


@lru_cache(maxsize=256)
def variant(board: str, reported: str = "") -> str:
    """Return `MachineRecord.variant` for a request's board and architecture."""
    if (architecture := named(board, reported)) != _DEFAULT:
        return architecture
    return next((flavor for flavor in flavors.ALL if board.endswith(f"-{flavor}")), "")


def of_variant(variant: str) -> str:
    """Return the architecture of a `MachineRecord.variant`."""
    return _DEFAULT if variant in ("", *flavors.ALL) else variant


def counted_as(variant: str) -> str:
    """Return the variant whose files a machine gets: the lean flavor, if `variant` is empty."""
    return variant or flavors.LEAN


def builds(catalog: Catalog, source: str, version: str) -> list[str]:
    """Return the variants of a signed version."""
    offer = catalog.offer(source, version)
    default = [flavors.LEAN] if _has_default_flavor(catalog, source, version) else []
    return [*default, *offer.flavors, *offer.architectures]


def _has_default_flavor(catalog: Catalog, source: str, version: str) -> bool:
    """Return whether a version was built in the lean flavor.

    A package must name a file, which normally is the lean flavor's. In a metal-only release it
    names the metal file, so the same name is also among the offer's other flavors.
    """
    package = catalog.packages.get(version)
    other_files = (file.name for file in catalog.offer(source, version).flavors.values())
    return package is None or package.name not in other_files


def has_build(catalog: Catalog, source: str, version: str, variant: str) -> bool:
    """Return False only if a version is known to lack a variant.

    That is not known of an uploaded package, which lists no variants. Nor is it known of a version
    that the catalog refuses, as unsigned, withdrawn or pruned: `Catalog.refusal` reports those.
    """
    if not catalog.application.signed or catalog.refusal(source, version):
        return True
    return counted_as(variant) in builds(catalog, source, version)


def wait(catalog: Catalog, source: str, version: str, architecture: str) -> Wait | None:
    """Return why a usable version is not for an architecture, or None if it is."""
    if architecture == _DEFAULT or not catalog.application.signed:
        return None
    if architecture in catalog.offer(source, version).architectures:
        return None
    return Wait(Reason.ARCHITECTURE, f"{version} has no build for {architecture}")


def package(catalog: Catalog, source: str, version: str, architecture: str, board: str) -> Package:
    """Return a version's package, with the file for a machine's variant.

    Call `wait` first: the version must have a build for the architecture. If the version lacks the
    board's flavor, the package names no file. The version is still offered, because the board names
    only the running flavor, and the machine may be set to switch to a flavor that the version has.
    """
    found = catalog.packages[version]
    offer = catalog.offer(source, version)
    if not catalog.application.signed:
        return found
    if architecture != _DEFAULT:
        file = offer.architectures[architecture]
    elif board.endswith(f"-{flavors.METAL}"):
        file = offer.flavors.get(flavors.METAL, _NO_FILE)
    elif not _has_default_flavor(catalog, source, version):
        file = _NO_FILE
    else:
        return found
    return replace(found, name=file.name, size=file.size, sha256=file.sha256, sha1="")
