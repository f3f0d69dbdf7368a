"""Find the Debian packages that have the firmware which a brand's `drivers` name."""

import lzma
from collections.abc import Collection, Iterable
from fnmatch import fnmatchcase

from release.errors import ReleaseError
from tools.brand import Brand
from tools.debian import archive, fetch, unpack
from tools.debian.catalogue import Catalogue
from tools.debian.deb import Deb
from tools.debian.lock import NATIVE, Lock
from tools.image.rootfs import modules

_COMPONENT = "non-free-firmware"


def packages(brand: Brand, base: Lock, catalogue: Catalogue) -> set[str]:
    """Return the packages' names. Raises ReleaseError if a driver is not one of Debian's."""
    if not brand.drivers:
        return set()
    compressed = _packed_modules(base, catalogue)
    module_paths: set[str] = set()
    for pattern in brand.drivers:
        matching = modules.requested(compressed, pattern)
        # A missing driver is an error only if the brand has no architecture besides x86-64. With
        # two architectures, a driver may be for only one of them.
        if not matching and not brand.architectures and catalogue.architecture == NATIVE:
            raise ReleaseError(
                f"drivers: Debian's kernel has no module {pattern}",
                "write the name that modprobe takes; a driver that is built in needs no entry",
            )
        module_paths |= matching
    needs = modules.with_dependencies(
        module_paths, compressed, lambda path: modules.read_needs(lzma.decompress(compressed[path]))
    )
    # The Contents index of the first suite tells which package has each firmware file.
    access = (catalogue.mirror, catalogue.transport, catalogue.store)
    contents = archive.fetch_contents(catalogue.indices[0], _COMPONENT, *access)
    firmware = {name for need in needs.values() for name in need.firmware}
    return providers(firmware, contents.splitlines())


def providers(firmware: Collection[str], contents: Iterable[str]) -> set[str]:
    """Return the packages that have one of the files, by the lines of a Contents index.

    A line has a path and its owners, each as SECTION/PACKAGE, and separated by commas:

        usr/lib/firmware/iwlwifi-cc-a0-77.ucode    non-free-firmware/kernel/firmware-iwlwifi
    """
    patterns = [name for name in firmware if "*" in name]
    found = set()
    for line in filter(None, contents):
        path, owners = line.rsplit(None, 1)
        name = path.partition("lib/firmware/")[2]
        if name in firmware or any(fnmatchcase(name, pattern) for pattern in patterns):
            split_owners = (owner.rpartition("/") for owner in owners.split(","))
            # The other sections have boot loaders and metapackages.
            found |= {package for section, _, package in split_owners if section.endswith("kernel")}
    return found


def _packed_modules(base: Lock, catalogue: Catalogue) -> dict[str, bytes]:
    """Return the compressed modules of Debian's kernel, by their paths below `kernel`."""
    kernels = [package for package in base.subset("metal") if package.name.startswith("linux-")]
    found = {}
    for deb in fetch.ensure(kernels, catalogue.store).values():
        for path, member, tar in unpack.members(Deb(deb)):
            if path.endswith(".ko.xz") and (stream := tar.extractfile(member)):
                found[path.partition("/kernel/")[2].removesuffix(".xz")] = stream.read()
    return found
