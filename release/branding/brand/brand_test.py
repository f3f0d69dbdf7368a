import bz2
import gzip
import io
import lzma
import os
import re
import tarfile
from dataclasses import replace
from pathlib import Path
from xml.etree import ElementTree

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import load_pem_private_key
from tuf.api.metadata import Metadata, Root

from release.branding.brand import (
    BrandCreationError,
    ScanResult,
    allow_internal_names,
    create,
    find_traces,
    internal_names,
    replace_test_key,
)
from release.branding.brand.consistency import exposed_files, find_inconsistencies
from release.branding.brand.packages import (
    lock_is_stale,
    lock_packages,
    require_current_format,
)
from release.branding.brand.resolution import digests
from release.branding.brand.secureboot import PRIVATE
from release.errors import ReleaseError
from release.signing.keys import open_rsa
from release.testkit import NOW, fail_on_prompt
from services.lib.release.version import Version
from services.update.extensions.host import assignments
from services.update.extensions.matching import os_release_of
from tools.brand import BrandError, ScanRules, load_brand
from tools.brand.image_files import PINNED_ROOT, rebrand, render_files
from tools.debian.lock import Lock, LockedPackage, LockedSuite, dump

CLEAN = ScanRules(("strake",), ("usr/lib/strake", "strake-"))


def test_new_brand_is_complete(tmp_path: Path) -> None:
    (tmp_path / "os/brands").mkdir(parents=True)
    brand = create(tmp_path, "acme", "Acme Box", "acme.example.com")
    assert brand.directory == tmp_path / "os/brands/acme"
    assert load_brand(brand.directory) == brand
    assert (brand.id, brand.name, brand.keys.test) == ("acme", "Acme Box", True)
    assert brand.clean.words == ("strake",)
    assert [p.name for p in (tmp_path / "os/brands").iterdir()] == ["acme"]
    assert brand.keys.secure_boot_key is not None
    key = load_pem_private_key(brand.keys.secure_boot_key.read_bytes(), None)
    root = Metadata[Root].from_bytes(brand.root.read_bytes())
    root.signed.verify_delegate("root", root.signed_bytes, root.signatures)
    certificate = x509.load_pem_x509_certificate(brand.keys.secure_boot_certificate.read_bytes())
    assert key.public_key() == certificate.public_key()


def test_replace_test_key(tmp_path: Path) -> None:
    (tmp_path / "os/brands").mkdir(parents=True)
    brand = create(tmp_path, "acme")
    settings = brand.directory / "brand.toml"
    text = settings.read_text()
    settings.write_text(text.replace("test = true", "test=true  # not for long"))
    before = brand.keys.secure_boot_certificate.read_bytes()
    private = replace_test_key(brand, NOW)
    own = load_brand(brand.directory)
    assert (own.keys.secure_boot_key, own.keys.test) == (None, False)
    assert own.keys.key_uri == "file:trust/private/secure-boot.pem"
    assert own.keys.secure_boot_certificate.read_bytes() != before
    assert [path.name for path in brand.directory.rglob("*.key")] == []
    sign = open_rsa(own.keys.key_uri, own.directory, fail_on_prompt)
    assert len(sign(b"data")) == 256 and private.stat().st_mode & 0o77 == 0
    with pytest.raises(ReleaseError, match="already"):
        replace_test_key(own, NOW)


def test_replacing_the_test_key_changes_only_three_values(tmp_path: Path) -> None:
    """The BOM, line endings and comments are kept, as is a string that resembles a setting."""
    (tmp_path / "os/brands").mkdir(parents=True)
    brand = create(tmp_path, "acme")
    settings = brand.directory / "brand.toml"
    text = settings.read_text().replace("motd = '''\n", "motd = '''\ntest = true\n")
    text = text.replace("test = true\n\n[trust]", "test = true  # für's Erste\n\n[trust]")
    settings.write_bytes(text.replace("\n", "\r\n").encode("utf-8-sig"))
    replace_test_key(load_brand(brand.directory), NOW)
    after = settings.read_bytes().decode("utf-8-sig").split("\r\n")
    changed = [(a, b) for a, b in zip(text.split("\n"), after, strict=True) if a != b]
    assert [new for _, new in changed] == [
        'secure_boot_key = "file:trust/private/secure-boot.pem"',
        'secure_boot_certificate = "keys/own-secure-boot.crt"',
        "test = false  # für's Erste",
    ]


def test_interrupted_key_replacement_resumes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "os/brands").mkdir(parents=True)
    brand = create(tmp_path, "acme")
    with monkeypatch.context() as patch:
        patch.setattr(Path, "replace", lambda *_: (_ for _ in ()).throw(KeyboardInterrupt))
        with pytest.raises(KeyboardInterrupt):
            replace_test_key(brand, NOW)
    assert load_brand(brand.directory) == brand
    left = (brand.directory / PRIVATE).read_bytes()
    assert replace_test_key(brand, NOW).read_bytes() == left
    own = load_brand(brand.directory)
    certificate = x509.load_pem_x509_certificate(own.keys.secure_boot_certificate.read_bytes())
    assert load_pem_private_key(left, None).public_key() == certificate.public_key()


@pytest.mark.parametrize("left", [b"", b"-----BEGIN PRIVATE KEY-----\nMII"])
def test_truncated_private_key_is_rejected(tmp_path: Path, left: bytes) -> None:
    (tmp_path / "os/brands").mkdir(parents=True)
    brand = create(tmp_path, "acme")
    (brand.directory / PRIVATE).parent.mkdir()
    (brand.directory / PRIVATE).write_bytes(left)
    with pytest.raises(ReleaseError, match="not a usable RSA key"):
        replace_test_key(brand, NOW)
    assert load_brand(brand.directory) == brand


def test_unusual_keys_table_is_not_edited(tmp_path: Path) -> None:
    (tmp_path / "os/brands").mkdir(parents=True)
    brand = create(tmp_path, "acme")
    settings = brand.directory / "brand.toml"
    text = settings.read_text().replace("test = true", '"test" = true')
    settings.write_text(text)
    with pytest.raises(ReleaseError, match=r"cannot edit \[keys\] automatically"):
        replace_test_key(brand, NOW)
    assert load_brand(brand.directory) == brand


def test_rendered_files_do_not_mention_the_base(tmp_path: Path) -> None:
    (tmp_path / "os/brands").mkdir(parents=True)
    brand = create(tmp_path, "acme")
    files = render_files(brand, Version(324, 0, 0))
    del files[PINNED_ROOT]
    for path, data in files.items():
        assert b"strake" not in data.lower(), path
        assert "strake" not in path


@pytest.mark.parametrize("name", ["strake", "Acme", "a", "a-b", "../x", "", "a" * 25])
def test_invalid_names_are_rejected(tmp_path: Path, name: str) -> None:
    with pytest.raises(BrandCreationError):
        create(tmp_path, name)


@pytest.mark.parametrize(
    ("title", "domain", "message"),
    [
        pytest.param("Z\nZ", "", "not a valid display name", id="two lines"),
        pytest.param(" ", "", "not a valid display name", id="blank"),
        pytest.param("", "https://acme.example.org/", "is not a domain", id="URL"),
        pytest.param("", "acme", "is not a domain", id="one word"),
        pytest.param("", "-.example.org", "is not a domain", id="hyphen"),
    ],
)
def test_invalid_titles_and_domains_are_rejected(
    tmp_path: Path, title: str, domain: str, message: str
) -> None:
    with pytest.raises(BrandCreationError, match=message) as raised:
        create(tmp_path, "acme", title, domain)
    assert "\n" not in raised.value.message
    assert not (tmp_path / "os").exists()


@pytest.mark.parametrize(
    ("title", "letter", "subject"),
    [
        ("L'Atelier Linux", "L", "L'Atelier Linux Secure Boot"),
        ("É" * 48, "É", "É" * 26 + " Secure Boot"),
        (r"""<A> & "B" $HOME \ `x` NAME""", "A", r"""<A> & "B" $HOME \ `x` NAME Secure Boot"""),
        ("👩\u200d💻", "👩", "👩\u200d💻 Secure Boot"),
    ],
)
def test_special_characters_in_the_title_are_escaped(
    tmp_path: Path, title: str, letter: str, subject: str
) -> None:
    (tmp_path / "os/brands").mkdir(parents=True)
    brand = create(tmp_path, "acme", title, "a-1.example.org")
    assert (brand.name, brand.vendor) == (title, title)
    logo = ElementTree.fromstring(brand.logo.read_text("utf-8"))
    assert (logo.get("aria-label"), logo[1].text) == (title, letter)
    replace_test_key(brand, NOW)
    own = load_brand(brand.directory).keys.secure_boot_certificate
    (name,) = x509.load_pem_x509_certificate(own.read_bytes()).subject
    assert name.value == subject


def test_a_brand_is_not_overwritten(tmp_path: Path) -> None:
    (tmp_path / "os/brands/acme").mkdir(parents=True)
    with pytest.raises(BrandCreationError, match="brand acme already exists"):
        create(tmp_path, "acme")
    assert list((tmp_path / "os/brands/acme").iterdir()) == []


def image(tmp_path: Path, **files: str) -> Path:
    path = tmp_path / "root.tar"
    with tarfile.open(path, "w") as archive:
        for name, text in files.items():
            info = tarfile.TarInfo(name.replace("__", "/"))
            if text.startswith("->"):
                info.type, info.linkname = tarfile.SYMTYPE, text[2:]
                archive.addfile(info)
            else:
                data = text.encode()
                info.size = len(data)
                archive.addfile(info, io.BytesIO(data))
    return path


@pytest.mark.parametrize(
    ("files", "location"),
    [
        ({"etc__issue": "Acme"}, []),
        ({"etc__issue": "Welcome to Strake"}, ["/etc/issue"]),
        ({"etc__issue": "STRAKE"}, ["/etc/issue"]),
        ({"usr__lib__strake__x": "run /usr/lib/strake/x; start strake-x"}, []),
        ({"usr__lib__strake__x": "strake in /usr/lib/strake"}, ["/usr/lib/strake/x"]),
        ({"usr__lib__Strake": ""}, ["/usr/lib/Strake (file name)"]),
        ({"usr__logo": "->strake.svg"}, ["/usr/logo (link target)"]),
        ({"usr__logo": "->../usr/lib/strake/logo"}, []),
    ],
)
def test_traces_in_an_image(tmp_path: Path, files: dict[str, str], location: list[str]) -> None:
    found = find_traces(CLEAN, image(tmp_path, **files), [])
    assert [trace.location for trace in found.traces] == location


@pytest.mark.parametrize(
    ("data", "location"),
    [
        ("Strake".encode("utf-16-le"), "/x"),
        (gzip.compress(b"\0" * 5000 + b"Strake"), "/x (unpacked)"),
        (bz2.compress(b"\0" * 5000 + b"Strake"), "/x (unpacked)"),
        (lzma.compress(b"\0" * 5000 + b"Strake"), "/x (unpacked)"),
        (gzip.compress(b"only /usr/lib/strake"), None),
        (gzip.compress(b"Strake " * 99)[:-8], "/x (unpacked)"),
        (b"BZh\0 is no archive", None),
    ],
    ids=["UTF-16", "gzip", "bzip2", "xz", "allowed", "truncated", "not compressed"],
)
def test_traces_in_compressed_files(tmp_path: Path, data: bytes, location: str | None) -> None:
    path = tmp_path / "root.tar"
    with tarfile.open(path, "w") as archive:
        info = tarfile.TarInfo("x")
        info.size = len(data)
        archive.addfile(info, io.BytesIO(data))
    found = find_traces(CLEAN, path, [])
    assert [trace.location for trace in found.traces] == ([location] if location else [])


def test_skipped_and_partly_scanned_files_are_reported(tmp_path: Path) -> None:
    disk = tmp_path / "acme.raw"
    disk.touch()
    os.truncate(disk, 33 << 20)
    tree = image(tmp_path, etc__x="hsqs")
    found = find_traces(CLEAN, tree, [disk])
    assert found.traces == ()
    assert list(found.notes()) == [
        "not scanned: /etc/x: SquashFS is not supported",
        "scanned only the first 4 MiB: acme.raw",
    ]


def test_traces_in_artifacts(tmp_path: Path) -> None:
    (tmp_path / "strake_1.efi").write_bytes(b"\0\0NAME=Strake\0")
    (tmp_path / "acme_1.efi").write_bytes(b"NAME=Acme")
    artifacts = [tmp_path / "strake_1.efi", tmp_path / "acme_1.efi"]
    found = [str(each) for each in find_traces(CLEAN, image(tmp_path), artifacts).traces]
    assert found[0] == "strake_1.efi (file name): …strake_1.efi…"
    assert "NAME=Strake" in found[1]
    assert len(found) == 2


@pytest.fixture
def services(tmp_path: Path) -> Path:
    """A tree with two services and a unit."""
    for package in ("etcd", "etcd/raft", "fleet"):
        (tmp_path / "services" / package).mkdir(parents=True, exist_ok=True)
        (tmp_path / "services" / package / "__init__.py").touch()
    (tmp_path / "services/example").mkdir()
    units = tmp_path / "os/rootfs/overlay/usr/lib/systemd/system"
    units.mkdir(parents=True)
    (units / "strake-health.service").touch()
    return tmp_path


@pytest.mark.parametrize(
    ("text", "left"),
    [
        ('log = getLogger("strake.etcd.server")', False),
        ('log = getLogger("strake.raft")', False),
        ("strake.fleet: started", False),
        ("/usr/lib/strake/python", False),
        ("x-strake-signed", False),
        ("After=strake-health.service", False),
        ("a fork of strake-linux", True),
        ("strake-324.0.0.ovf", True),
        ("Welcome to strake.", True),
        ("https://strake.example.org", True),
        ("strake.updater", True),
        ("Strake.etcd", True),
    ],
)
def test_internal_names_are_allowed(services: Path, text: str, left: bool) -> None:
    clean = allow_internal_names(ScanRules(("strake",)), services)
    found = find_traces(clean, image(services, file=text), [])
    assert bool(found.traces) == left


def test_all_logger_names_are_internal_names() -> None:
    root = Path(__file__).resolve().parents[3]
    names = {
        match[1]
        for path in (root / "services").rglob("*.py")
        for match in re.finditer(r'getLogger\("(strake[^"]*)"\)', path.read_text())
    }
    assert names
    allowed = tuple(name for name in internal_names(root) if name.startswith("strake."))
    assert [name for name in names if not name.startswith(allowed)] == []


def test_unit_names_are_internal_names() -> None:
    kept = internal_names(Path(__file__).resolve().parents[3])
    assert {"strake-health", "strake-console", "strake-quadlet"} <= set(kept)


SHIPPED = (
    "services/lib",
    "services/cluster",
    "services/config",
    "services/containers",
    "services/etcd/server",
    "services/etcmerge",
    "services/fleet",
    "services/health",
    "services/installer",
    "services/selinux",
    "services/update",
)
NOT_SHIPPED = ("_test", "kit", "bus", "scan")
"""Endings of modules that other tests of the same batch can bring into the sandbox."""


def test_shipped_files_pass_the_rebranding_scan(tmp_path: Path) -> None:
    """Catch leftovers now, rather than after an hour of building another brand's release."""
    (tmp_path / "os/brands").mkdir(parents=True)
    brand = create(tmp_path, "acme")
    root = Path(__file__).resolve().parents[3]
    overlay = root / "os/rootfs/overlay"
    files = {
        str(path.relative_to(overlay)): rebrand(path.read_bytes(), brand).decode()
        for path in overlay.rglob("*")
        if path.is_file() and path.name != "BUILD"
    }
    for folder in SHIPPED:
        files |= {
            f"python/{path.relative_to(root)}": path.read_text()
            for path in (root / folder).rglob("*.py")
            if not path.stem.endswith(NOT_SHIPPED)
        }
    assert files
    found = find_traces(allow_internal_names(brand.clean, root), image(tmp_path, **files), [])
    assert [str(trace) for trace in found.traces] == []


def test_an_extension_is_scanned_with_its_full_paths(tmp_path: Path) -> None:
    rules = ScanRules(words=("strake",), allow=("usr/lib/strake",))
    (tmp_path / "usr").mkdir()
    extension = image(tmp_path / "usr", **{"lib/strake/a": "", "share/b": "Made by Strake"})
    found = find_traces(rules, image(tmp_path, a=""), [], [extension])
    assert [trace.location for trace in found.traces] == ["/usr/share/b"]


@pytest.mark.parametrize("name", ["docker", "kubernetes"])
def test_no_path_in_a_shared_extension_names_the_base(name: str) -> None:
    """A cut scans these as file system images, where no allowed phrase can cover a path."""
    overlay = Path(__file__).resolve().parents[3] / "os/image" / name / "overlay"
    names = [path.name for path in overlay.rglob("*")]
    assert names and not [each for each in names if "strake" in each.lower()]


def test_a_brand_without_words_is_not_searched(tmp_path: Path) -> None:
    assert find_traces(ScanRules(), tmp_path / "none.tar", []) == ScanResult()


BASH = LockedPackage("bash", "5.2", "amd64", "s", "debian/b.deb", "ab" * 32, 1, ("image",))
VIM = replace(BASH, name="vim", version="9", sets=("brand",))


def test_lock_is_removed_with_the_last_package(tmp_path: Path) -> None:
    brand = create(tmp_path, "acme")
    (brand.directory / "packages.lock").write_text(dump(Lock(5, (), (VIM,), {"brand": "y"})))
    assert lock_packages(tmp_path, tmp_path, brand, print).packages == ()
    assert not (brand.directory / "packages.lock").exists()


def test_a_symlink_in_the_overlay_is_reported_with_the_line_that_replaces_it(tmp_path):
    brand = create(tmp_path, "acme")
    (brand.overlay / "etc").mkdir(exist_ok=True)
    (brand.overlay / "etc/localtime").symlink_to("/usr/share/zoneinfo/Asia/Tokyo")
    (problem,) = find_inconsistencies(tmp_path, brand)
    assert problem.endswith("acme.conf: L /etc/localtime - - - - /usr/share/zoneinfo/Asia/Tokyo")


@pytest.mark.parametrize(("umask", "warnings"), [(0o022, 1), (0o077, 0)])
def test_a_private_file_is_named_unless_the_umask_made_it_so(tmp_path, umask, warnings):
    before = os.umask(umask)
    try:
        brand = create(tmp_path, "acme")
        (brand.overlay / "usr/lib/token").touch(0o600)
        found = exposed_files(brand)
        assert len(found) == warnings
        (brand.overlay / "usr/lib/tmpfiles.d").mkdir(exist_ok=True)
        lines = "".join(f"{line.rpartition(': ')[2]}\n" for line in found)
        (brand.overlay / "usr/lib/tmpfiles.d/acme.conf").write_text(lines)
        assert exposed_files(brand) == []
    finally:
        os.umask(before)


def test_a_symlink_in_an_extension_gets_advice_that_works_there(tmp_path):
    brand = replace(create(tmp_path, "acme"), extensions=("tools",))
    (brand.directory / "extensions/tools/overlay").mkdir(parents=True)
    (brand.directory / "extensions/tools/overlay/x.service").symlink_to("y.service")
    assert "Upholds=" in find_inconsistencies(tmp_path, brand)[-1]


def test_own_extensions_must_be_listed_and_present(tmp_path: Path) -> None:
    brand = replace(create(tmp_path, "acme"), extensions=("gpu-tools",))
    (brand.directory / "extensions/forgotten/overlay").mkdir(parents=True)
    absent, unlisted = find_inconsistencies(tmp_path, brand)
    assert "gpu-tools is listed" in absent
    assert "forgotten exists" in unlisted
    (brand.directory / "extensions/forgotten").rename(brand.directory / "extensions/gpu-tools")
    assert find_inconsistencies(tmp_path, brand) == []
    files = render_files(brand, Version(324, 0, 0))
    assert files["usr/lib/strake/published-extensions"] == b"gpu-tools\n"


def test_the_agent_predicts_the_level_of_a_release(tmp_path: Path) -> None:
    brand, version = create(tmp_path, "acme"), Version(400, 1, 2)
    actual = assignments(render_files(brand, version)["usr/lib/os-release"].decode())
    assert os_release_of(version, {}).items() <= actual.items()


PACKAGES_TOML = """\
[[suite]]
name = "trixie"
archive = "debian"
[sets.image.packages]
bash = ""
"""


def test_lock_is_stale_when_the_package_list_changes(tmp_path: Path) -> None:
    (tmp_path / "os/brands").mkdir(parents=True)
    (tmp_path / "os/packages").mkdir()
    packages_toml = tmp_path / "os/packages/packages.toml"
    packages_toml.write_text(PACKAGES_TOML)
    brand = replace(create(tmp_path, "acme"), packages=("vim-tiny",))
    assert lock_is_stale(tmp_path, brand)
    lock = Lock(5, (), (VIM,), digests(tmp_path, brand))
    (brand.directory / "packages.lock").write_text(dump(lock))
    assert not lock_is_stale(tmp_path, brand)
    assert lock_is_stale(tmp_path, replace(brand, packages=("vim-tiny", "strace")))
    assert lock_is_stale(tmp_path, replace(brand, packages=()))


def test_a_brand_of_an_earlier_base_is_refused_until_it_is_locked(tmp_path: Path) -> None:
    brand = replace(create(tmp_path, "acme"), packages=("vim-tiny",))
    require_current_format(tmp_path, brand)
    (brand.directory / "packages.lock").write_text(dump(Lock(5, (), (VIM,), {"brand": "0" * 16})))
    with pytest.raises(BrandError, match="earlier version"):
        require_current_format(tmp_path, brand)


def test_a_lock_for_another_debian_is_refused(tmp_path: Path) -> None:
    def lock_for(suite: str) -> str:
        return dump(Lock(5, (LockedSuite(suite, "ab" * 32, 5),), (VIM,), {"brand-tools": "x"}))

    brand = replace(create(tmp_path, "acme"), packages=("vim",))
    (tmp_path / "os/packages").mkdir()
    (tmp_path / "os/packages/packages.lock").write_text(lock_for("forky"))
    (brand.directory / "packages.lock").write_text(lock_for("forky"))
    require_current_format(tmp_path, brand)
    (brand.directory / "packages.lock").write_text(lock_for("trixie"))
    with pytest.raises(BrandError, match="for Debian trixie, but the base is forky"):
        require_current_format(tmp_path, brand)
