"""Load a brand: the name, texts, URLs and keys that turn the image into a vendor's product.

A brand is a directory with a `brand.toml`. Every file that brand.toml refers to must be inside that
directory. No code or other data refers to a particular brand, so adding a brand only takes adding a
directory. The *base* is the distribution before a brand's additions and removals. A *line* is a
channel that a brand defines besides alpha, beta and stable, such as one with long-term support.

The issue and motd templates may use `$name`, `$id`, `$version`, `$channel` and `$pretty_name`. `$$`
is a literal dollar sign. The issue template may also use the escapes of agetty(8), such as `\\4`
for the IPv4 address.
"""

from __future__ import annotations

import datetime
import re
import string
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path, PurePosixPath

from services.lib.errors import StrakeError
from services.lib.release import architectures, extension_names, flavors, variants
from services.lib.release.variants import Variant
from services.lib.release.version import BRANCHES, Version, line_name_problem, load_version_file
from services.lib.text import textfile, toml
from services.lib.text.toml import StringFormat, Table
from tools import install_lock, package_settings
from tools import module_settings as modules
from tools.package_settings import AptArchive, FirstBoot, Removed

DEFAULT_BRAND = "strake"
DEFAULT_SLOT_MIB = 1024
"""The size of a root slot in os/image/layout.toml, which a brand can change."""
_SLOT_MIB = range(256, 65537)

_ID = StringFormat(
    r"[a-z]([a-z0-9._-]{0,30}[a-z0-9])?",
    "up to 32 lowercase letters and digits, with . _ or - between them",
)
LINE = StringFormat(
    r"[^\x00-\x1f\x7f-\x9f\u2028\u2029]*\S[^\x00-\x1f\x7f-\x9f\u2028\u2029]*", "one line of text"
)
"""Text that is not blank and has no control characters. It is unrelated to the class `Line`."""
_COLOUR = StringFormat(
    r"[0-9]{1,3}(;[0-9]{1,3}){0,7}", "an ANSI colour code such as 38;5;75, see os-release(5)"
)
_URL = StringFormat(r"https://[^\s\"'\\$`]+", "a URL such as https://example.org")
_CONTACT = StringFormat(
    r"(?a)mailto:[\w.%+-]+@[\w-]+(\.[\w-]+)+|tel:\+[0-9-]+|https://(?:(?![\"'\\$`<>])[!-~])+",
    "a URI such as mailto:security@example.org, https://example.org/report or tel:+1-555-0100",
)
_EXTENSION = StringFormat(
    r"(?!(cockpit|docker|kubernetes)$)[a-z][a-z0-9-]{0,31}",
    "up to 32 lowercase letters, digits and -, other than cockpit, docker and kubernetes",
)
_FLAVOR = StringFormat(flavors.METAL, flavors.METAL)
_ARCHITECTURE = StringFormat(
    architectures.ARM64.name, f"{architectures.ARM64} (every release has {architectures.DEFAULT})"
)
_IMAGE = StringFormat(
    r"(?=.{1,32}$)[a-z][a-z0-9]*(-[a-z0-9]+)*", "up to 32 lowercase letters, digits and -"
)
_TAG = StringFormat(
    r"(localhost|[a-z0-9-]+(\.[a-z0-9-]+)+)(:[0-9]+)?(/[a-z0-9]+((\.|__?|-+)[a-z0-9]+)*)+"
    r":[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}",
    "a full image name with a tag, such as registry.example.org/acme/agent:1",
)
_KERNEL_ARGUMENT = StringFormat(
    r"(?a)[\w.,:=/@+%!^~\[\]()-]+", "one kernel argument, without spaces, quotes or shell syntax"
)
_RESERVED_ARGUMENT = re.compile(
    r"(--|r[ow]|(rd)?init|root(fstype|flags)?|panic|hostname|(dm[-_]mod|softdog|strake)\.[\w.-]+)(=|$)"
)
"""The arguments on which the verified boot, or the fallback to the other slot, depends."""
_CONFIG = StringFormat(r"config/[\w.-]+", "a file such as config/default.bu")
_KEY_URI = re.compile(r"(file|env|pkcs11|awskms|vault|command):")
_LICENCE = StringFormat(
    r"(?!.*LicenseRef)[A-Za-z0-9(][A-Za-z0-9.+() -]*", "an SPDX expression such as MIT OR ISC"
)
"""LicenseRef is rejected, because the SBOM would have to include the licence text."""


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
    """A container image that comes with every release. `tag` is its name on a machine."""

    name: str
    tag: str


@dataclass(frozen=True, slots=True)
class Brand:
    """A validated brand. Its paths are absolute if `directory` is.

    Attributes:
        channels: the repository URL of each channel: alpha, beta, stable and those in `lines`.
        lines: the channels that the brand defines, such as a long-term line, by name.
        line: the one of `lines` for which an image is built, or empty. See `load_for_image`.
        update: an optional URL that has no effect. Machines update from `channels`.
        root: the pinned TUF root, which defines who may sign releases.
        packages: Debian packages to add to the image: names, and the paths of .deb files.
        overlay: a directory to copy over the root file system, or None.
        kernel_fragments: kernel config fragments to apply after the base's fragments.
        extensions: the names of the brand's own system extensions, which are in `extensions/`.
        images: the container images that releases carry, which are built from `images/`.
        flavors: the flavors that releases have, other than the default one.
        metal_only: whether releases lack the default flavor, so that no kernel is compiled.
        formats: the image formats that releases have besides the raw disk, or None for all.
        architectures: the architectures that releases have besides x86-64.
        kernel_modules: the drivers that are compiled for the metal flavor on x86-64.
        manual: whether releases carry the manual's site.
        archives: the apt archives that `packages` may come from, besides Debian's.
        first_boot: the files of packages that each machine makes for itself.
        removed: what the brand leaves out of the base. See also `removed_packages`.
        kernel_arguments: what the brand adds to the signed kernel command line.
        default_config: the config of a machine that is given none, or None.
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
    update: str
    issue: str
    motd: str
    logo: Path
    keys: Keys
    root: Path
    packages: tuple[str, ...] = ()
    overlay: Path | None = None
    kernel_fragments: tuple[Path, ...] = ()
    clean: ScanRules = ScanRules()
    licence: str = ""
    extensions: tuple[str, ...] = ()
    images: tuple[CarriedImage, ...] = ()
    flavors: tuple[str, ...] = ()
    manual: bool = False
    security: Security = Security()
    lines: Mapping[str, Line] = field(default_factory=dict)
    line: str = ""
    architectures: tuple[str, ...] = ()
    kernel_modules: tuple[modules.Driver, ...] = ()
    metal_only: bool = False
    formats: tuple[str, ...] | None = None
    archives: tuple[AptArchive, ...] = ()
    first_boot: tuple[FirstBoot, ...] = ()
    removed: Removed = Removed()
    kernel_arguments: tuple[str, ...] = ()
    default_config: Path | None = None
    slot_mib: int = DEFAULT_SLOT_MIB
    oldest_slot_mib: int = DEFAULT_SLOT_MIB

    @property
    def variants(self) -> tuple[Variant, ...]:
        """The bootable systems of a release, those for x86-64 first."""
        default = () if self.metal_only else (flavors.DEFAULT,)
        return variants.listed((*default, *self.flavors), self.architectures)

    @property
    def main_flavor(self) -> str:
        """The flavor that commands use unless they are given one."""
        return self.variants[0].flavor

    def support_end(self, channel: str) -> datetime.date | None:
        """Return the first day on which a channel has no support, if the brand states one."""
        own = self.lines[channel].support_end if channel in self.lines else None
        return own or self.security.support_end

    def pretty_name(self, version: Version) -> str:
        """Return the display name followed by the version."""
        return f"{self.name} {version}"


def load_brand(directory: Path) -> Brand:
    """Load and validate the brand in a directory.

    Raises:
        BrandError: brand.toml is missing or invalid, or refers to a file that does not exist.
    """
    path = directory / "brand.toml"
    missing = BrandError(f"no brand in {directory}", "a brand directory must contain brand.toml")
    text = textfile.read(path, BrandError, missing)
    with toml.parse(text, str(path), BrandError) as top:
        return read_brand(top, directory)


def removed_packages(brand: Brand) -> frozenset[str]:
    """Return the base's packages that the brand removes, or replaces with packages of its own.

    Raises:
        InstallLockError: the brand's install.lock is invalid.
    """
    replaced = install_lock.load(brand.directory / install_lock.FILE).replaced
    return frozenset((*brand.removed.packages, *replaced))


def load_for_image(directory: Path, version_file: Path) -> tuple[Brand, Version]:
    """Load a brand and the version to build, and set the brand's `line` from the version file.

    All brands share the version file. If the file names the line `lts`, the image of a brand that
    defines `[channels.lts]` follows that channel. For any other brand, `line` stays empty, and the
    image follows stable.

    Raises:
        BrandError, VersionError: a file is missing or invalid.
    """
    brand, file = load_brand(directory), load_version_file(version_file)
    return replace(brand, line=file.line if file.line in brand.lines else ""), file.version


def read_brand(top: Table, directory: Path) -> Brand:
    """Return the brand that a parsed brand.toml defines."""
    urls, text, channels = top.table("urls"), top.table("text"), top.table("channels")
    add, clean = top.table("add", required=False), top.table("clean", required=False)
    lines = read_lines(channels)
    drivers = modules.read(top)
    extensions = (*add.strings("extensions", _EXTENSION, ()), *modules.extensions(drivers))
    # These keys are read only if present. `ignore` marks them as known all the same, so that the
    # error about a misspelt key lists them.
    top.ignore("metal_only", "formats")
    metal_only = "metal_only" in top and top.boolean("metal_only")
    more_flavors = add.strings("flavors", _FLAVOR, ())
    if metal_only:
        more_flavors = (flavors.METAL,)
    if metal_only and add.strings("kernel_fragments", LINE, ()):
        top.fail(
            "kernel_fragments would have no effect: with metal_only, Debian compiles the kernel",
            "remove the fragments, or remove metal_only to build the default flavor too",
        )
    if drivers and flavors.METAL not in more_flavors:
        top.fail(
            "only the metal flavor's kernel can load a [[kernel_module]]",
            'set flavors = ["metal"] in the [add] table',
        )
    slot_mib = _slot_size(top, "slot_size_mib", DEFAULT_SLOT_MIB)
    has_config = bool(top.string("default_config", _CONFIG, ""))
    return Brand(
        directory=directory,
        id=top.string("id", _ID),
        name=top.string("name", LINE),
        vendor=top.string("vendor", LINE),
        colour=top.string("colour", _COLOUR),
        hostname=top.string("hostname", _ID),
        urls=Urls(*(urls.string(name, _URL) for name in Urls.__dataclass_fields__)),
        channels={name: channels.string(name, _URL) for name in BRANCHES}
        | {name: line.url for name, line in lines.items()},
        lines=lines,
        update=top.string("update", _URL, ""),
        issue=_template(text, "issue"),
        motd=_template(text, "motd"),
        logo=_file(top, "logo", directory),
        keys=_keys(top.table("keys"), directory),
        root=_file(top.table("trust"), "root", directory),
        packages=tuple(dict.fromkeys(add.strings("packages", package_settings.PACKAGE, ()))),
        overlay=_overlay(add, directory),
        kernel_fragments=_paths(add, "kernel_fragments", directory),
        clean=ScanRules(clean.strings("words", LINE, ()), clean.strings("allow", LINE, ())),
        licence=top.string("licence", _LICENCE, ""),
        extensions=tuple(dict.fromkeys(extensions)),
        kernel_modules=drivers,
        images=_images(top),
        flavors=tuple(dict.fromkeys(more_flavors)),
        metal_only=metal_only,
        formats=top.strings("formats", LINE, ()) if "formats" in top else None,
        architectures=tuple(dict.fromkeys(add.strings("architectures", _ARCHITECTURE, ()))),
        manual="manual" in top and top.boolean("manual"),
        security=_security(top.table("security", required=False)),
        archives=package_settings.read_archives(top),
        first_boot=package_settings.read_first_boot(top),
        removed=package_settings.read_removed(top.table("remove", required=False)),
        kernel_arguments=_kernel_arguments(top),
        default_config=_file(top, "default_config", directory) if has_config else None,
        slot_mib=slot_mib,
        oldest_slot_mib=min(slot_mib, _slot_size(top, "oldest_slot_size_mib", slot_mib)),
    )


def _kernel_arguments(top: Table) -> tuple[str, ...]:
    arguments = top.strings("kernel_arguments", _KERNEL_ARGUMENT, ())
    for argument in filter(_RESERVED_ARGUMENT.match, arguments):
        top.fail(
            f"kernel_arguments: {argument} cannot be set",
            "the verified boot and the rollback of a failed update depend on the base's value",
        )
    return arguments


def _slot_size(top: Table, key: str, default: int) -> int:
    size = top.integer(key, default=default)
    if size not in _SLOT_MIB:
        top.fail(f"{key} = {size} must be from {_SLOT_MIB[0]} to {_SLOT_MIB[-1]}")
    return size


def read_lines(channels: Table) -> dict[str, Line]:
    """Return the channels that `[channels]` defines besides the built-in ones."""
    found = {}
    for name in channels.names():
        if name in BRANCHES:
            continue
        if problem := line_name_problem(name):
            channels.fail(*problem)
        if not channels.is_table(name):
            channels.fail(
                f"unknown key {name}",
                f"known: {', '.join(BRANCHES)}; a channel of your own is a table "
                f'[channels.{name}] with url = "https://…"',
            )
        table = channels.table(name)
        table.ignore("support_end")
        end = table.date("support_end") if "support_end" in table else None
        found[name] = Line(table.string("url", _URL), end)
    return found


def _security(table: Table) -> Security:
    contact, policy = table.string("contact", _CONTACT, ""), table.string("policy", _URL, "")
    table.ignore("support_end")  # so that the error about a misspelt key lists it
    return Security(contact, policy, table.date("support_end") if "support_end" in table else None)


def _images(top: Table) -> tuple[CarriedImage, ...]:
    found: list[CarriedImage] = []
    for row in top.table_array("container_image", "name"):
        name = row.string("name", _IMAGE)
        tag = row.string("tag", _TAG, f"localhost/{name}:latest")
        if any(name == other.name or tag == other.tag for other in found):
            row.fail("another image has the same name or tag")
        found.append(CarriedImage(name, tag))
    return tuple(found)


def _keys(table: Table, directory: Path) -> Keys:
    """Read `[keys]`. Its `secure_boot_key` is a URI such as `pkcs11:...`, or else a file's path."""
    key_uri = table.string("secure_boot_key", LINE)
    private = None
    if not _KEY_URI.match(key_uri):
        private, key_uri = _file(table, "secure_boot_key", directory), ""
    certificate = _file(table, "secure_boot_certificate", directory)
    sign_shim = "sign_shim" in table and table.boolean("sign_shim")
    return Keys(
        private, certificate, test=table.boolean("test"), key_uri=key_uri, sign_shim=sign_shim
    )


def _template(table: Table, key: str) -> str:
    value = table.string(key, toml.ANY)
    try:
        string.Template(value).substitute(_PLACEHOLDERS)
    except (KeyError, ValueError) as error:
        hint = (
            "use " + ", ".join(f"${name}" for name in _PLACEHOLDERS) + ", and $$ for a dollar sign"
        )
        table.fail(f"{key}: invalid placeholder: {error}", hint)
    return value


def _file(table: Table, key: str, directory: Path) -> Path:
    path = _inside(table, table.string(key, LINE), directory)
    if not path.is_file():
        table.fail(f"{key}: no such file: {path}")
    return path


def _paths(table: Table, key: str, directory: Path) -> tuple[Path, ...]:
    found = tuple(_inside(table, text, directory) for text in table.strings(key, LINE, ()))
    for path in found:
        if not path.exists():
            table.fail(f"{key}: {path} does not exist")
    return found


def _overlay(table: Table, directory: Path) -> Path | None:
    found = _paths(table, "overlay", directory)
    if len(found) > 1:
        table.fail(f"overlay lists {len(found)} paths, but only one is allowed")
    return found[0] if found else None


def _inside(table: Table, text: str, directory: Path) -> Path:
    pure = PurePosixPath(text)
    if pure.is_absolute() or ".." in pure.parts:
        table.fail(f"{text} must be inside the brand's directory")
    return directory / pure


DEFAULT_CONFIG = "usr/lib/strake/default-config"
"""The brand's default config in an image, which `services.config` reads."""
SLOT_SIZES = "usr/lib/strake/slot-sizes"
"""A file in an image with `slot_mib` and `oldest_slot_mib`, such as "2048 1024".

Later build steps read the sizes from it. It is left out if both sizes are the default.
"""
PINNED_ROOT = "usr/lib/strake/trust/root.json"
"""The pinned TUF root in an image, which `services.lib.trust` reads."""


def render_files(brand: Brand, version: Version, flavor: str = flavors.DEFAULT) -> dict[str, bytes]:
    """Return the branded files of an image by relative path. Reads the logo and the TUF root."""
    variant = "" if flavor == flavors.DEFAULT else f'VARIANT_ID="{flavor}"\n'
    files = {
        "usr/lib/os-release": (os_release(brand, version) + variant).encode(),
        "etc/issue": render_issue(brand, version).encode(),
        "etc/issue.net": f"{brand.pretty_name(version)}\n".encode(),
        "etc/motd": render(brand.motd, brand, version).encode(),
        f"usr/share/pixmaps/{brand.id}.svg": brand.logo.read_bytes(),
        PINNED_ROOT: brand.root.read_bytes(),
        "usr/share/coreos/release": f"COREOS_RELEASE_VERSION={version}\n".encode(),
        "usr/share/coreos/update.conf": update_settings(brand, version).encode(),
    }
    if brand.oldest_slot_mib != DEFAULT_SLOT_MIB or brand.slot_mib != DEFAULT_SLOT_MIB:
        files[SLOT_SIZES] = f"{brand.slot_mib} {brand.oldest_slot_mib}\n".encode()
    # This file tells a machine how the brand's extensions differ from the standard ones. A brand
    # that adds the extension `agent` and removes `docker` has the lines `agent` and `-docker`.
    removed = [f"-{name}" for name in brand.removed.parts if name in extension_names.STANDARD]
    if brand.extensions or removed:
        names = "".join(f"{name}\n" for name in (*brand.extensions, *removed))
        files[extension_names.PUBLISHED.lstrip("/")] = names.encode()
    return files


def update_settings(brand: Brand, version: Version) -> str:
    """Return the default update.conf, which `services.update.settings` reads."""
    servers = (f"SERVER_{name.upper()}={url}\n" for name, url in brand.channels.items())
    about = "# Defaults. Override them in /etc/coreos/update.conf.\n"
    return f"{about}GROUP={brand.line or version.channel}\n{''.join(servers)}"


BASE_HOME = b"https://strake.example.org"
"""The home URL in the base's unit files. `rebrand` replaces it with the brand's."""


def rebrand(unit: bytes, brand: Brand) -> bytes:
    """Return a unit file with the base's home URL replaced by the brand's."""
    return unit.replace(BASE_HOME, brand.urls.home.replace("%", "%%").encode())


def render(template: str, brand: Brand, version: Version) -> str:
    """Substitute the `$` placeholders in one of the brand's templates."""
    return string.Template(template).substitute(_placeholders(brand, version))


def render_issue(brand: Brand, version: Version) -> str:
    """Return /etc/issue. Backslashes in the substituted values are escaped for agetty(8)."""
    names = {key: text.replace("\\", r"\\") for key, text in _placeholders(brand, version).items()}
    return string.Template(brand.issue).substitute(names)


def os_release(brand: Brand, version: Version) -> str:
    """Return the contents of os-release(5)."""
    fields = {
        "NAME": brand.name,
        "ID": brand.id,
        "VERSION": str(version),
        "VERSION_ID": str(version),
        "PRETTY_NAME": brand.pretty_name(version),
        "IMAGE_ID": brand.id,
        "IMAGE_VERSION": str(version),
        "SYSEXT_LEVEL": str(version.build),
        "ANSI_COLOR": brand.colour,
        "CPE_NAME": f"cpe:2.3:o:{brand.id}:{brand.id}:{version}:*:*:*:*:*:*:*",
        "VENDOR_NAME": brand.vendor,
        "VENDOR_URL": brand.urls.vendor,
        "HOME_URL": brand.urls.home,
        "DOCUMENTATION_URL": brand.urls.documentation,
        "SUPPORT_URL": brand.urls.support,
        "BUG_REPORT_URL": brand.urls.bug_report,
        "DEFAULT_HOSTNAME": brand.hostname,
        "LOGO": brand.id,
    }
    if support_end := brand.support_end(brand.line):
        fields["SUPPORT_END"] = support_end.isoformat()
    return "".join(f'{key}="{_SPECIAL.sub(_ESCAPED, text)}"\n' for key, text in fields.items())


def loader_release(brand: Brand, version: Version) -> str:
    """Return the os-release variant for boot loaders.

    systemd-boot strips quotes but does not process escapes. So a value that contains quotes or
    dollar signs is written unquoted where possible. Other systemd programs read both forms alike.
    """
    lines = [line.partition("=") for line in os_release(brand, version).splitlines()]
    return "".join(f"{key}={_unquoted(value)}\n" for key, _, value in lines)


def _unquoted(value: str) -> str:
    """Return a quoted value of os-release without its quotes and escapes, if that is safe.

    The name Bob "B" Linux is written as it is, so that systemd-boot shows no backslashes. A value
    stays quoted if it has no escapes, or if it would be misread without quotes: it contains a
    backslash, starts with a quote, or starts or ends with a space.
    """
    escaped = value[1:-1]
    plain = _UNESCAPE.sub(r"\1", escaped)
    needs_quotes = "\\" in plain or plain[:1] in "\"'" or plain != plain.strip()
    return value if plain == escaped or needs_quotes else plain


_UNESCAPE = re.compile(r"\\(.)")
_SPECIAL, _ESCAPED = re.compile(r"[\"$\\`]"), r"\\\g<0>"
"""The characters that shells and os-release(5) require to be escaped inside double quotes."""


def _placeholders(brand: Brand, version: Version) -> dict[str, str]:
    return {
        "id": brand.id,
        "name": brand.name,
        "version": str(version),
        "channel": brand.line or version.channel,
        "pretty_name": brand.pretty_name(version),
    }


_PLACEHOLDERS = dict.fromkeys(("id", "name", "version", "channel", "pretty_name"), "")
