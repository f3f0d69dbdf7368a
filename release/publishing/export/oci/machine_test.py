"""A small machine with an extension updates from exports, through the agent's own sources."""

import datetime
import shutil
from collections.abc import Mapping
from types import MappingProxyType

import pytest

from release.publishing.export.oci.testkit import CountingRelay, export, places
from release.publishing.serve.testkit import serving
from release.repository import refresh
from release.testkit import DAY, HOUR, NOW
from services.lib import trust
from services.lib.errors import StrakeError
from services.lib.http.testkit import running
from services.update.extensions import mounting, testkit
from services.update.extensions.testkit import ONE, TWO
from services.update.install import attempt
from services.update.repository import media, origin, sources
from services.update.repository.origin import Origin
from services.update.settings.merge import from_values
from tests.harness.registry import blob_file


class World(testkit.World):
    values: Mapping[str, str] = MappingProxyType({})
    origin = Origin()
    now: datetime.datetime = NOW

    def _repository(self):
        settings = from_values(
            {"SERVER": f"file://{self.repository.store.directory}", **self.values}
        )
        source = sources.source(settings, "alpha", self.origin)
        return attempt.Repository(
            source, self.directory / "root.json", self.directory / "work", self.now
        )

    def from_stick(self, stick, *, accept_expired=False):
        with media.served(stick, stick.parent.parent) as opener:
            self.origin = Origin(str(stick), opener, accept_expired)
            return self.update()

    def notes(self):
        return " ".join(origin.notes(from_values(self.values), origin.accepted(origin.EXPIRED)))

    def disk_contents(self):
        paths = (*self.directory.glob("disk*"), *self.disk.esp.rglob("*.efi"))
        return {path: path.read_bytes() for path in paths}


@pytest.fixture
def make_world(tmp_path, monkeypatch):
    monkeypatch.setattr(mounting, "read_image", testkit.read_image)
    monkeypatch.setattr(origin, "EXPIRED", tmp_path / "expired.json")
    monkeypatch.setattr(sources, "Places", lambda auth_file: places(tmp_path))

    def make(name="world"):
        (tmp_path / name).mkdir()
        world = World(tmp_path / name, {ONE: ("docker",), TWO: ("docker",)})
        world.enable("docker")
        return world

    return make


@pytest.fixture
def world(make_world):
    return make_world()


@pytest.fixture
def stick(world, tmp_path):
    export(world.repository, tmp_path / "stick")
    return tmp_path / "stick"


@pytest.mark.costly
def test_a_registry_costs_at_most_a_tenth_more_than_http(make_world, port, name):
    def traffic(world, target, url):
        shutil.rmtree(world.directory / "work/trust")
        with running(CountingRelay(target)) as relay:
            world.values = {"SERVER": url.format(relay.address)}
            assert world.update().staged == TWO
        assert world.reboot() == world.build_of("docker") == TWO
        return sum(relay.sizes)

    plain, other = make_world("plain"), make_world("other")
    with serving(plain.repository) as server:
        over_http = traffic(plain, server.server_port, "http://{}")
    export(other.repository, f"oci://127.0.0.1:{port}/{name}")
    from_registry = traffic(other, port, "oci://{}/" + name)
    assert from_registry <= 1.1 * over_http < 500_000


@pytest.mark.costly
@pytest.mark.parametrize("lost", ["strake.efi", "a.root", "docker.raw"])
def test_a_registry_that_lost_a_blob_leaves_the_machine_untouched(world, port, name, storage, lost):
    url = f"oci://127.0.0.1:{port}/{name}"
    blobs = export(world.repository, url).blobs
    (blob,) = (each for each in blobs if str(TWO) in each.path and each.path.endswith(lost))
    blob_file(storage, blob.sha256).unlink()
    world.values, before = {"SERVER": url}, world.disk_contents()
    with pytest.raises(StrakeError, match=f"missing the blob .*{lost}"):
        world.update()
    assert world.disk_contents() == before


def test_a_stick_pulled_out_at_any_moment_leaves_the_machine_untouched(world, stick, monkeypatch):
    before, open_through, refusals = world.disk_contents(), media.open_through, []
    pristine = shutil.copytree(
        world.directory / "work", world.directory / "pristine", symlinks=True
    )
    for opened in range(1, 60):
        left = iter(range(opened))

        def until_pulled(address, relative, left=left):
            if next(left, None) is None:
                raise OSError(5, "Input/output error")
            return open_through(address, relative)

        monkeypatch.setattr(media, "open_through", until_pulled)
        shutil.rmtree(world.directory / "work")
        shutil.copytree(pristine, world.directory / "work", symlinks=True)
        try:
            world.from_stick(stick)
            break
        except StrakeError as error:
            refusals.append(error.message)
        assert world.disk_contents() == before
    assert len(refusals) > 8
    assert all("Input/output error" in each or "cannot be read" in each for each in refusals)
    assert world.reboot() == world.build_of("docker") == TWO


def test_a_half_written_blob_is_refused(world, stick):
    slot = world.directory / f"{TWO}/a.root"
    (blob,) = (p for p in stick.glob("blobs/*/*") if p.read_bytes() == slot.read_bytes())
    blob.write_bytes(slot.read_bytes()[:100_000])
    before = world.disk_contents()
    with pytest.raises(trust.MismatchError, match="a.root is truncated"):
        world.from_stick(stick)
    assert world.disk_contents() == before


def test_an_old_stick_needs_consent_each_time_and_status_says_so(world, stick):
    world.now = NOW + 60 * DAY
    with pytest.raises(trust.ExpiredError) as caught:
        world.from_stick(stick)
    assert "--accept-expired" in caught.value.hint and not world.notes()
    assert world.from_stick(stick, accept_expired=True).staged == TWO
    assert (
        f"expired metadata from {stick} was accepted because of --accept-expired" in world.notes()
    )
    with pytest.raises(trust.ExpiredError):
        world.from_stick(stick)
    refresh(world.repository, world.now)
    world.origin = Origin()
    world.update()
    assert not world.notes()


def test_a_maximum_age_is_a_limit(world, stick):
    world.now = NOW + 60 * DAY
    for age in ("59d", "4w"):
        world.values = {"MAX_METADATA_AGE": age}
        with pytest.raises(trust.ExpiredError):
            world.from_stick(stick)
    world.values = {"MAX_METADATA_AGE": "61d"}
    assert world.from_stick(stick).staged == TWO
    assert "MAX_METADATA_AGE=61d" in world.notes() and "was accepted" in world.notes()


def test_an_older_mirror_and_a_forged_one_are_refused_whatever_the_options(
    world, stick, make_world
):
    refresh(world.repository, NOW + HOUR)
    world.now, world.values = NOW + HOUR, {"MAX_METADATA_AGE": "500w"}
    world.preview()
    world.now, before = NOW + 400 * DAY, world.disk_contents()
    with pytest.raises(trust.RollbackError):
        world.from_stick(stick, accept_expired=True)
    export(make_world("foreign").repository, stick, overwrite=True)
    with pytest.raises(trust.SignatureError):
        world.from_stick(stick, accept_expired=True)
    assert world.disk_contents() == before


def test_a_plain_copy_serves_too_and_an_empty_mount_point_is_named(world, tmp_path):
    (tmp_path / "stick").mkdir()
    with pytest.raises(StrakeError, match="holds no releases"):
        world.from_stick(tmp_path / "stick")
    shutil.copytree(world.repository.store.directory, tmp_path / "stick", dirs_exist_ok=True)
    assert world.from_stick(tmp_path / "stick").staged == TWO
