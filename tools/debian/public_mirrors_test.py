"""The order of sources: the user's mirror, the host's, Debian's public ones, then the snapshots."""

from contextlib import ExitStack
from types import SimpleNamespace

import pytest

from tools.debian import commands, debootstrap, fetch, mirrors, settings, source_order, testkit
from tools.debian.errors import MirrorError, PackageError
from tools.debian.package_list import Suite
from tools.debian.transport import Transport
from tools.workspace import store_dir

PACKAGE = testkit.locked("bash", b"bash")
ORDER = ("user", "host", "default", "old", "snapshot")


@pytest.fixture
def world(tmp_path, monkeypatch):
    """Start a mock of each source. All have the package. Only the snapshots have debootstrap."""
    monkeypatch.setattr(fetch, "BACKOFF_S", 0)
    monkeypatch.setattr(settings, "ETC_APT", tmp_path / "etc/apt")
    servers = {name: testkit.FakeMirror({f"/{PACKAGE.pool}": b"bash"}) for name in ORDER}
    with ExitStack() as stack:
        urls = {name: stack.enter_context(testkit.http_server(servers[name])) for name in ORDER}
        locked, content = testkit.debootstrap(f"{urls['default']}/debian", f"{urls['old']}/debian")
        monkeypatch.setattr(debootstrap, "package", lambda: locked)
        archive = testkit.snapshot_archive({locked: content, PACKAGE: b"bash"})
        servers["snapshot"].files = archive.files
        settings.ETC_APT.mkdir(parents=True)
        sources = settings.ETC_APT / "sources.list"
        sources.write_text(f"deb {urls['host']}/debian trixie main\n")
        env = {"HOME": str(tmp_path), source_order.SNAPSHOT: urls["snapshot"]}
        yield SimpleNamespace(servers=servers, urls=urls, env=env, sources=sources)


def asked_for_the_package(world):
    return [name for name in ORDER if any("bash" in line for line in world.servers[name].requests)]


@pytest.mark.parametrize("status", [403, 404, 500])
@pytest.mark.parametrize("refusing", range(len(ORDER)))
def test_a_source_that_refuses_is_passed_over(refusing, status, world, tmp_path):
    for name in ORDER[:refusing]:
        world.servers[name].status = status
    env = world.env | {source_order.DEBIAN: world.urls["user"]}
    assert fetch.ensure([PACKAGE], tmp_path, env=env)["bash"].read_bytes() == b"bash"
    assert asked_for_the_package(world) == list(ORDER[: refusing + 1])


def test_the_user_is_told_once_that_their_mirror_is_down(world, tmp_path, capsys):
    packages = [testkit.locked(f"p{number}", b"%d" % number) for number in range(20)]
    world.servers["host"].files = {f"/{p.pool}": p.name[1:].encode() for p in packages}
    world.servers["user"].refusals = [503] * 100
    fetch.ensure(packages, tmp_path, env=world.env | {source_order.DEBIAN: world.urls["user"]})
    (note,) = capsys.readouterr().err.splitlines()
    assert world.urls["user"] in note
    assert len(world.servers["user"].requests) <= fetch.WORKERS * fetch.ATTEMPTS


def test_a_host_without_a_mirror_takes_one_file_from_the_snapshots(world, tmp_path, capsys):
    world.sources.unlink()
    fetch.ensure([PACKAGE], tmp_path, env=world.env)
    assert asked_for_the_package(world) == ["default"]
    assert capsys.readouterr().err == ""
    # Tests, for which the archive is off, then find the default mirror too.
    choice = mirrors.choose(tmp_path, world.env | {source_order.SNAPSHOT: "off"})
    assert fetch.not_on_mirrors([PACKAGE], choice, Transport()) == ()
    assert len(world.servers["snapshot"].requests) == 2


def test_off_keeps_a_build_to_the_users_mirror(world, tmp_path):
    world.servers["user"].status = 404
    env = world.env | {source_order.DEBIAN: world.urls["user"], source_order.SNAPSHOT: "off"}
    with pytest.raises(PackageError, match="no longer has it"):
        fetch.ensure([PACKAGE], tmp_path, env=env)
    assert asked_for_the_package(world) == ["user"]


def test_indices_come_from_the_first_mirror_that_has_the_release(world, tmp_path):
    world.servers["old"].files["/debian/dists/bullseye/InRelease"] = b"signed"
    choice = mirrors.choose_debian(tmp_path, world.env)
    found = commands.index_mirror(choice, Transport(), Suite("bullseye", "debian"))
    assert found.debian == f"{world.urls['old']}/debian"
    with pytest.raises(MirrorError, match="not found"):
        commands.index_mirror(choice, Transport(), Suite("hamm", "debian"))


def test_the_real_package_names_both_mirrors():
    deb = fetch.ensure([debootstrap.package()], store_dir())["debootstrap"]
    default, old = (mirror.debian for mirror in debootstrap.mirrors(deb))
    assert default != old
    assert all(url.startswith("http") and url.endswith("/debian") for url in (default, old))
