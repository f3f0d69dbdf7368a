"""The settings of a brand."""

from __future__ import annotations

import datetime
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from services.lib.errors import StrakeError
from services.lib.release import flavors, variants
from services.lib.release.variants import Variant
from services.lib.release.version import Version
from tools import module_settings as modules
from tools.package_settings import AptArchive, FirstBoot, Removed

DEFAULT_BRAND = "strake"
IMAGE_PACKAGES = "os/packages:image"
"""The package set that every image has."""
DEFAULT_SLOT_MIB = 1024
"""The size of a root slot in os/image/layout.toml, which a brand can change."""


class BrandError(StrakeError):
    """A brand's directory or its brand.toml is not valid."""


@dataclass(frozen=True, slots=True)
class Urls:
    """The brand's HTTPS URLs, used in os-release and in configuration files."""

    home: str
    documentation: str
    support: str
    bug_report: str
    vendor: str


@dataclass(frozen=True, slots=True)
class Security:
    """Where to report vulnerabilities, and how long they are fixed. Each part is optional.

    `policy` is the URL of the disclosure policy. `support_end` is the first day without support.
    """

    contact: str = ""
    policy: str = ""
    support_end: datetime.date | None = None


@dataclass(frozen=True, slots=True)
class Line:
    """A channel that the brand defines. Without `support_end`, that of `Security` applies."""

    url: str
    support_end: datetime.date | None = None


@dataclass(frozen=True, slots=True)
class Keys:
    """The Secure Boot key pair: RSA-2048 in PEM files. `test` means the private key is public.

    A private key that is kept outside the repository is identified by a URI such as `pkcs11:...`
    (see `release.signing.keys`), and `secure_boot_key` is then None.
    """

    secure_boot_key: Path | None
    secure_boot_certificate: Path
    test: bool
    key_uri: str = ""
    sign_shim: bool = False
    """Whether the key also signs Debian's shim. If so, disk images boot through that shim."""


@dataclass(frozen=True, slots=True)
class ScanRules:
    """The rules for the scan that finds leftovers of another brand in published files.

    `words` are forbidden, in upper or lower case, except inside one of the phrases in `allow`.
    """

    words: tuple[str, ...] = ()
    allow: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class CarriedImage:
    """A container image that comes with every release. `tag` is its name on a machine.

    `target` is the address of the target that builds it, or empty if it is built from images/NAME.
    """

    name: str
    tag: str
    target: str = ""


@dataclass(frozen=True, slots=True)
class Brand:
    """A validated brand. Its paths are absolute if `directory` is.

    Attributes:
        channels: the repository URL of each channel: alpha, beta, stable and those in `lines`.
        lines: the channels that the brand defines, such as a long-term line, by name.
        line: the one of `lines` for which an image is built, or empty. See `load_for_image`.
        root: the pinned TUF root, which defines who may sign releases.
        packages: Debian packages to add to the image: names, and the paths of .deb files.
        drivers: the modules of Debian's kernel to add: names or paths, with wildcards.
        overlay: a directory to copy over the root file system, or None.
        kernel_fragments: kernel config fragments to apply after the base's fragments.
        extensions: the names of the brand's own system extensions, which are in `extensions/`.
        images: the container images that releases carry, which are built from `images/`.
        flavors: the flavors that releases have, with lean under its stored name, "default".
            Commands use the first.
        package_sets: the addresses of further package sets, which are unpacked into the image.
        formats: the image formats that releases have besides the raw disk, or None for all.
        architectures: the architectures that releases have besides x86-64.
        kernel_modules: the drivers that are compiled for the metal flavor on x86-64.
        manual: whether releases carry the manual's site.
        archives: the apt archives that `packages` may come from, besides Debian's.
        first_boot: the files of packages that each machine makes for itself.
        removed: what the brand leaves out of the base. See also `removed_packages`.
        kernel_arguments: what the brand adds to the signed kernel command line.
        default_config: the config of a machine that is given none, or None.
        hostname_suffix: what each machine appends to `hostname`: `serial`, `mac` or nothing.
        usb_updates: whether a machine updates from a USB stick when one is inserted.
        slot_mib: the size of a new machine's root slots.
        oldest_slot_mib: the size of the smallest root slots that any existing machine has. Releases
            must fit into those.
        licence: the SPDX expression for the brand's own files, or empty if unspecified.
        clean: the rules for the scan that finds leftovers of another brand.
    """

    directory: Path
    id: str
    name: str
    vendor: str
    colour: str
    hostname: str
    urls: Urls
    channels: Mapping[str, str]
    issue: str
    motd: str
    logo: Path
    keys: Keys
    root: Path
    packages: tuple[str, ...] = ()
    drivers: tuple[str, ...] = ()
    overlay: Path | None = None
    kernel_fragments: tuple[Path, ...] = ()
    clean: ScanRules = ScanRules()
    licence: str = ""
    extensions: tuple[str, ...] = ()
    images: tuple[CarriedImage, ...] = ()
    flavors: tuple[str, ...] = (flavors.METAL,)
    manual: bool = False
    security: Security = Security()
    lines: Mapping[str, Line] = field(default_factory=dict)
    line: str = ""
    architectures: tuple[str, ...] = ()
    kernel_modules: tuple[modules.Driver, ...] = ()
    package_sets: tuple[str, ...] = ()
    formats: tuple[str, ...] | None = None
    archives: tuple[AptArchive, ...] = ()
    first_boot: tuple[FirstBoot, ...] = ()
    removed: Removed = Removed()
    kernel_arguments: tuple[str, ...] = ()
    default_config: Path | None = None
    hostname_suffix: str = ""
    usb_updates: bool = False
    boot_logo: Path | None = None
    slot_mib: int = DEFAULT_SLOT_MIB
    oldest_slot_mib: int = DEFAULT_SLOT_MIB

    @property
    def variants(self) -> tuple[Variant, ...]:
        """The bootable systems of a release, in the order of `variants.ALL`."""
        return variants.listed(sorted(self.flavors, key=flavors.ALL.index), self.architectures)

    @property
    def has_own_kernel(self) -> bool:
        """Whether it has the lean flavor, for which a kernel is compiled."""
        return flavors.LEAN in self.flavors

    @property
    def main_flavor(self) -> str:
        """The flavor that commands use unless they are given one."""
        return self.flavors[0]

    def support_end(self, channel: str) -> datetime.date | None:
        """Return the first day on which a channel has no support, if the brand states one."""
        own = self.lines[channel].support_end if channel in self.lines else None
        return own or self.security.support_end

    def pretty_name(self, version: Version) -> str:
        """Return the display name followed by the version."""
        return f"{self.name} {version}"
