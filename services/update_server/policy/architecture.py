"""Gives a machine only the releases of its architecture, and only the files of its variant.

Packages that an operator uploads have no architecture, and go to every machine of their group.

A *variant* is a flavor of x86-64, such as `default` or `metal`, or another architecture. It is read
from the *board* that a machine reports. In the functions below, `source` is the repository's
channel that has signed the version.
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
    """Return the architecture in a board such as `aarch64-metal` or `amd64-usr`, or `reported`."""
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
    """Return the variant whose files a machine gets. One that names no flavor gets the default."""
    return variant or flavors.DEFAULT


def builds(catalog: Catalog, source: str, version: str) -> list[str]:
    """Return the variants of a signed version."""
    offer = catalog.offer(source, version)
    default = [flavors.DEFAULT] if _has_default_flavor(catalog, source, version) else []
    return [*default, *offer.flavors, *offer.architectures]


def _has_default_flavor(catalog: Catalog, source: str, version: str) -> bool:
    """A release without that flavor repeats the file of another one as its package."""
    package = catalog.packages.get(version)
    names = (file.name for file in catalog.offer(source, version).flavors.values())
    return package is None or package.name not in names


def has_build(catalog: Catalog, source: str, version: str, variant: str) -> bool:
    """Return whether a version is for a variant, as far as the catalog knows."""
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
    """Return a version's package, with the file for the board's flavor on an architecture it has.

    A version without that flavor has no file. It is still offered, because the board names only
    the running flavor, and the machine may be set to switch to another.
    """
    found, offer = catalog.packages[version], catalog.offer(source, version)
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
