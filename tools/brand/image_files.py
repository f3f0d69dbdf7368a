"""The files of an image that carry a brand: os-release, the login texts and update.conf."""

from __future__ import annotations

import re
import string

from services.lib.release import extension_names, flavors
from services.lib.release.version import Version
from tools import package_settings
from tools.brand.model import (
    DEFAULT_SLOT_MIB,
    Brand,
)

DEFAULT_CONFIG = "usr/lib/strake/default-config"
"""The brand's default config in an image, which `services.config` reads."""
SLOT_SIZES = "usr/lib/strake/slot-sizes"
"""A file in an image with `slot_mib` and `oldest_slot_mib`, such as "2048 1024".

Later build steps read the sizes from it. It is left out if both sizes are the default.
"""
PINNED_ROOT = "usr/lib/strake/trust/root.json"
"""The pinned TUF root in an image, which `services.lib.trust` reads."""
_HOSTNAME_SUFFIX = "usr/lib/hostname-suffix"
"""Read by `services.config.device_name`."""
_USB_UPDATES = "usr/lib/strake/usb-updates"
"""The flag for which 90-usb-update.rules looks."""
_AGENT_MEMORY = "usr/lib/systemd/system/update-engine.service.d/10-slot-size.conf"
_WHEELS_PTH = "usr/lib/python3/dist-packages/00-wheels.pth"
_WHEELS_FIRST = (
    f'import sys; sys.flags.no_user_site or sys.path.insert(-1, "/{package_settings.WHEELS}")\n'
)
"""The content of `_WHEELS_PTH`, which puts a brand's wheels ahead of Debian's modules.

When Python runs the line, Debian's directory is the last entry of `sys.path`. Strake's programs run
with `-s`, which sets `no_user_site`, and so do not see the wheels.
"""


def render_files(brand: Brand, version: Version, flavor: str = flavors.LEAN) -> dict[str, bytes]:
    """Return the branded files of an image by relative path. Reads the logo and the TUF root."""
    variant = "" if flavor == flavors.LEAN else f'VARIANT_ID="{flavor}"\n'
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
    if brand.slot_mib > DEFAULT_SLOT_MIB:
        files[_AGENT_MEMORY] = _agent_memory(brand.slot_mib).encode()
    if brand.hostname_suffix:
        files[_HOSTNAME_SUFFIX] = f"{brand.hostname_suffix}\n".encode()
    if brand.usb_updates:
        files[_USB_UPDATES] = b""
    if any(map(package_settings.is_wheel, brand.packages)):
        files[_WHEELS_PTH] = _WHEELS_FIRST.encode()
    # This file tells a machine how the brand's extensions differ from the standard ones. A brand
    # that adds the extension `agent` and removes `docker` has the lines `agent` and `-docker`.
    removed = [f"-{name}" for name in brand.removed.parts if name in extension_names.STANDARD]
    if brand.extensions or removed:
        names = "".join(f"{name}\n" for name in (*brand.extensions, *removed))
        files[extension_names.PUBLISHED.lstrip("/")] = names.encode()
    return files


def _agent_memory(slot_mib: int) -> str:
    """Return a drop-in with more memory for the update agent, which holds a slot's hash tree."""
    high_mib = 96 + (slot_mib - DEFAULT_SLOT_MIB) // 16
    return f"[Service]\nMemoryHigh={high_mib}M\nMemoryMax={high_mib + 32}M\n"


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
_SPECIAL = re.compile(r"[\"$\\`]")
"""The characters that shells and os-release(5) require to be escaped inside double quotes."""
_ESCAPED = r"\\\g<0>"
"""The replacement that puts a backslash before the match."""


def _placeholders(brand: Brand, version: Version) -> dict[str, str]:
    return {
        "id": brand.id,
        "name": brand.name,
        "version": str(version),
        "channel": brand.line or version.channel,
        "pretty_name": brand.pretty_name(version),
    }
