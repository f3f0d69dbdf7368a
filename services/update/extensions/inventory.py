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
    """One of the owner's extensions that a release would not load.

    `needs` is the line that its extension-release file would need, such as `VERSION_ID=401.0.0`.
    """

    image: Image
    why: str
    needs: str


class ExtensionInventory(NamedTuple):
    """The lists and the images of a machine.

    Attributes:
        system: the fields of the running release's os-release file.
        lists: the names that the list files enable and disable.
        copies: published builds that were copied by hand, and are waiting to be adopted.
        own: all other images, except for those that an image of the same name overrides.
    """

    host: ExtensionHost
    running: Version
    system: Fields
    lists: EnabledLists
    copies: tuple[Image, ...]
    own: tuple[Image, ...]

    @classmethod
    def take(cls, host: ExtensionHost, *, scan: bool = True) -> ExtensionInventory:
        """Read the machine's files. Raises StrakeError.

        What is inside a disk image is known from an index. With `scan`, the images that the index
        lacks are read first. Without it, their `release` is None.
        """
        listed = lists.load(host)
        system = host.os_release()
        adoptable = (lists.published(host) | listed.enabled.keys()) - listed.disabled
        found = images.find(host, scan=scan)
        copies = tuple(image for image in found if copied_extension(host, image) in adoptable)
        # An image is `shadowed` if a directory of higher precedence has one of the same name.
        own = tuple(image for image in found if image not in copies and not image.shadowed)
        return cls(host, host.running(), system, listed, copies, own)

    @property
    def managed(self) -> frozenset[str]:
        """The names of the published extensions that the machine downloads and keeps up to date.

        These are the enabled and the copied ones, with two exceptions:

        - If the owner has an own image called docker, the published docker is not downloaded.
        - A list may enable `podman`, which is built into the OS. That name needs no download,
          unless the release does publish an extension called podman.
        """
        names = self.lists.enabled.keys() | {
            copied_extension(self.host, copy) for copy in self.copies
        }
        built_in = lists.BUILT_IN - lists.published(self.host)
        return frozenset(
            names - built_in - {image.name for image in self.own if image.kind is SYSEXT}
        )

    def why_not_merged(self) -> str:
        """Return why systemd has not merged an image that fits, as far as that is known."""
        for image in self.own:
            if image.kind is SYSEXT and image.release is None:
                return f"{image.path} may be damaged, and one such image keeps all from loading"
        return "systemd has not merged it"

    def losses(self, old: Fields, new: Fields) -> Iterator[IncompatibleExtension]:
        """Yield the own extensions that would stop loading with an update.

        `old` and `new` are the os-release fields of the running and the new release. An extension
        is left out if the owner has provided a *successor*: an image that only the new release
        loads, and whose name differs only in its version. For example, tool_1.raw is for 400.0.0
        alone. It is yielded for an update to 401.0.0, unless there is also a tool_2.raw for
        401.0.0.
        """
        # An image is ignored if it could not be read. So is a whole kind of extension, sysext or
        # confext, if systemd neither merges that kind at boot nor has merged it by hand.
        in_use = [
            (image, image.release.fields)
            for image in self.own
            if image.release is not None
            and (self.host.merges_at_boot(image.kind) or self.host.merged(image.kind))
        ]
        successors = {
            image.family  # This is its name without the version, such as `tool`.
            for image, fields in in_use
            if mismatch(fields, old, image.kind) and not mismatch(fields, new, image.kind)
        }
        for image, fields in in_use:
            why = mismatch(fields, new, image.kind)
            stops_loading = why and not mismatch(fields, old, image.kind)
            if stops_loading and image.family not in successors:
                key = deciding_key(fields, new, image.kind)
                yield IncompatibleExtension(image, why, f"{key}={new[key]}")


def copied_extension(host: ExtensionHost, image: Image) -> str:
    """Return the name of the published extension that an image is a build of, or "".

    The file name proves nothing, because the owner may have a docker.raw from elsewhere. A
    published build is recognized by what all of them have in common: it is a .raw file, its
    extension-release file has this OS's ID and a numeric SYSEXT_LEVEL, and it is marked as valid
    under any file name (`any_name`). An image in /run is temporary, and is never adopted.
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
