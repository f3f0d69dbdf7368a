"""The extensions of a machine at one moment, and which of them another release would not load.

A release *publishes* extensions, which the machine downloads if a list file enables them. If the
owner has copied a published image into an extension directory by hand, the machine *adopts* it:
from then on, it keeps that extension up to date. All other images are the owner's *own*.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from services.lib.release.version import Version
from services.update.extensions import images, lists
from services.update.extensions.host import SYSEXT, ExtensionHost
from services.update.extensions.images import Image
from services.update.extensions.lists import EnabledLists
from services.update.extensions.matching import Fields, deciding_key, mismatch


class IncompatibleExtension(NamedTuple):
    """One of the owner's extensions that a release does not load, and the field that it needs."""

    image: Image
    why: str
    needs: str


class ExtensionInventory(NamedTuple):
    """The lists and the images of a machine.

    Attributes:
        system: the fields of the running release's os-release file.
        lists: the names that the list files enable and disable.
        copies: published builds that were copied by hand, and are waiting to be adopted.
        own: all other images.
    """

    host: ExtensionHost
    running: Version
    system: Fields
    lists: EnabledLists
    copies: tuple[Image, ...]
    own: tuple[Image, ...]

    @classmethod
    def take(cls, host: ExtensionHost, *, scan: bool = True) -> ExtensionInventory:
        """Read the machine's files. See `images.find` for `scan`. Raises StrakeError."""
        listed, system = lists.load(host), host.os_release()
        adoptable = (lists.published(host) | listed.enabled.keys()) - listed.disabled
        found = images.find(host, scan=scan)
        copies = tuple(each for each in found if copied_extension(host, each) in adoptable)
        own = tuple(each for each in found if each not in copies and not each.shadowed)
        return cls(host, host.running(), system, listed, copies, own)

    @property
    def managed(self) -> frozenset[str]:
        """The names of the published extensions to provide. An own image overrides its namesake."""
        names = self.lists.enabled.keys() | {copied_extension(self.host, c) for c in self.copies}
        built_in = lists.BUILT_IN - lists.published(self.host)
        return frozenset(names - built_in - {each.name for each in self.own if each.kind is SYSEXT})

    def why_not_merged(self) -> str:
        """Return why systemd has not merged an image that fits, as far as that is known."""
        for image in self.own:
            if image.kind is SYSEXT and image.release is None:
                return f"{image.path} may be damaged, and one such image keeps all from loading"
        return "systemd has not merged it"

    def losses(self, old: Fields, new: Fields) -> Iterator[IncompatibleExtension]:
        """Yield the own extensions that `old` loads and `new` does not, and that have no successor.

        A successor is an image that only `new` loads, and whose name differs in its version alone.
        """
        in_use = [
            (image, image.release.fields)
            for image in self.own
            if image.release is not None
            and (self.host.merges_at_boot(image.kind) or self.host.merged(image.kind))
        ]
        successors = {
            image.family
            for image, fields in in_use
            if mismatch(fields, old, image.kind) and not mismatch(fields, new, image.kind)
        }
        for image, fields in in_use:
            why = mismatch(fields, new, image.kind)
            if why and not mismatch(fields, old, image.kind) and image.family not in successors:
                key = deciding_key(fields, new, image.kind)
                yield IncompatibleExtension(image, why, f"{key}={new[key]}")


def copied_extension(host: ExtensionHost, image: Image) -> str:
    """Return the name of the published extension that an image is a build of, or "".

    Published builds are disk images for one level of this OS that allow any file name. An image
    that the owner made, or got elsewhere, is not mistaken for one because of its name.
    """
    release = image.release
    if (
        release is not None
        and release.any_name
        and release.fields.get("ID") == host.os_release().get("ID")
        and release.fields.get("SYSEXT_LEVEL", "").isdecimal()
        and image.kind is SYSEXT
        and image.path.suffix == ".raw"
        and not (image.is_directory or image.content.is_block_device())
        and not image.path.is_relative_to(host.path("/run"))
    ):
        return release.name
    return ""
