"""Read and validate brand.toml. Every file that it names must be inside the brand's directory.

The issue and motd templates may use `$name`, `$id`, `$version`, `$channel` and `$pretty_name`. `$$`
is a literal dollar sign. The issue template may also use the escapes of agetty(8), such as `\\4`
for the IPv4 address.
"""

from __future__ import annotations

import re
import string
from dataclasses import replace
from pathlib import Path, PurePosixPath

from services.lib.release import architectures, flavors
from services.lib.release.version import BRANCHES, Version, line_name_problem, load_version_file
from services.lib.text import textfile, toml
from services.lib.text.toml import StringFormat, Table
from tools import install_lock, package_settings
from tools import module_settings as modules
from tools.brand.model import (
    DEFAULT_SLOT_MIB,
    Brand,
    BrandError,
    CarriedImage,
    Keys,
    Line,
    ScanRules,
    Security,
    Urls,
)

_SLOT_MIB = range(256, 65537)

_ID = StringFormat(
    r"[a-z]([a-z0-9._-]{0,30}[a-z0-9])?",
    "up to 32 lowercase letters and digits, with . _ or - between them",
)
_HOSTNAME = StringFormat(
    rf"{_ID.pattern}(-\$(serial|mac))?",
    f"{_ID.description}; -$serial or -$mac may follow",
)
LINE = StringFormat(
    r"[^\x00-\x1f\x7f-\x9f\u2028\u2029]*\S[^\x00-\x1f\x7f-\x9f\u2028\u2029]*", "one line of text"
)
"""Text that is not blank and has no control characters."""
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
_FLAVOR = StringFormat("|".join(flavors.LABELS), " or ".join(flavors.LABELS))
_METAL = StringFormat(flavors.METAL, flavors.METAL)
_ADDRESS = StringFormat(r"[^\s:]*:[^\s:]+", "the address of a target, such as ./app:agent")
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
_BOOT_LOGO = StringFormat(r"config/[\w.-]+\.(bmp|BMP)", "a BMP file such as config/logo.bmp")
_DRIVER = StringFormat(
    r"(?a)[\w*?/-]+", "a module's name such as iwlwifi, or a path such as drivers/net/can/*"
)
_FREE_FIRMWARE = (
    "firmware-ath9k-htc",
    "firmware-carl9170",
    "firmware-linux-free",
    "wireless-regdb",
)
"""The firmware in Debian's `main`. It is so small that any brand with `drivers` gets all of it."""
_KEY_URI = re.compile(r"(file|env|pkcs11|awskms|vault|command):")
_LICENCE = StringFormat(
    r"(?!.*LicenseRef)[A-Za-z0-9(][A-Za-z0-9.+() -]*", "an SPDX expression such as MIT OR ISC"
)
"""LicenseRef is rejected, because the SBOM would have to include the licence text."""
_PLACEHOLDERS = dict.fromkeys(("id", "name", "version", "channel", "pretty_name"), "")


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
    brand = load_brand(directory)
    file = load_version_file(version_file)
    return replace(brand, line=file.line if file.line in brand.lines else ""), file.version


def read_brand(top: Table, directory: Path) -> Brand:
    """Return the brand that a parsed brand.toml defines."""
    urls = top.table("urls")
    text = top.table("text")
    channels = top.table("channels")
    add = top.table("add", required=False)
    clean = top.table("clean", required=False)
    lines = read_lines(channels)
    own_modules = modules.read(top)
    extensions = (*add.strings("extensions", _EXTENSION, ()), *modules.extensions(own_modules))
    # `ignore` marks a key as known, so that the error about a misspelt key lists it. That is needed
    # for the keys that are read only if they are present.
    top.ignore("formats")
    listed_flavors = _flavors(top, add)
    if add.strings("kernel_fragments", LINE, ()) and flavors.LEAN not in listed_flavors:
        top.fail(
            "kernel_fragments would have no effect: the metal flavor has Debian's kernel",
            'set flavors = ["lean"] or ["lean", "metal"] at the top, or remove the fragments',
        )
    if own_modules and flavors.METAL not in listed_flavors:
        top.fail(
            "only the metal flavor's kernel can load a [[kernel_module]]",
            'add "metal" to flavors at the top',
        )
    debian_drivers = add.strings("drivers", _DRIVER, ())
    if debian_drivers and flavors.METAL not in listed_flavors:
        top.fail("drivers are for Debian's kernel", 'add "metal" to flavors at the top')
    packages = add.strings("packages", package_settings.PACKAGE, ())
    if debian_drivers:
        packages += _FREE_FIRMWARE
    slot_mib = _slot_size(top, "slot_size_mib", DEFAULT_SLOT_MIB)
    has_config = bool(top.string("default_config", _CONFIG, ""))
    hostname, _, hostname_suffix = top.string("hostname", _HOSTNAME).partition("-$")
    top.ignore("usb_updates")
    has_boot_logo = bool(top.string("boot_logo", _BOOT_LOGO, ""))
    top.string("update", _URL, "")  # The key is allowed, and has no effect.
    return Brand(
        directory=directory,
        id=top.string("id", _ID),
        name=top.string("name", LINE),
        vendor=top.string("vendor", LINE),
        colour=top.string("colour", _COLOUR),
        hostname=hostname,
        hostname_suffix=hostname_suffix,
        usb_updates="usb_updates" in top and top.boolean("usb_updates"),
        boot_logo=_file(top, "boot_logo", directory) if has_boot_logo else None,
        urls=Urls(*(urls.string(name, _URL) for name in Urls.__dataclass_fields__)),
        channels={name: channels.string(name, _URL) for name in BRANCHES}
        | {name: line.url for name, line in lines.items()},
        lines=lines,
        issue=_template(text, "issue"),
        motd=_template(text, "motd"),
        logo=_file(top, "logo", directory),
        keys=_keys(top.table("keys"), directory),
        root=_file(top.table("trust"), "root", directory),
        packages=tuple(dict.fromkeys(packages)),
        drivers=tuple(dict.fromkeys(debian_drivers)),
        overlay=_overlay(add, directory),
        kernel_fragments=_paths(add, "kernel_fragments", directory),
        clean=ScanRules(clean.strings("words", LINE, ()), clean.strings("allow", LINE, ())),
        licence=top.string("licence", _LICENCE, ""),
        extensions=tuple(dict.fromkeys(extensions)),
        kernel_modules=own_modules,
        images=_images(top),
        flavors=listed_flavors,
        package_sets=add.strings("package_sets", _ADDRESS, ()),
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


def _flavors(top: Table, add: Table) -> tuple[str, ...]:
    """Read `flavors`, and the older keys `metal_only` and `[add] flavors`. The default is lean."""
    top.ignore("flavors", "metal_only")
    metal_only = top.boolean("metal_only") if "metal_only" in top else None
    default = (flavors.METAL,) if metal_only else ("lean",)
    listed = tuple(map(flavors.stored, top.strings("flavors", _FLAVOR, default)))
    if not listed:
        top.fail("flavors is empty", 'list at least one, as in flavors = ["metal"]')
    lists_only_metal = flavors.LEAN not in listed
    if metal_only is not None and metal_only != lists_only_metal:
        top.fail("metal_only contradicts flavors", "remove metal_only")
    return tuple(dict.fromkeys((*listed, *add.strings("flavors", _METAL, ()))))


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
    lines = {}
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
        lines[name] = Line(table.string("url", _URL), end)
    return lines


def _security(table: Table) -> Security:
    contact = table.string("contact", _CONTACT, "")
    policy = table.string("policy", _URL, "")
    table.ignore("support_end")  # so that the error about a misspelt key lists it
    return Security(contact, policy, table.date("support_end") if "support_end" in table else None)


def _images(top: Table) -> tuple[CarriedImage, ...]:
    images: list[CarriedImage] = []
    for row in top.table_array("container_image", "name"):
        name = row.string("name", _IMAGE)
        tag = row.string("tag", _TAG, f"localhost/{name}:latest")
        if any(name == other.name or tag == other.tag for other in images):
            row.fail("another image has the same name or tag")
        images.append(CarriedImage(name, tag, row.string("target", _ADDRESS, "")))
    return tuple(images)


def _keys(table: Table, directory: Path) -> Keys:
    """Read `[keys]`. Its `secure_boot_key` is a URI such as `pkcs11:...`, or else a file's path."""
    key_uri = table.string("secure_boot_key", LINE)
    private = None
    if not _KEY_URI.match(key_uri):
        private = _file(table, "secure_boot_key", directory)
        key_uri = ""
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
    paths = tuple(_inside(table, text, directory) for text in table.strings(key, LINE, ()))
    for path in paths:
        if not path.exists():
            table.fail(f"{key}: {path} does not exist")
    return paths


def _overlay(table: Table, directory: Path) -> Path | None:
    paths = _paths(table, "overlay", directory)
    if len(paths) > 1:
        table.fail(f"overlay lists {len(paths)} paths, but only one is allowed")
    return paths[0] if paths else None


def _inside(table: Table, text: str, directory: Path) -> Path:
    pure = PurePosixPath(text)
    if pure.is_absolute() or ".." in pure.parts:
        table.fail(f"{text} must be inside the brand's directory")
    return directory / pure
