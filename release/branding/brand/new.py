"""Create a new brand from templates. The vendor may edit all of the generated files."""

import datetime
import html
import json
import os
import re
import shutil
from dataclasses import dataclass, replace
from pathlib import Path

from release import markdown
from release.branding.brand.secureboot import generate_key_pair
from release.contents.artifacts import BRANDS, DEFAULT_BRAND
from release.errors import ReleaseError
from release.rules.policy import QualificationPolicy
from release.signing.keys import KeyDirectory, KeysError, make_test_keyring, write_keyring
from services.lib.release import flavors
from services.lib.text import toml
from tools.brand import Brand, load_brand
from tools.brand.parser import LINE

_NAME = re.compile(r"[a-z][a-z0-9]{1,23}")
_LABEL = r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?"
_DOMAIN = re.compile(rf"{_LABEL}(\.{_LABEL})+")
_KERNEL_SUFFIX = "-strake"
"""The suffix of `uname -r` in the kernel that all brands share."""


class BrandCreationError(ReleaseError):
    """A brand cannot be created: it already exists, or its name, title or domain is invalid."""


@dataclass(frozen=True, slots=True)
class ImageChoice:
    """The images that a new brand builds. The fields are those of `Brand`."""

    flavors: tuple[str, ...] = (flavors.METAL,)
    formats: tuple[str, ...] | None = None


USUAL_IMAGES = ImageChoice()


@dataclass(frozen=True, slots=True)
class TemplateValues:
    """The values that are substituted into the templates."""

    id: str
    name: str
    domain: str
    images: ImageChoice = USUAL_IMAGES


def create(
    root: Path, name: str, title: str = "", domain: str = "", images: ImageChoice = USUAL_IMAGES
) -> Brand:
    """Create `os/brands/NAME` atomically and return the brand.

    Raises:
        BrandCreationError: the brand already exists, or the name, title or domain is invalid.
    """
    values = _validated_values(name, title, domain)
    target = root / BRANDS / name
    if target.exists():
        raise BrandCreationError(
            f"brand {name} already exists in {target}", "edit that brand, or remove it first"
        )
    return _create(target, replace(values, images=images))


def create_at(
    target: Path, name: str, title: str = "", domain: str = "", images: ImageChoice = USUAL_IMAGES
) -> Brand:
    """Create a brand in `target`, which must be an empty directory or not exist.

    Raises:
        BrandCreationError: the name, title or domain is invalid.
    """
    return _create(target, replace(_validated_values(name, title, domain), images=images))


def _create(target: Path, values: TemplateValues) -> Brand:
    temporary = target.with_name(f".{values.id}.new")
    now = datetime.datetime.now(datetime.UTC).replace(microsecond=0)
    shutil.rmtree(temporary, ignore_errors=True)
    try:
        for path, text in _files(values).items():
            (temporary / path).parent.mkdir(parents=True, exist_ok=True)
            (temporary / path).write_text(text, "utf-8")
        _write_keys(temporary / "keys", values, now)
        _write_test_trust(temporary / "trust", now)
        load_brand(temporary)
        if target.is_dir():  # Do not replace it: it may be a shell's working directory.
            shutil.copytree(temporary, target, dirs_exist_ok=True)
        else:
            os.replace(temporary, target)
    finally:
        shutil.rmtree(temporary, ignore_errors=True)
    return load_brand(target)


def check_name(name: str) -> None:
    """Raise BrandCreationError unless `name` is a valid name for a vendor's brand."""
    if not _NAME.fullmatch(name) or name == DEFAULT_BRAND:
        raise BrandCreationError(
            f"{name!r} cannot be the name of a brand",
            "use 2 to 24 lowercase letters and digits, starting with a letter; "
            f"{DEFAULT_BRAND} is reserved",
        )


def _validated_values(name: str, title: str, domain: str) -> TemplateValues:
    check_name(name)
    values = TemplateValues(name, title or name.capitalize(), domain or f"{name}.example.org")
    if not LINE.matches(values.name):
        raise BrandCreationError(
            f"{values.name!r} is not a valid display name", f"use {LINE.description}"
        )
    if not _DOMAIN.fullmatch(values.domain):
        raise BrandCreationError(
            f"{values.domain!r} is not a domain",
            "use a name like acme.example.org, without https://",
        )
    return values


def _files(values: TemplateValues) -> dict[str, str]:
    preset = f"overlay/usr/lib/systemd/system-preset/05-{values.id}.preset"
    return {
        "brand.toml": _brand_toml(values),
        "logo.svg": _logo(values.name),
        "keys/README.md": _KEYS_README.replace("BRAND", values.id).replace(
            "NAME", markdown.escape(values.name)
        ),
        preset: f"# systemd presets of {values.name}. For example: enable example.service\n",
    }


def _logo(name: str) -> str:
    letter = next((char for char in name if char.isalnum()), name.strip()[0])
    return _LOGO.replace("LETTER", html.escape(letter)).replace("NAME", html.escape(name))


def _brand_toml(values: TemplateValues) -> str:
    home = f"https://{values.domain}"
    images = values.images
    formats = '# formats = ["qcow2", "iso"]'
    if images.formats is not None:
        formats = f"formats = {json.dumps(images.formats)}"
    return f"""\
# The vendor's name, URLs, keys and additions to the image. No file outside this directory needs
# to change. docs/reference/brand-toml.md describes every key.

id = "{values.id}"
name = {toml.quote(values.name)}
vendor = {toml.quote(values.name)}
# For the SBOM, you can give the licence of your files in SPDX syntax: licence = "Apache-2.0"
colour = "38;5;208"
# Each machine appends its serial number, or else its MAC address.
hostname = "{values.id}-$serial"
logo = "logo.svg"
# boot_logo = "config/logo.bmp"
# With true, a machine installs a release from a USB stick as soon as it is inserted.
usb_updates = false
# With true, releases carry the manual as a site with your name and colours.
manual = false
# "metal" has Debian's kernel, and runs on any machine. "lean" is smaller and only for virtual
# machines, and its kernel takes an hour of CPU time to compile. Commands use the first.
flavors = {json.dumps([flavors.label(flavor) for flavor in images.flavors])}
# The image formats that releases have besides the raw disk. Without this key, they have all.
{formats}
# Further kernel arguments, and the config of a machine whose owner gives it none.
# kernel_arguments = ["console=ttyS1,115200"]
# default_config = "config/default.bu"
# The size of each of the two root slots. Choose it before your first release: it cannot grow on an
# installed machine.
# slot_size_mib = 1024

[urls]
home = "{home}"
documentation = "{home}/docs"
support = "{home}/support"
bug_report = "{home}/issues"
vendor = "{home}"

# Where to report vulnerabilities, and the first day without security updates. Both appear on the
# download page and in security.txt. Machines warn before that day.
# [security]
# contact = "mailto:security@{values.domain}"
# policy = "{home}/security"
# support_end = 2028-08-10

[channels]
alpha = "https://alpha.release.{values.domain}"
beta = "https://beta.release.{values.domain}"
stable = "https://stable.release.{values.domain}"

# A channel of your own, such as a long-term line.
# [channels.lts2027]
# url = "https://stable.release.{values.domain}"
# support_end = 2030-07-01

[text]
# agetty(8) escapes: \\n hostname, \\l tty, \\4 IPv4 address. Files in /etc/issue.d are appended.
issue = '''

\\e{{bold}}$pretty_name\\e{{reset}} ($channel) on \\n, \\l
Address: \\4

'''
motd = '''
$pretty_name ($channel). The system is read-only; /etc, /var and /home are yours.
'''

[keys]
# The key signs Debian's shim too, so that one disk image boots with factory keys and with this key
# alone. The shim also starts what Debian has signed; see docs/reference/secure-boot.md.
sign_shim = true
# The Secure Boot key pair. With the test flag, the private key is in the repository, and the beta
# and stable channels reject it. This command replaces such a key:
# ./strake brand secure-boot {values.id}
secure_boot_key = "keys/secure-boot.key"
secure_boot_certificate = "keys/secure-boot.crt"
test = true

[trust]
# The pinned TUF root. Machines trust its keys, and every later root that chains back to it.
# Only the alpha channel accepts the test keys of a new brand. This command replaces them:
# ./strake keys init --generate --brand {values.id}
root = "trust/1.root.json"

[add]
# A directory of your own files and units. It is copied over the root file system.
overlay = ["overlay"]
# Debian packages, by name, your own files, such as "packages/agent_1.0_amd64.deb", and Python
# libraries, such as "pypi:paho-mqtt".
# After you change the list, run ./strake brand lock {values.id}.
packages = []
# More of Debian's drivers, such as "iwlwifi" or "can". After a change, lock again too.
drivers = []
# Kernel config fragments in kernel.d, for the lean flavor.
kernel_fragments = []
# Extensions in extensions/NAME/overlay.
extensions = []
# ["arm64"] adds that architecture. If you have packages, run ./strake brand lock {values.id}.
architectures = []

# A Containerfile beside this file extends the system with FROM {DEFAULT_BRAND}.
# Releases can also carry container images, each built from images/NAME/Containerfile.
# [[container_image]]
# name = "agent"

# Kernel modules for the metal flavor, from modules/NAME or from a DKMS package.
# After you add one, run ./strake brand lock {values.id}.
# [[kernel_module]]
# name = "acpi-call"
# package = "acpi-call-dkms"

# What your system does not need. After a change, run ./strake brand lock {values.id}.
# [remove]
# parts = ["fleet", "etcd", "gear", "rkt", "cockpit", "docker", "kubernetes"]
# packages = ["qemu-guest-agent"]

[clean]
# Cutting a release fails if a published file contains one of these words (case-insensitive).
words = ["{DEFAULT_BRAND}"]
# Exceptions to that check, in addition to the internal names in release/branding/brand/names.py.
# This entry is the suffix of `uname -r` in the lean flavor. To change the suffix, remove
# the entry and add a kernel fragment with `override CONFIG_LOCALVERSION="-{values.id}"`.
allow = ["{_KERNEL_SUFFIX}"]
"""


def _write_test_trust(directory: Path, now: datetime.datetime) -> None:
    """Write a keyring of test keys, and the first signed TUF root and targets metadata."""
    write_keyring(directory, make_test_keyring(QualificationPolicy()))
    ceremony = KeyDirectory(directory, _refuse_prompt)
    ceremony.draft(now)
    ceremony.sign(ceremony.ceremony_keys())


def _refuse_prompt(what: str) -> str:
    raise KeysError(f"unexpected prompt for the {what}: test keys have no passphrase")


def _write_keys(directory: Path, values: TemplateValues, now: datetime.datetime) -> None:
    private, certificate = generate_key_pair(values.name, now)
    (directory / "secure-boot.key").write_bytes(private)
    (directory / "secure-boot.crt").write_bytes(certificate)


_LOGO = """\
<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 96 96" role="img" aria-label="NAME">
  <rect width="96" height="96" rx="20" fill="#ff8700"/>
  <text x="48" y="66" font-family="sans-serif" font-size="56" text-anchor="middle">LETTER</text>
</svg>
"""

_KEYS_README = """\
# Keys of NAME

`secure-boot.key` and `secure-boot.crt` are the Secure Boot key pair generated for this brand.
The private key is in the repository, so `brand.toml` marks it as a test key. To replace it, run
`./strake brand secure-boot BRAND`. After that, signatures are stored in `secure-boot.json`.
Commit that file, because builds read the signatures from it.

The keys that sign releases are in `../trust`. To list them, run `./strake keys show --brand BRAND`.
"""
