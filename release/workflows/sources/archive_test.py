import hashlib
from types import SimpleNamespace

import pytest

from release.repository import Store
from release.workflows.sources import archive
from tools.debian import lock
from tools.debian.store import blob_path, content_path


def package(name, sets):
    sha256, pool = hashlib.sha256(name.encode()).hexdigest(), f"debian/pool/main/{name}_1_amd64.deb"
    return lock.LockedPackage(name, "1", "amd64", "trixie", pool, sha256, len(name), sets)


BASH, CURL, QEMU = (
    package("bash", ("image",)),
    package("curl", ("image",)),
    package("qemu", ("vm",)),
)


@pytest.fixture
def save(tmp_path, place):
    """Archive three locked packages, of which the store has some, and the mirror others."""
    (path := tmp_path / "os/packages/packages.lock").parent.mkdir(parents=True)
    path.write_text(lock.dump(lock.Lock(0, (), (BASH, CURL, QEMU), {})))
    brand = SimpleNamespace(
        directory=tmp_path / "acme",
        flavors=("default",),
        has_own_kernel=True,
        images=(),
        architectures=(),
        kernel_modules=(),
    )
    (mirror := tmp_path / "mirror").mkdir()

    def run(stored=(), mirrored=()):
        files = [(blob_path(tmp_path / "store", each.sha256), each) for each in stored]
        for file, each in [*files, *((mirror / content_path(e.sha256), e) for e in mirrored)]:
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(each.name)
        env = {"STRAKE_MIRROR": str(mirror), "HOME": str(tmp_path)}
        return archive.save(tmp_path, brand, Store(place), tmp_path / "store", env=env)

    return run


def test_an_empty_store_gets_back_what_a_rebuild_needs(save, place, tmp_path):
    assert save(stored=[BASH], mirrored=[CURL, QEMU]) == ()
    assert archive.restore([BASH, CURL, QEMU], place, tmp_path / "new") == 2
    assert blob_path(tmp_path / "new", CURL.sha256).read_text() == "curl"
    assert archive.restore([BASH, CURL, QEMU], place, tmp_path / "new") == 0


def test_a_needed_package_that_is_nowhere_is_reported(save):
    assert save(stored=[BASH]) == (CURL,)
    assert save(mirrored=[CURL]) == ()


def test_a_damaged_package_is_not_restored(save, place, tmp_path):
    save(stored=[BASH, CURL])
    Store(place).replace(place / archive.DIRECTORY / content_path(BASH.sha256), b"fish")
    assert archive.restore([BASH, CURL], place, tmp_path / "new") == 1
    assert not blob_path(tmp_path / "new", BASH.sha256).exists()
