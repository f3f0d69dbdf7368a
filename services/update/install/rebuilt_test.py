"""A machine that requires rebuilders, on every route by which it gets a release."""

import json
import random
import shutil
from dataclasses import replace

import pytest

from release.assurance.rebuilds import Store
from release.assurance.rebuilds.testkit import Rebuilder, published_digests
from release.manifest import parse_manifest
from release.publishing.export.oci.testkit import export
from release.signing.keys.keyring import ARTIFACTS
from release.signing.sigstore import KeySigner
from release.testkit import NOW
from services.lib import trust
from services.lib.release import rebuilders
from services.lib.release.rebuilders import RebuilderPolicy, RebuilderPolicyError
from services.lib.trust import rebuilds
from services.lib.trust.layout import Blob, Channel, Offer
from services.lib.trust.rebuilds import NotReproducedError
from services.update.extensions import mounting, testkit
from services.update.extensions.testkit import ONE, THREE, TWO
from services.update.history.keep import Keeper
from services.update.history.store import HistoryStore
from services.update.install import attempt, restore
from services.update.install.choice import Grant, ReleaseCriteria
from services.update.install.rebuilt import choose_reproduced
from services.update.machine.status import Result
from services.update.repository import published
from services.update.settings import Settings


class World(testkit.World):
    """Three releases with an extension. The machine requires two of the rebuilders a, b and c."""

    grant = None

    def __init__(self, directory):
        super().__init__(directory, dict.fromkeys((ONE, TWO, THREE), ("docker",)))
        self.place = self.repository.store.directory
        self.rebuilders = {name: Rebuilder(directory / f"{name}.pem") for name in "abcx"}
        self.require_rebuilders(2, "abc")

    def require_rebuilders(self, required, names, **more):
        pems = {name: self.rebuilders[name].pem for name in names} | more
        texts = {f"{name}.pem": pem.decode() for name, pem in pems.items()}
        self.settings = Settings(rebuilder_policy=rebuilders.policy(required, texts))

    def sign(self, version, names, **changed):
        manifest = parse_manifest((self.directory / f"{version}/manifest.json").read_bytes(), "")
        digests = published_digests(manifest)
        for suffix, digest in changed.items():
            digests |= {name: digest for name in digests if name.endswith(suffix)}
        for name in names:
            bundle = self.rebuilders[name].sign_report(manifest, digests)
            Store(self.repository.store.directory).add(version, bundle)

    def _request(self, version):
        return replace(super()._request(version), grant=self.grant)

    def _repository(self):
        return replace(super()._repository(), source=trust.Source.at(str(self.place)))


@pytest.fixture
def world(tmp_path, monkeypatch):
    monkeypatch.setattr(mounting, "read_image", testkit.read_image)
    return World(tmp_path)


def test_a_release_waits_until_enough_rebuilders_have_signed(world):
    before = world.disk.partition(3).read_bytes()
    world.sign(THREE, "aax")  # One key counts once, and a stranger's not at all.
    outcome = world.update()
    assert outcome.why == (
        "326.0.0 waits for rebuilders: 1 of 2 have reproduced it; no statement from b, c"
    )
    assert (outcome.staged, outcome.awaited.version, outcome.awaited.signed) == (None, "326.0.0", 1)
    assert (world.preview().why, world.preview().held) == (outcome.why, outcome.awaited.hint)
    with pytest.raises(NotReproducedError, match="1 of 2"):
        world.update(THREE)
    assert world.disk.partition(3).read_bytes() == before

    world.sign(TWO, "bc")
    outcome = world.update()
    assert (outcome.staged, outcome.awaited.version) == (TWO, "326.0.0")
    assert world.update().staged == TWO

    world.sign(THREE, "c")
    outcome = world.update()
    assert (outcome.staged, outcome.awaited) == (THREE, None)
    assert world.reboot() == THREE


def test_a_pin_and_an_update_server_wait_for_their_release(world):
    world.sign(TWO, "ab")
    world.grant = Grant(THREE, "ordered", ordered=True)
    assert (world.update().staged, world.update().awaited.version) == (None, "326.0.0")
    world.grant, world.state = None, replace(world.state, pin=THREE)
    assert (world.update().staged, world.update().awaited.version) == (None, "326.0.0")
    world.sign(THREE, "ab")
    assert world.update().staged == THREE


def test_only_the_rebuilt_digest_of_every_file_counts(world):
    world.require_rebuilders(1, "a")
    for suffix, digest, reason in [
        ("root", "0" * 64, "a got another digest for a.root"),
        ("efi", "0" * 64, "a got another digest for strake.efi"),
        ("raw", "", "a has not built acme_326.0.0-docker.raw"),
    ]:
        world.sign(THREE, "a", **{suffix: digest})
        awaited = world.update().awaited
        assert (awaited.message.partition("; ")[2], awaited.disputed) == (reason, bool(digest))
        for kept in (world.place, world.directory / "work"):
            shutil.rmtree(kept / "reproductions")


def test_junk_neither_counts_nor_hides_a_statement(world):
    world.require_rebuilders(1, "a")
    world.sign(TWO, "a")
    world.sign(THREE, "a")
    folder = world.place / "reproductions/326.0.0"
    (copy,) = folder.glob("key-*")
    genuine, index = copy.read_bytes(), (folder / "index.json").read_bytes()
    tampered = json.loads(genuine)
    tampered["dsseEnvelope"]["payload"] = "e30="
    other_release = (folder.with_name("325.0.0") / copy.name).read_bytes()
    for junk in (b"[" * 9999, b"1", json.dumps(tampered).encode(), other_release, bytes(2 << 20)):
        copy.write_bytes(junk)
        (folder / "index.json").write_bytes(junk)
        assert world.preview(THREE).version is None

    (folder / "index.json").write_text(json.dumps([f"{n:016x}.sigstore.json" for n in range(999)]))
    copy.write_bytes(genuine)
    assert world.preview(THREE).version == THREE

    shutil.rmtree(world.directory / "work/reproductions")
    copy.unlink()  # as in a repository of an older publisher
    (folder / "index.json").write_bytes(index)
    assert world.preview(THREE).version == THREE


def test_the_vendors_keys_do_not_count(world):
    keys = world.repository.keys
    world.rebuilders["x"].signer = KeySigner(keys.signers(ARTIFACTS)[0])
    world.sign(THREE, "ax")
    world.require_rebuilders(2, "ab", vendor=keys.public_keys(ARTIFACTS)[0])
    assert world.update().awaited.signed == 1
    world.require_rebuilders(2, "a", vendor=keys.public_keys(ARTIFACTS)[0])
    with pytest.raises(RebuilderPolicyError, match=r"own key does not count \(vendor\)"):
        world.update()


def test_an_invalid_demand_installs_nothing(world):
    world.sign(THREE, "abc")
    world.settings = Settings(
        rebuilder_policy=RebuilderPolicy(error=RebuilderPolicyError("bad key", "replace it"))
    )
    for action in (world.update, lambda: world.update(THREE), lambda: world.enable("docker")):
        with pytest.raises(RebuilderPolicyError, match="nothing is installed: bad key"):
            action()
    assert world.disk.machine.next_boot_version is None


def test_later_downloads_need_statements_too(world, tmp_path):
    def download():
        with world.connect() as (session, channel):
            published.fetch(session, channel, ONE, "-docker.raw", tmp_path / "file")

    for action in (lambda: world.enable("docker"), download):
        with pytest.raises(NotReproducedError, match=r"324\.0\.0 waits"):
            action()
    assert not world.store.has(ONE, "docker")
    world.sign(ONE, "ab")
    world.enable("docker")
    download()
    assert world.build_of("docker") == ONE


def test_a_release_that_was_staged_before_the_demand_is_cancelled(world, tmp_path):
    demanding, world.settings = world.settings, Settings()
    assert world.update().staged == THREE
    world.settings = demanding
    assert world.update().staged is None
    assert world.disk.machine.next_boot_version is None

    world.state = world.state.with_result(Result.DROPPED)
    keeper = Keeper(HistoryStore(tmp_path / "kept"), world.disk.machine, 3, world.state, None)
    offline = trust.UnreachableError("offline")
    assert restore.plan(keeper, world._request(THREE), lambda _: offline) is None
    with pytest.raises(NotReproducedError):
        world.update(THREE)


def test_the_way_back_needs_no_statements(world):
    world.sign(THREE, "ab")
    world.update()
    world.reboot()
    assert world.roll_back().staged == ONE
    assert (world.update().staged, world.disk.machine.next_boot_version) == (ONE, ONE)
    attempt.cancel_staged(world.disk.machine)
    with pytest.raises(NotReproducedError):
        world.update(TWO)
    assert world.update(ONE).staged == ONE


def test_statements_travel_on_a_stick_and_stay_on_the_machine(world, tmp_path):
    mirror = shutil.copytree(world.place, tmp_path / "mirror")
    world.place = tmp_path / "stick"
    export(world.repository, world.place)
    assert world.update().awaited.signed == 0
    world.sign(THREE, "ab")
    export(world.repository, world.place)
    with world.connect() as (session, _):
        (key, *_) = (world.repository.store.directory / "reproductions/326.0.0").glob("key-*")
        assert session.unsigned(f"reproductions/326.0.0/{key.name}", 1 << 20) == key.read_bytes()
    assert world.update().staged == THREE

    world.place = mirror
    assert world.update().why == "326.0.0 is staged, reboot required"
    world.require_rebuilders(2, "ac")
    assert world.update().staged is None


@pytest.mark.parametrize("seed", range(5))
def test_the_choice_is_reproduced_and_respects_barriers(seed):
    """The newest reproduced release is taken, unless a barrier below it is not reproduced."""
    chance, blob = random.Random(seed), Blob("a", "0" * 64, 1)
    versions = [replace(ONE, build=build) for build in range(332, 324, -1)]
    for _ in range(100):
        barrier = chance.choice([None, *versions])
        good = {version for version in versions if chance.random() < 0.5}
        offers = tuple(
            Offer(each, blob, blob, blob, NOW, barrier if barrier and each > barrier else None)
            for each in versions
        )

        def lacks(offer, good=good):
            error = NotReproducedError("waits", "", offer.version, 0, disputed=False)
            return None if offer.version in good else error

        choice, awaited = choose_reproduced(Channel("a", NOW, offers), ReleaseCriteria(ONE), lacks)
        first = barrier or versions[0]
        expected = max((each for each in good if each <= first), default=None)
        assert (choice.offer and choice.offer.version) == expected
        assert (awaited and awaited.version) == (None if first in good else first)


@pytest.mark.parametrize("seed", range(5))
def test_each_file_needs_its_own_count_of_distinct_rebuilders(seed):
    chance, wanted = random.Random(seed), {"slot": "1", "uki": "2", "docker": "3"}
    for _ in range(200):
        found = {
            rebuilders.Rebuilder(name, ()): [
                {file: chance.choice([digest] * 4 + ["", "9"]) for file, digest in wanted.items()}
                for _ in range(chance.randrange(3))
            ]
            for name in "abcd"
        }
        required = chance.randint(1, 4)
        fewest = min(
            sum(any(each[file] == digest for each in built) for built in found.values())
            for file, digest in wanted.items()
        )
        error = rebuilds.shortfall(ONE, wanted, required, found)
        assert (error and error.signed) == (fewest if fewest < required else None)
