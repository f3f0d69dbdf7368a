"""The bundle of a fake release, whose one Debian source comes from a mirror in a directory."""

import hashlib
import io
import json
import shutil
import tarfile
from types import SimpleNamespace

import pytest

from release.assurance.rebuilds.published import PublishedRelease
from release.source_tree.git import WorkTree
from release.workflows.cut.testkit import FIRST, make_tree
from release.workflows.sources import bundle, collect, own
from tools.debian import mirrors, settings
from tools.debian.origins import Source
from tools.debian.sources import SourceFile
from tools.debian.store import content_path
from tools.debian.transport import Transport

DATA = b"Source: bash"
FILE = SourceFile("debian/pool/main/bash_1~rc1.dsc", hashlib.sha256(DATA).hexdigest(), len(DATA))
NAME = "debian/bash_1_1~rc1/bash_1~rc1.dsc"


@pytest.fixture(scope="module")
def tree(tmp_path_factory):
    made = make_tree(tmp_path_factory.mktemp("sources") / "tree")
    made.write("os/brands/other/plans.txt", "secret")
    made.write("os/brands/strake/keys/own.pem", "-----BEGIN EC PRIVATE KEY-----")
    made.git("add", "-A")
    made.git("commit", "-qm", "Add secrets")
    return made


@pytest.fixture
def write(tree, place, tmp_path, monkeypatch):
    (file := tmp_path / "mirror" / content_path(FILE.sha256)).parent.mkdir(parents=True)
    file.write_bytes(DATA)
    monkeypatch.setattr(collect, "_locked", lambda *_: ({Source("bash", "1:1~rc1"): (FILE,)}, []))
    monkeypatch.setattr(collect.source_lock, "find", lambda *_: {})
    monkeypatch.setattr(bundle, "channels_with", lambda *_: ["alpha"])
    monkeypatch.setattr(own, "kernel_config", lambda *_: b"CONFIG_X=y\n")
    monkeypatch.setattr(own, "python_packages", lambda *_: [("tuf", "6")])
    monkeypatch.setattr(bundle.sdists, "download", lambda *_: ("tuf-6.tar.gz", b"tuf"))
    env, store = {"STRAKE_MIRROR": str(tmp_path / "mirror")}, tmp_path / "store"
    network = collect.Network(
        lambda: None,
        lambda: (mirrors.choose(store, env), Transport(settings.network(store, env))),
        lambda _: None,
    )

    def run(digest="1", **options):
        manifest = SimpleNamespace(version=FIRST, digest=digest)
        release = PublishedRelease(manifest, tree.git("rev-parse", "HEAD"), "strake")
        return bundle.write(WorkTree(tree.root), None, release, place, network, **options)

    return run


def test_the_bundle_matches_its_sums_and_outlives_the_mirror_and_the_cache(write, tmp_path):
    folder = write().directory
    rows = [line.split() for line in (folder / "SHA256SUMS").read_text().splitlines()]
    assert [name for _, name in rows] == [
        f"strake_{FIRST}.tar.gz",
        "kernel/config",
        "python/tuf_6/tuf-6.tar.gz",
        NAME,
    ]
    for digest, name in rows:
        assert hashlib.sha256((folder / name).read_bytes()).hexdigest() == digest
    (tmp_path / "mirror" / content_path(FILE.sha256)).unlink()
    shutil.rmtree(tmp_path / "cache", ignore_errors=True)
    assert write().gaps == ()
    with pytest.raises(bundle.SourcesError, match="does not hold the sources of this release"):
        write(digest="2")


def test_a_gap_is_written_only_if_it_is_accepted(write, place, tmp_path):
    (tmp_path / "mirror" / content_path(FILE.sha256)).unlink()
    refused = write()
    assert (refused.directory, [gap.file for gap in refused.gaps]) == (None, [FILE.name])
    assert not (place / str(FIRST)).exists()
    folder = write(accept_gaps=True).directory
    assert json.loads((folder / bundle.INDEX).read_text())["complete"] is False
    assert "<h2>Missing</h2>" in (folder / "index.html").read_text()


def test_the_source_tree_is_reproducible_and_has_no_secrets(tree):
    data, left_out = own.source_tree(WorkTree(tree.root), "strake", "top")
    assert own.source_tree(WorkTree(tree.root), "strake", "top")[0] == data
    assert left_out == ("os/brands/strake/keys/own.pem",)
    with tarfile.open(fileobj=io.BytesIO(data)) as tar:
        names = tar.getnames()
    assert "top/os/brands/strake/brand.toml" in names
    assert not [name for name in names if "/other/" in name or name.endswith("own.pem")]
