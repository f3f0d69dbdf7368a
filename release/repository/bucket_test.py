"""Publishing in a bucket. `bucket_transaction` states the rules that these tests check."""

import hashlib
import random
import time

import pytest
from obstore.exceptions import PermissionDeniedError

from release.assurance.verify import Selection, verify
from release.manifest import Policy
from release.repository import (
    AlreadyPublishedError,
    BusyError,
    DamagedError,
    DeltaGenerator,
    RefusedError,
    Repository,
    RepositoryError,
    add,
    collect_garbage,
    promote,
    public,
    refresh,
    settings,
    withdraw,
)
from release.repository.bucket import BucketError, source_at
from release.repository.bucket.testkit_memory import Connection, no_reply, public_url
from release.repository.errors import ConflictError, UncertainError
from release.repository.garbage import live_files
from release.repository.move import move, retire
from release.repository.settings import Settings
from release.repository.statements import StatementFolder
from release.testkit import (
    DAY,
    HOUR,
    NOW,
    ONE,
    THREE,
    TWO,
    make_keys,
    make_release,
    pinned_root,
    rotate_online_key,
)
from services.lib import trust
from services.lib.release.version import Version

TIMESTAMP = "os/metadata/timestamp.json"


class Crash(BaseException):
    pass


@pytest.fixture(autouse=True)
def _no_time_passes(monkeypatch, tmp_path):
    monkeypatch.setattr(time, "sleep", lambda _: None)
    monkeypatch.setattr("release.repository.repository.time", FrozenTime)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


class FrozenTime:
    monotonic = staticmethod(lambda: 0.0)
    sleep = staticmethod(lambda _: None)


@pytest.fixture(scope="module")
def keys(tmp_path_factory):
    return make_keys(tmp_path_factory.mktemp("keys"))


@pytest.fixture(scope="module")
def releases(tmp_path_factory, keys):
    directory = tmp_path_factory.mktemp("releases")
    versions = (Version(number, 0, 0) for number in range(324, 329))
    return {version: make_release(directory, version, keys) for version in versions}


class World:
    def __init__(self, keys, releases, tmp_path):
        self.keys, self.releases, self.tmp_path = keys, releases, tmp_path
        self.store = Connection().store
        self.path = Connection(self.store).path()

    def publisher(self, intercept=None, **options):
        """Return a new process, which starts with nothing but the keys."""
        self.last = connection = Connection(self.store)
        connection.intercept = intercept or connection.intercept
        return Repository(connection.path(), self.keys, **options)

    def cut(self, version, publisher=None, now=NOW, **options):
        publisher = publisher or self.publisher()
        add(publisher, self.releases[version], "alpha", Policy(), now, **options)

    def offered(self, channel="alpha"):
        state = self.publisher().state()
        return [each.version for each in state.channel(channel).offers] if state else []

    def verified(self, now=NOW):
        source, root = source_at(self.path), pinned_root(self.keys)
        with trust.session(self.tmp_path / "client", root, source, now) as session:
            report = verify(session, str(self.path), Selection(), self.tmp_path)
        assert list(report.problems) == []
        return sorted((each.channel, each.version) for each in report.releases)


@pytest.fixture
def world(keys, releases, tmp_path):
    return World(keys, releases, tmp_path)


def once(method, suffix, action):
    """Return an interceptor that calls `action(send)` in place of the first such request."""
    done = []

    def intercept(name, key, send):
        if name == method and key.endswith(suffix) and not done:
            done.append(key)
            return action(send)
        return send()

    return intercept


def test_a_promotion_downloads_no_image(world):
    world.cut(ONE)
    promote(world.publisher(), ONE, "alpha", "beta", NOW)
    assert [key for key in world.last.downloads() if "/targets/" in key] == []
    assert world.verified() == [("alpha", ONE), ("beta", ONE)]


def test_a_promotion_notices_a_file_that_another_program_overwrote(world):
    world.cut(ONE)
    (slot,) = (world.path / "targets/alpha" / str(ONE)).glob("*.erofs")
    world.store.put(slot.key, b"x" * slot.stat().st_size)
    with pytest.raises(DamagedError, match="does not match the signed metadata of alpha"):
        promote(world.publisher(), ONE, "alpha", "beta", NOW)


def test_a_delta_downloads_only_the_slot_and_the_uki(world, monkeypatch):
    def generate(old, new, path):
        path.write_bytes(old.slot.read_bytes()[:30])
        return "ab" * 32

    world.cut(ONE)
    monkeypatch.setattr("release.repository.bucket.contents._uploaded", {})
    world.cut(TWO, delta_generator=DeltaGenerator(generate))
    names = {key.partition(".strake")[2] for key in world.last.downloads() if "/targets/" in key}
    assert names == {".root.erofs", ".efi"}
    (delta,) = (world.path / "targets/alpha" / str(TWO)).glob("*.difference")
    assert delta.read_bytes().startswith(b"strake.root.erofs 324.0.0")


@pytest.mark.parametrize("ignored", [{"create"}, {"update"}, {"create", "update"}])
def test_a_server_that_ignores_conditions_is_refused(world, ignored):
    publisher = world.publisher()
    world.last.ignored = ignored
    with pytest.raises(BucketError, match="two publishers could damage"):
        world.cut(ONE, publisher)
    assert not world.path.exists()


def test_the_loser_of_a_race_publishes_on_top_of_the_winner(world):
    world.cut(ONE)
    world.cut(THREE, world.publisher(once("put", TIMESTAMP, lambda s: (world.cut(TWO), s()))))
    assert world.verified() == [("alpha", ONE), ("alpha", TWO), ("alpha", THREE)]


def test_a_publisher_that_always_loses_gives_up(world):
    def intercept(method, key, send):
        if (method, key) == ("put", TIMESTAMP):
            refresh(world.publisher(), NOW)
        return send()

    with pytest.raises(ConflictError, match="nothing was published"):
        world.cut(ONE, world.publisher(intercept))
    assert world.verified() == []


@pytest.mark.parametrize("is_followed", [False, True])
def test_a_lost_reply_to_the_commit_is_a_success(world, is_followed):
    def lose(send):
        send()
        if is_followed:
            withdraw(world.publisher(), ONE, "broken", NOW)
        raise no_reply()

    world.cut(ONE, world.publisher(once("put", TIMESTAMP, lose)))
    assert world.offered() == ([] if is_followed else [ONE])


def test_an_outage_at_the_commit_is_reported_as_uncertain(world):
    down = []

    def intercept(method, key, send):
        if down or (method, key) == ("put", TIMESTAMP):
            down.append(down or send())
            raise no_reply()
        return send()

    with pytest.raises(UncertainError, match="unknown whether"):
        world.cut(ONE, world.publisher(intercept))
    assert world.verified() == [("alpha", ONE)]


def test_a_login_that_expires_after_a_lost_reply_leaves_the_commit_uncertain(world):
    sent = []

    def intercept(method, key, send):
        if sent:
            raise PermissionDeniedError("the token has expired")
        if (method, key) == ("put", TIMESTAMP):
            sent.append(send())
            raise no_reply()
        return send()

    with pytest.raises(UncertainError, match="unknown whether.*access is denied"):
        world.cut(ONE, world.publisher(intercept))
    assert world.offered() == [ONE]


def crash(_):
    raise Crash


def test_a_missing_timestamp_is_damage_only_after_the_first_publication(world):
    for _ in range(2):
        with pytest.raises(Crash):
            world.cut(ONE, world.publisher(once("put", TIMESTAMP, crash)))
        store = world.publisher().store
        assert (store.exists(), store.foreign_entry()) == (False, "")
    world.cut(ONE)
    assert world.verified() == [("alpha", ONE)]
    world.store.delete(TIMESTAMP)
    with pytest.raises(DamagedError, match="timestamp.json is missing"):
        world.publisher().store.exists()


def test_a_crash_between_a_new_root_and_the_timestamp_is_repaired(releases, tmp_path):
    world = World(make_keys(tmp_path / "keys"), releases, tmp_path)
    refresh(world.publisher(), NOW)
    world.keys = rotate_online_key(world.keys, NOW)
    with pytest.raises(Crash):
        refresh(world.publisher(once("put", TIMESTAMP, crash)), NOW)
    refresh(world.publisher(), NOW)
    assert world.verified() == []


def test_the_pages_end_up_with_the_later_state(world):
    shown = []

    def write_pages(state):
        if not shown:
            world.cut(TWO)
        shown.append(state.channel("alpha").current.version)

    world.cut(ONE, world.publisher(on_publish=write_pages))
    assert shown == [ONE, TWO]


def test_concurrent_statements_all_reach_the_index(world):
    folder = StatementFolder("results", 10)

    def other_first(send):
        folder.add(world.publisher().store, ONE, b"theirs")
        return send()

    folder.add(world.publisher(once("put", "index.json", other_first)).store, ONE, b"ours")
    found = folder.fetch(ONE, lambda path, _: (world.path / path).read_bytes())
    assert sorted(data for _, data in found) == [b"ours", b"theirs"]


@pytest.fixture
def ripe(world):
    """Leave the files of a crashed cut until the collector may remove them."""
    world.cut(ONE)
    with pytest.raises(Crash):
        world.cut(TWO, world.publisher(once("put", TIMESTAMP, crash)))
    collect_garbage(world.publisher(), NOW)
    return NOW + 15 * DAY


def test_the_collector_spares_leftovers_that_a_publisher_uses_again(world, ripe):
    def collect(send):
        assert collect_garbage(world.publisher(), ripe).pending
        return send()

    world.cut(TWO, world.publisher(once("put", TIMESTAMP, collect)), ripe)
    assert world.verified(ripe) == [("alpha", ONE), ("alpha", TWO)]


def test_a_publisher_keeps_off_files_that_are_being_removed(world, ripe):
    with pytest.raises(Crash):
        collect_garbage(world.publisher(once("delete", ".efi", crash)), ripe)
    with pytest.raises(BusyError, match="a refresh is removing"):
        world.cut(TWO, now=ripe)
    assert collect_garbage(world.publisher(), ripe).removed == ()
    assert collect_garbage(world.publisher(), ripe + HOUR).removed
    assert not (world.path / "targets/alpha" / str(TWO)).exists()
    world.cut(TWO, now=ripe + HOUR)
    assert world.verified(ripe + HOUR) == [("alpha", ONE), ("alpha", TWO)]


class Simulation:
    """Publishers that are interrupted, at any request, by a fault or by another publisher."""

    def __init__(self, world, seed):
        self.world, self.random, self.now = world, random.Random(seed), NOW
        self.commits, self.timestamp, self.contents = [], None, {}
        self.expected = {"alpha": set(), "beta": set()}

    def step(self, depth=0):
        world, version = self.world, self.random.choice(list(self.world.releases))
        kind = self.random.choice(["cut", "cut", "cut", "promote", "withdraw", "refresh", "gc"])
        operation, dead = (kind, version, object()), []

        def intercept(method, key, send):
            if dead:
                raise dead[0]
            rate = 0.5 if (method, key) == ("put", TIMESTAMP) else 0.04
            fault = self.random.randrange(7) if self.random.random() < rate else None
            if fault in (0, 1) and depth < 2:
                self.step(depth + 1)
            if fault == 2:
                raise no_reply()
            result = send()
            if method in ("put", "copy", "delete"):
                self.observe(key, operation)
            if fault == 3 and depth < 2:
                self.step(depth + 1)
            if fault in (3, 4):
                raise no_reply()
            if fault in (5, 6) and self.random.random() < 0.5:
                dead.append(Crash() if fault == 5 else no_reply())
                raise dead[0]
            return result

        publisher, now = world.publisher(intercept), self.now
        try:
            {
                "cut": lambda: world.cut(version, publisher, now),
                "promote": lambda: promote(publisher, version, "alpha", "beta", now),
                "withdraw": lambda: withdraw(publisher, version, "broken", now),
                "refresh": lambda: refresh(publisher, now),
                "gc": lambda: collect_garbage(publisher, now, 2 * DAY),
            }[kind]()
            assert self.commits.count(operation) == (kind != "gc")
        except Crash, UncertainError:
            assert self.commits.count(operation) <= 1
        except DamagedError:
            raise
        except RepositoryError, BucketError:
            assert operation not in self.commits

    def observe(self, key, operation):
        found = self.world.path.bucket.get(key)
        if found and key.rpartition("/")[2][0].isdigit():
            assert self.contents.setdefault(key, found.data) == found.data
        if key == TIMESTAMP and found.data != self.timestamp:
            self.timestamp = found.data
            self.commits.append(operation)
            kind, version, _ = operation
            for name, adds in (("alpha", "cut"), ("beta", "promote")):
                self.expected[name] |= {version} if kind == adds else set()
                self.expected[name] -= {version} if kind == "withdraw" else set()
        if key == TIMESTAMP or (not found and ".probe" not in key):
            self.check()

    def check(self):
        if (state := Repository(self.world.path, self.world.keys).state()) is None:
            return
        assert state.timestamp.signed.version == len(self.commits)
        for name, versions in self.expected.items():
            assert {each.version for each in state.channel(name).offers} == versions
        for name in (name for name in live_files(state) if name.startswith("targets/")):
            path = self.world.path / name
            assert path.name.startswith(hashlib.sha256(path.read_bytes()).hexdigest())


@pytest.mark.parametrize("seed", range(4))
def test_random_publishers_crashes_and_lost_replies(world, seed, monkeypatch):
    for module in ("store", "bucket_transaction"):  # One thread makes a seed repeatable.
        monkeypatch.setattr(
            f"release.repository.{module}.in_parallel", lambda f, items, *_: list(map(f, items))
        )
    simulation = Simulation(world, seed)
    for step in range(40):
        simulation.now += simulation.random.choice([HOUR, 3 * DAY])
        simulation.step()
        simulation.check()
        if step >= 7 and len(simulation.commits) >= 2:
            break
    assert len(simulation.commits) >= 2
    refresh(world.publisher(), simulation.now)
    expected = sorted((name, v) for name, each in simulation.expected.items() for v in each)
    assert world.verified(simulation.now) == expected


@pytest.fixture
def local(world, tmp_path):
    repository = Repository(tmp_path / "repository", world.keys)
    world.cut(ONE, repository)
    promote(repository, ONE, "alpha", "beta", NOW)
    for name in (".packages/sha256/ab/file", "sources/324.0.0/a~rc1+b1.dsc", "index.html"):
        repository.store.replace(repository.store.directory / name, name.encode())
    settings.change(repository.store, lambda _: Settings("https://old.example.org", 4))
    return repository


def test_a_move_resumes_after_crashes_and_shows_nothing_before_its_end(world, local):
    uploads = []

    def intercept(method, key, send):
        result = send()
        if method == "put" and "/targets/" in key:
            uploads.append(key)
            if len(uploads) % 7 == 0:
                raise Crash
        return result

    for _ in range(5):
        try:
            move(local, world.publisher(intercept).store.directory)
            break
        except Crash:
            with pytest.raises(DamagedError) as caught:
                world.publisher().store.exists()
            assert "finish the move" in caught.value.hint
    assert len(uploads) == len(set(uploads)) > 7
    assert world.verified() == [("alpha", ONE), ("beta", ONE)]
    for name in (".packages/sha256/ab/file", "sources/324.0.0/a~rc1+b1.dsc", "index.html"):
        assert (world.path / name).read_text() == name
    assert settings.load(world.publisher().store) == Settings(None, 4)


def test_a_move_follows_its_source_until_someone_publishes_in_the_bucket(world, local):
    move(local, world.path)
    world.cut(TWO, local)
    move(local, world.path)
    assert world.offered() == [TWO, ONE]
    world.cut(THREE)
    with pytest.raises(RefusedError, match="someone has published"):
        move(local, world.path)
    with pytest.raises(AlreadyPublishedError):
        world.cut(THREE)


def test_a_repository_moves_out_of_a_bucket_and_back(world, local, tmp_path):
    move(local, world.path)
    world.cut(TWO)
    move(world.publisher(), tmp_path / "out")
    alpha, beta = (tmp_path / "out/targets").glob(f"*/{ONE}/*.erofs")
    assert alpha.samefile(beta)
    world.cut(THREE, outside := Repository(tmp_path / "out", world.keys))
    with pytest.raises(RefusedError, match="someone has published"):
        move(world.publisher(), tmp_path / "out")
    move(outside, world.path)
    assert world.verified() == [("alpha", ONE), ("alpha", TWO), ("alpha", THREE), ("beta", ONE)]
    with pytest.raises(RefusedError, match="someone has published"):
        move(local, world.path)


def test_a_repository_that_moves_back_keeps_its_current_retention(world, local):
    move(local, world.path)
    retire(local.store, world.path)
    settings.change(world.publisher().store, lambda _: Settings("https://new.example.org"))
    move(world.publisher(), local.store.directory)
    assert settings.load(local.store) == Settings("https://old.example.org", None)


def test_a_move_refuses_other_files_and_a_damaged_source(world, local):
    world.store.put("other/photo.jpg", b"")
    with pytest.raises(RefusedError, match="contains photo.jpg"):
        move(local, Connection(world.store).path("other"))
    slot = next(local.store.targets.glob("alpha/*/*.erofs"))
    slot.write_bytes(b"x" * slot.stat().st_size)
    with pytest.raises(BucketError, match="is damaged"):
        move(local, world.path)
    slot.unlink()
    with pytest.raises(DamagedError, match="erofs is missing"):
        move(local, world.path)
    assert world.path.bucket.get(TIMESTAMP) is None


def test_the_public_url_must_serve_the_change(world):
    world.cut(ONE)
    old, publisher, lines = world.path.bucket.read(TIMESTAMP), world.publisher(), []
    written, publish = set(), publisher.publish
    publisher.publish = lambda *args: written.update(publish(*args).written)
    world.cut(TWO, publisher)
    stale, hidden = [old, old], []

    def read(key):
        if key == TIMESTAMP and stale:
            return stale.pop()
        return None if key.endswith(tuple(hidden)) else world.path.bucket.read(key)

    with public_url(read) as url:

        def check():
            return public.check(publisher.store, f"{url}/os", written, lines.append)

        assert check() == len(written) + 1 > 10
        assert lines == [f"waiting: {url}/{TIMESTAMP} has version 1 instead of 2"]
        hidden.append(".efi")
        with pytest.raises(public.NotPublicError, match=r"strake\.efi.*404"):
            check()
        stale += [old] * 20
        with pytest.raises(public.NotPublicError, match="has version 1 instead of 2"):
            check()
