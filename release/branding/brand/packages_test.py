"""Tests of `lock` against fake archives, with the real apt and gpgv."""

import hashlib
import shutil
import threading
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer

import pytest

from release.branding.brand import create, find_inconsistencies, lock_packages
from release.branding.brand.packages import unlocked
from release.branding.brand.resolution import BrandPackagesError, resolve_packages
from services.lib.http.http1 import basic
from tests.harness.programs import package_tree, programs
from tools.debian import commands, deb822, fetch, local_files, signature, testkit, toolstree
from tools.debian import lock as locks
from tools.debian.errors import PackageError, SignatureError
from tools.package_settings import AptArchive, Removed

BASE = """
[[suite]]
name = "stable"
archive = "debian"
[sets.image.packages]
systemd = ""
git = ""
systemd-timesyncd = ""
[sets.image.omit]
perl = ""
perl-base = ""
"""


class Vendor:
    def __init__(self, folder, key):
        self.root, self.store, self.key = folder / "root", folder / "store", key
        self.debian = testkit.Archive(folder / "mirror", date=datetime.now(UTC))
        self.own = testkit.Archive(folder / "own", date=datetime.now(UTC))
        for name, fields in {
            "systemd": {},
            "git": {"depends": "perl"},
            "systemd-timesyncd": {"provides": "time-daemon", "conflicts": "time-daemon"},
            "chrony": {"provides": "time-daemon", "conflicts": "time-daemon"},
            "other-init": {"conflicts": "systemd"},
            "modern": {"depends": "systemd (>= 2)"},
            "perl": {},
            "perl-base": {"essential": "yes"},
            "postgresql": {"depends": "perl"},
            "htop": {},
        }.items():
            self.debian.add(name, **fields)
        self.debian.publish(key)
        (self.root / "os/packages/keys").mkdir(parents=True)
        shutil.copy(key.public, self.root / "os/packages/keys/test.asc")
        commands.package_list_path(self.root).write_text(BASE)
        self.brand = create(self.root, "acme")
        (self.brand.directory / "packages").mkdir()

    def resolve(self, *packages, **changes):
        brand = replace(self.brand, packages=packages, **changes)
        base = locks.load(commands.lock_path(self.root))
        apt_get = toolstree.program(package_tree("resolve"), "usr/bin/apt-get")
        catalogue = replace(commands.open_catalogue(self.root, self.store), apt_get=apt_get)
        return resolve_packages(self.root, brand, base, catalogue)

    def names(self, *packages, **changes):
        return [package.name for package in self.resolve(*packages, **changes).lock.packages]

    def deb(self, name="agent", **fields):
        control = {"Package": name, "Version": "1", "Architecture": "all", **fields}
        (self.brand.directory / f"packages/{name}.deb").write_bytes(testkit.deb(control, []))
        return f"packages/{name}.deb"

    def archive(self, key):
        self.own.publish(key)
        shutil.copy(self.key.public, self.brand.directory / "packages/acme.asc")
        return (AptArchive("acme", f"{self.url}/debian", "stable", ("main",), "packages/acme.asc"),)


@pytest.fixture(scope="module")
def key(tmp_path_factory):
    with testkit.signing_key(tmp_path_factory.mktemp("key")) as made:
        yield made


@pytest.fixture
def vendor(tmp_path, key, monkeypatch):
    made = Vendor(tmp_path, key)
    monkeypatch.setenv("PATH", str(programs("resolve")))
    monkeypatch.setenv("STRAKE_DEBIAN_MIRROR", str(made.debian.root))
    commands.lock(made.root, made.store)
    handler = partial(SimpleHTTPRequestHandler, directory=made.own.root)
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        made.url = f"http://127.0.0.1:{server.server_port}"
        yield made
        server.shutdown()


def test_the_bases_omissions_do_not_apply_and_essential_packages_come_along(vendor):
    assert vendor.names("htop") == ["htop", "perl-base"]
    assert vendor.names("postgresql", "git") == ["perl", "perl-base", "postgresql"]


def test_a_rival_replaces_an_optional_package(vendor):
    assert vendor.resolve("chrony").replaced == ("systemd-timesyncd",)
    assert vendor.resolve("chrony", removed=Removed(packages=("systemd-timesyncd",))).replaced == ()


@pytest.mark.parametrize(
    ("package", "problem"),
    [
        ("other-init", "conflict with systemd, which the system needs"),
        ("modern", r"modern : Depends: systemd \(>= 2\)[^;]*$"),
        ("htpo", "there is no package htpo"),
    ],
)
def test_what_cannot_be_installed_is_named(vendor, package, problem):
    vendor.debian.add("systemd", version="2")
    vendor.debian.publish(vendor.key)
    with pytest.raises(BrandPackagesError, match=problem) as caught:
        vendor.resolve(package)
    assert "brand.toml" in caught.value.hint


def test_a_deb_file_is_locked_by_its_hash(vendor, tmp_path):
    brand = replace(vendor.brand, packages=(vendor.deb(Depends="htop,\n perl"),))
    lock = lock_packages(vendor.root, vendor.store, brand, print)
    assert [package.name for package in lock.packages] == ["agent", "htop", "perl", "perl-base"]
    assert find_inconsistencies(vendor.root, brand) == []
    local_files.add_to_store(lock.packages, brand.directory, tmp_path / "empty")
    assert fetch.ensure(lock.packages, tmp_path / "empty")["agent"].is_file()

    vendor.deb(Depends="htop")
    assert "packages.lock does not match" in find_inconsistencies(vendor.root, brand)[0]
    with pytest.raises(PackageError, match="has changed since it was locked"):
        local_files.add_to_store(lock.packages, brand.directory, vendor.store)


def test_a_deb_file_must_fit_the_image(vendor):
    with pytest.raises(BrandPackagesError, match="is for arm64"):
        vendor.resolve(vendor.deb(Architecture="arm64"))
    with pytest.raises(BrandPackagesError, match="the base has the package git"):
        vendor.resolve(vendor.deb("git"))


def test_an_archive_supplies_packages_but_cannot_change_the_base(vendor, key, tmp_path):
    vendor.own.add("agent", version="2:1.0", depends="htop, systemd")
    vendor.own.add("systemd", version="99")
    agent, *others = vendor.resolve("agent", archives=vendor.archive(key)).lock.packages
    assert [package.name for package in others] == ["htop", "perl-base"]
    assert locks.packages_from([agent.as_dict()], "lock") == (agent,)
    assert not agent.is_debian
    assert fetch.ensure([agent], tmp_path / "empty")["agent"].is_file()


def test_a_version_can_be_named(vendor, key):
    for version in ("1.0", "1:2.0"):
        vendor.own.add("agent", version=version)
    archives = vendor.archive(key)
    assert vendor.resolve("agent=1.0", archives=archives).lock.packages[0].version == "1.0"
    for item, problem in (("agent=3", "'3' for 'agent'"), ("git=3", "the base has git")):
        with pytest.raises(BrandPackagesError, match=problem):
            vendor.resolve(item, archives=archives)


def test_the_password_of_an_archive_comes_from_netrc(vendor, key, tmp_path, monkeypatch):
    serve = SimpleHTTPRequestHandler.do_GET

    def guarded(handler):
        if handler.headers["Authorization"] == basic(("acme", "p@ss/word")):
            return serve(handler)
        return handler.send_error(401)

    monkeypatch.setattr(SimpleHTTPRequestHandler, "do_GET", guarded)
    monkeypatch.setenv("HOME", str(tmp_path))
    vendor.own.add("agent")
    archives, netrc = vendor.archive(key), tmp_path / ".netrc"
    netrc.touch(0o600)
    netrc.write_text("machine 127.0.0.1 login acme password wrong\n")
    with pytest.raises(BrandPackagesError, match="401") as refusal:
        vendor.resolve("agent", archives=archives)
    assert "wrong" not in refusal.value.message
    netrc.write_text("machine 127.0.0.1 login acme password p@ss/word\n")
    agent = vendor.resolve("agent", archives=archives).lock.packages[0]
    assert "@" not in agent.url
    assert fetch.ensure([agent], tmp_path / "empty")["agent"].is_file()


@pytest.mark.costly
@pytest.mark.parametrize("is_binary", [True, False])
def test_an_archive_with_a_detached_signature_and_only_sha512(vendor, key, is_binary):
    wanted = vendor.own.add("agent")
    (archive,) = vendor.archive(key)
    top, stanza = vendor.own.root / "debian", vendor.own.stanzas[0]
    del stanza["SHA256"]
    stanza["SHA512"] = hashlib.sha512((top / stanza["Filename"]).read_bytes()).hexdigest()
    (top / "Packages").write_bytes(index := deb822.dump(stanza).encode())
    listed = f"SHA512:\n {hashlib.sha512(index).hexdigest()} {len(index)} Packages\n"
    (top / "Release").write_text(text := f"Date: Fri, 01 Jan 2021 00:00:00 UTC\n{listed}")
    (top / "Release.gpg").write_bytes(testkit.sign(text, key, "--detach-sign"))
    public = key.public.read_bytes().replace(b"\n", b"\r\n")
    key_file = vendor.brand.directory / archive.key
    key_file.write_bytes(signature.dearmour(key.public) if is_binary else public)
    flat = (replace(archive, suite="./"),)
    assert vendor.resolve("agent", archives=flat).lock.packages[0].sha256 == wanted.sha256
    (top / stanza["Filename"]).write_bytes(bytes(wanted.size))
    with pytest.raises(SignatureError, match="does not match"):
        vendor.resolve("agent", archives=flat)


def test_an_archive_with_another_key_is_refused(vendor, tmp_path):
    vendor.own.add("agent")
    with testkit.signing_key(tmp_path / "other", "Other") as other:
        archives = vendor.archive(other)
    with pytest.raises(BrandPackagesError, match=r"the apt archive acme: .*NO_PUBKEY"):
        vendor.resolve("agent", archives=archives)


def test_what_was_listed_after_the_last_lock_is_named(vendor):
    brand = replace(vendor.brand, packages=("htop", "git", vendor.deb()))
    assert unlocked(vendor.root, brand) == ["htop", "packages/agent.deb"]
    lock_packages(vendor.root, vendor.store, brand, print)
    assert unlocked(vendor.root, brand) == []
    more = replace(brand, packages=(*brand.packages, "perl-base", "postgresql"))
    assert unlocked(vendor.root, more) == ["postgresql"]
