"""The files of the work tree that can go into one brand's image of one variant.

A *variant* is a flavor and an architecture, such as metal on arm64. `./strake push` hashes these
files, and compares the digests with those from the build of the running image to see what changed.
"""

import hashlib
import os
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from services.lib.release import flavors
from services.lib.release.variants import Variant
from tools.brand import Brand, load_brand
from tools.brand.image_files import rebrand

BRANDS = "os/brands"
EXECUTABLE, LINK = "+x", "+link"
"""The suffixes that are appended to the SHA-256 of an executable file and of a symlink."""

Digests = Mapping[str, str]
"""The digest of each source, by its path in the work tree."""

_TOPS = ("3rdparty", "build-support", "os", "pants-plugins", "services", "tools")
_VERSION = "release/version.toml"
_BASE_OVERLAY = "os/rootfs/overlay/"
_METAL_OVERLAY = "os/metal/overlay/"
_NO_INPUTS = re.compile(
    r"os/(brands|inventory|vagrant|image/formats)|os/brands/[^/]+/(dist|trust/private)"
    r"|tools/(buildsystem|formats|lab|lint|push|remote|reproduce|vm)|services/update/push"
    r"|(.*/)?(\.[^/]*|__pycache__|node_modules)"
)
"""The directories to skip.

os/brands is among them, because only one brand counts. `Sources.paths` walks that one separately.
"""
_SCRATCH_FILES = re.compile(r".*~|.*\.(orig|rej)|\..*\.sw.|\.#.*|#.*#|\.DS_Store|\.gitkeep")
"""The names of files that Pants or the image leave out in any directory, such as editor backups."""
_NOT_BUILT = re.compile(
    r".*(_test\.py|/conftest\.py|/testkit\w*\.py|\.md|/\.git\w+)"
    r"|os/brands/[^/]+/(page\.toml|strake\.toml|\.gitlab-ci\.yml|trust/(?!.*root\.json).*)"
)
"""The files that no step reads, unless they are in an overlay."""


@dataclass(frozen=True, slots=True)
class Sources:
    """The work tree in `root`, as the build of one image sees it."""

    root: Path
    brand: Brand
    variant: Variant

    @classmethod
    def of(cls, root: Path, brand: str, variant: Variant) -> Sources:
        """Load a brand by name. Raises BrandError."""
        return cls(root, load_brand(root / BRANDS / brand), variant)

    @property
    def brand_path(self) -> str:
        """The brand's directory, relative to `root`."""
        return f"{BRANDS}/{self.brand.directory.name}"

    @property
    def overlays(self) -> tuple[str, ...]:
        """The directories that are copied into the image, in order, each with a final slash."""
        found = [_BASE_OVERLAY]
        if self.variant.flavor == flavors.METAL:
            found.append(_METAL_OVERLAY)
        if self.brand.overlay is not None:
            found.append(
                f"{self.brand_path}/{self.brand.overlay.relative_to(self.brand.directory)}/"
            )
        if not self.variant.is_x86:
            found.append(f"{self.brand_path}/{self.variant.architecture}/overlay/")
        return tuple(found)

    def read(self, path: str) -> bytes:
        """Return a file as the build would put it into the image."""
        data = (self.root / path).read_bytes()
        is_base = path.startswith((_BASE_OVERLAY, _METAL_OVERLAY))
        return rebrand(data, self.brand) if is_base else data

    def digests(self) -> dict[str, str]:
        """Hash all sources. A link's digest covers its target's name, and a target file's data."""
        found = {}
        for path in self.paths():
            file = f"{self.root}/{path}"
            with suppress(FileNotFoundError):  # An editor is replacing it, or a link dangles.
                if os.path.islink(file):
                    content = os.readlink(file).encode()
                    content += self.read(path) if os.path.isfile(file) else b""
                    found[path] = hashlib.sha256(content).hexdigest() + LINK
                else:
                    suffix = EXECUTABLE if os.stat(file).st_mode & 0o100 else ""
                    found[path] = hashlib.sha256(self.read(path)).hexdigest() + suffix
        return found

    def paths(self) -> Iterator[str]:
        """Yield the path of each source."""
        # The metal flavor has Debian's kernel, so os/kernel is only for the other one.
        other_flavor = "os/kernel/" if self.variant.flavor == flavors.METAL else "os/metal/"
        yield _VERSION
        for top in (*_TOPS, self.brand_path):
            for path in _walk(self.root, top):
                is_input = "/overlay/" in path or not _NOT_BUILT.fullmatch(path)
                if is_input and not path.startswith(other_flavor):
                    yield path


def _walk(root: Path, top: str) -> Iterator[str]:
    """Yield the files and links below `root`/`top`, relative to `root`, that Pants can see."""
    with suppress(FileNotFoundError), os.scandir(f"{root}/{top}") as entries:
        for entry in entries:
            path = f"{top}/{entry.name}"
            if not entry.is_dir():
                if not _SCRATCH_FILES.fullmatch(entry.name):
                    yield path
            elif not _NO_INPUTS.fullmatch(path):
                yield from (path,) if entry.is_symlink() else _walk(root, path)
