"""The client and the transactions against SeaweedFS and Azurite, which run without a network."""

import datetime
import hashlib
import random
import secrets
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from release.assurance.verify import Selection, verify
from release.manifest import Policy
from release.repository import Repository, add, collect_garbage, promote, public, refresh, withdraw
from release.repository.bucket import BucketError, contents, path_at, source_at
from release.repository.bucket.client import PART_SIZE
from release.repository.bucket.testkit import azure_server, s3_server
from release.repository.bucket.testkit_memory import Connection
from release.repository.garbage import live_files
from release.repository.move import move
from release.testkit import DAY, NOW, ONE, THREE, TWO, make_keys, make_release, pinned_root
from services.lib import trust
from services.lib.http.client import Client

pytestmark = pytest.mark.time_limit(1800)  # The first test of Azurite installs it.

SERVERS = {"s3": s3_server, "azure": azure_server}


@pytest.fixture(scope="module", params=SERVERS)
def server(request, tmp_path_factory):
    with (
        SERVERS[request.param](tmp_path_factory.mktemp("server")) as running,
        pytest.MonkeyPatch.context() as patch,
    ):
        for name, value in running.env.items():
            patch.setenv(name, value)
        yield running


@pytest.fixture
def urls(server):
    name = secrets.token_hex(4)
    return f"{server.url}/{name}", f"{server.public_url}/{name}"


def _responses(folder):
    bucket, path = folder.bucket, folder / "a/b~1+x.json"
    seen = [path.exists(), bucket.swap(path.key, b"1", None), bucket.swap(path.key, b"2", None)]
    first = bucket.get(path.key).revision
    seen += [bucket.swap(path.key, data, first) for data in (b"3", b"3", b"4")]
    bucket.copy(path.key, (folder / "copy").key)
    bucket.put((folder / "empty").key, b"")
    seen += [bucket.has((folder / "copy").key, hashlib.sha256(b"3").hexdigest(), 1)]
    seen += [[each.name for each in folder.iterdir()], [each.name for each in folder.glob("*/*")]]
    seen += [list(contents.chunks(folder / "empty")), path.parent.is_file(), path.parent.is_dir()]
    path.unlink()
    path.unlink()
    return [*seen, path.exists(), path.parent.is_dir()]


def test_the_bucket_in_memory_responds_like_the_server(urls):
    expected = [False, True, False, True, True, False, True, ["a", "copy", "empty"]]
    expected += [["b~1+x.json"], [], False, True, False, False]
    assert _responses(path_at(urls[0])) == _responses(Connection().path()) == expected


def test_one_of_eight_writers_wins(urls):
    path = path_at(urls[0]) / "contested"
    for attempt in range(5):
        before, start = path.bucket.get(path.key), threading.Barrier(8)

        def write(number, before=before, start=start, attempt=attempt):
            start.wait()
            data = f"{attempt} {number}".encode()
            return path.bucket.swap(path.key, data, before and before.revision)

        with ThreadPoolExecutor(8) as pool:
            assert sum(pool.map(write, range(8))) == 1


def test_a_large_file_travels_in_parts_and_a_damaged_one_never_arrives(urls, tmp_path):
    data = random.Random(0).randbytes(2 * PART_SIZE + 5)
    (source := tmp_path / "large").write_bytes(data)
    sha256, folder = hashlib.sha256(data).hexdigest(), path_at(urls[0])
    with pytest.raises(contents.DigestError):
        contents.transfer(source, folder / "bad", "0" * 64, len(data))
    assert not (folder / "bad").exists()
    contents.transfer(source, folder / "one", sha256, len(data))
    folder.bucket.upload = None  # The server makes the copy.
    contents.transfer(folder / "one", folder / "two", sha256, len(data))
    assert [len(each) for each in contents.chunks(folder / "two")] == [PART_SIZE, PART_SIZE, 5]
    assert contents.sha256_of(folder / "two") == sha256


def test_a_moved_repository_takes_two_publishers_and_serves_machines(urls, tmp_path):
    keys = make_keys(tmp_path / "keys")
    local = Repository(tmp_path / "repository", keys)
    releases = [make_release(tmp_path, version, keys) for version in (ONE, TWO, THREE)]
    add(local, releases[0], "alpha", Policy(), NOW)
    move(local, path_at(urls[0]))

    def opened():
        return Repository(path_at(urls[0]), keys)

    with ThreadPoolExecutor(2) as pool:
        list(pool.map(lambda each: add(opened(), each, "alpha", Policy(), NOW), releases[1:]))
    later = NOW + datetime.timedelta(hours=1)
    promote(opened(), TWO, "alpha", "beta", later)
    withdraw(opened(), ONE, "broken", later)
    collect_garbage(opened(), later)
    later += 14 * DAY
    refresh(repository := opened(), later)
    assert any(str(ONE) in name for name in collect_garbage(repository, later).removed)
    for number, location in enumerate(urls):
        cache = tmp_path / f"cache-{number}"
        with trust.session(cache, pinned_root(keys), source_at(location), later) as session:
            report = verify(session, location, Selection(), tmp_path)
        assert list(report.problems) == []
        assert [each.version for each in report.releases] == [THREE, TWO, TWO]
    live = sorted(live_files(repository.state()))
    paths = [repository.store.directory / name for name in live]
    assert public.check(repository.store, urls[1], paths, print) == len(live)
    image = next(name for name in live if "/beta/" in name and name.endswith(".zst"))
    for name, headers in {
        "metadata/timestamp.json": ("no-cache", "application/json"),
        "metadata/1.root.json": ("public, max-age=31536000, immutable", "application/json"),
        image: ("public, max-age=31536000, immutable", "application/zstd"),
    }.items():
        with Client(proxies={}).open(f"{urls[1]}/{name}") as response:
            assert tuple(map(response.getheader, ("Cache-Control", "Content-Type"))) == headers


def test_mistakes_are_named(server, monkeypatch):
    with pytest.raises(BucketError, match="does not exist"):
        path_at(server.url.replace("releases", "misspelled")).exists()
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "wrong")
    monkeypatch.setenv("AZURE_STORAGE_ACCOUNT_KEY", "d3Jvbmc=")
    with pytest.raises(BucketError, match="access is denied"):
        path_at(server.url).bucket.probe("os")
