"""What an export holds, and how it treats a directory."""

import errno
import json
import re
import shutil

import pytest

from release.assurance.verify import Selection as Verified
from release.assurance.verify import verify
from release.manifest import Policy
from release.publishing.export.oci import (
    DirectoryDestination,
    ExportError,
    Filter,
    Selection,
    contents,
    run,
)
from release.publishing.export.oci.testkit import export
from release.repository import Repository, add, refresh, withdraw
from release.testkit import (
    HOUR,
    NOW,
    ONE,
    THREE,
    TWO,
    make_release,
    make_repository,
    pinned_root,
    publish,
    rotate_online_key,
)
from services.lib import trust
from services.lib.oci import artifact


@pytest.fixture
def repository(tmp_path):
    """A repository with two releases in alpha, the first of which is also in stable."""
    made = make_repository(tmp_path)
    first = make_release(tmp_path, ONE, made.keys)
    for channel in ("alpha", "stable"):
        add(made, first, channel, Policy(), NOW)
    publish(made, tmp_path, TWO)
    return made


@pytest.fixture
def stick(tmp_path):
    return tmp_path / "stick"


@pytest.fixture
def read(repository, stick, tmp_path):
    root = pinned_root(repository.keys)
    return lambda: trust.session(tmp_path / "cache", root, trust.Source.at(str(stick)), NOW + HOUR)


def snapshot(directory):
    return {
        str(p.relative_to(directory)): p.read_bytes() for p in directory.rglob("*") if p.is_file()
    }


def test_an_export_verifies_and_is_reproducible(repository, stick, read, tmp_path):
    summary = export(repository, stick)
    assert summary.releases == {"alpha": (TWO, ONE), "beta": (), "stable": (ONE,)}
    with read() as session:
        report = verify(session, str(stick), Verified(), tmp_path)
    assert report.good and len(report.releases) == 3
    export(repository, tmp_path / "again")
    assert snapshot(stick) == snapshot(tmp_path / "again")


def test_only_the_chosen_channel_is_there(repository, stick, read, tmp_path):
    export(repository, stick, Selection(("stable",)))
    assert not any(b"strake.efi 325" in data for data in snapshot(stick).values())
    with read() as session:
        assert verify(session, str(stick), Verified(), tmp_path).good
        with pytest.raises(trust.NotFoundError, match="no channel alpha") as caught:
            session.channel("alpha")
    assert caught.value.hint == "available channels: stable"


def test_a_channel_stays_until_the_export_is_replaced(repository, stick):
    export(repository, stick, Selection(("stable",)))
    assert list(export(repository, stick, Selection(("alpha",))).releases) == ["alpha", "stable"]
    replaced = export(repository, stick, Selection(("alpha",)), overwrite=True)
    assert list(replaced.releases) == ["alpha"]


def test_later_exports_copy_what_is_new_or_damaged_and_delete_what_is_gone(
    repository, stick, tmp_path
):
    first = export(repository, stick)
    assert export(repository, stick).copied == ()
    (stick / "blobs/sha256" / first.blobs[0].sha256).write_bytes(b"rot")
    assert export(repository, stick).copied == first.blobs[:1]
    publish(repository, tmp_path, THREE)
    withdraw(repository, TWO, "bad", NOW)
    later = export(repository, stick)
    assert all(str(THREE) in f.path for f in later.copied if f.path.startswith("targets/"))
    assert not any(b"strake.efi 325" in data for data in snapshot(stick).values())
    assert len(list((stick / "blobs/sha256").iterdir())) == len(later.blobs) + 2


def test_filters_keep_barriers_and_are_named_when_a_file_is_missed(
    repository, stick, read, tmp_path
):
    add(repository, make_release(tmp_path, THREE, repository.keys), "alpha", Policy(ONE), NOW)
    summary = export(repository, stick, Selection(("alpha",), THREE, frozenset({"disk"})))
    assert summary.releases == {"alpha": (THREE, ONE)}
    assert not any("raw.zst" in file.path for file in summary.blobs)
    with (
        read() as session,
        pytest.raises(trust.UnreachableError, match="missing the blob") as caught,
    ):
        session.read(session.find(f"alpha/{TWO}/strake.efi"))
    assert "--since 326.0.0 --updates-only" in caught.value.hint


def test_a_full_stick_keeps_its_earlier_export(repository, stick, read, tmp_path, monkeypatch):
    export(repository, stick)
    publish(repository, tmp_path, THREE)
    put, count = DirectoryDestination.put, iter(range(3))

    def until_full(self, file, chunks):
        if next(count, None) is None:
            raise OSError(errno.ENOSPC, "No space left on device")
        put(self, file, chunks)

    with monkeypatch.context() as patch:
        patch.setattr(DirectoryDestination, "put", until_full)
        with pytest.raises(ExportError, match="No space left"):
            export(repository, stick)
    with read() as session:
        assert session.channel("alpha").current.version == TWO
    assert export(repository, stick).releases["alpha"][0] == THREE


def test_a_damaged_source_is_not_exported(repository, stick):
    (path,) = repository.store.targets.glob(f"alpha/{TWO}/*.strake.efi")
    path.chmod(0o644)
    path.write_bytes(path.read_bytes().upper())
    with pytest.raises(trust.MismatchError, match="strake.efi"):
        export(repository, stick)
    assert not (stick / "index.json").exists()


def test_an_older_or_foreign_source_does_not_replace_an_export(repository, stick, tmp_path):
    older = Repository(
        shutil.copytree(repository.store.directory, tmp_path / "old"), repository.keys
    )
    refresh(repository, NOW + HOUR)
    export(repository, stick, now=NOW + HOUR)
    with pytest.raises(ExportError, match="has newer metadata"):
        export(older, stick)
    foreign = make_repository(tmp_path / "foreign")
    publish(foreign, tmp_path / "foreign", ONE)
    with pytest.raises(ExportError, match="other keys"):
        export(foreign, stick)


def test_a_new_root_arrives_and_its_loss_is_not_taken_for_its_absence(repository, stick, read):
    export(repository, stick)
    rotated = Repository(repository.store.directory, rotate_online_key(repository.keys, NOW))
    refresh(rotated, NOW + HOUR)
    (root,) = (f for f in export(rotated, stick, now=NOW + HOUR).copied if "2.root" in f.path)
    (stick / "blobs/sha256" / root.sha256).unlink()
    with pytest.raises(trust.UnreachableError, match="missing the blob.*2.root.json"), read():
        pass
    export(rotated, stick, now=NOW + HOUR)
    with read() as session:
        assert session.root.version == 2


def test_other_files_and_images_in_the_directory_stay(repository, stick, read):
    export(repository, stick)
    layer = artifact.File.of("", b"layer")
    image = artifact.encode({"config": layer.descriptor("x"), "layers": []})
    for data in (b"layer", image):
        (stick / "blobs/sha256" / artifact.File.of("", data).sha256).write_bytes(data)
    index = json.loads((stick / "index.json").read_text())
    entry = artifact.File.of("", image).descriptor(artifact.MANIFEST)
    index["manifests"].append({**entry, "annotations": {artifact.REF_NAME: "app"}})
    (stick / "index.json").write_text(json.dumps(index))
    (stick / "notes.txt").write_text("mine")
    export(repository, stick, Selection(("stable",)), overwrite=True)
    assert {b"layer", image, b"mine"} <= set(snapshot(stick).values())
    with read() as session:
        assert session.channel_names() == ("stable",)


def test_a_repository_or_a_busy_directory_is_no_destination(repository, stick):
    with pytest.raises(ExportError, match="is a release repository"):
        export(repository, repository.store.directory)
    with DirectoryDestination.opened(stick), pytest.raises(ExportError, match="another export"):
        export(repository, stick)


@pytest.mark.costly
@pytest.mark.parametrize(
    ("index", "cause"),
    [
        (None, "is incomplete"),
        (b'{"manifests": [', "index.json is damaged"),
        (b'{"manifests": [{"digest": "sha256:../../x"}]}', "index.json is damaged"),
        (b'{"manifests": []}', "holds 0 images"),
    ],
)
def test_a_damaged_index_is_named_and_repaired(repository, stick, read, index, cause):
    export(repository, stick)
    (stick / "index.json").unlink()
    if index:
        (stick / "index.json").write_bytes(index)
    with pytest.raises(trust.UnreachableError, match=cause), read():
        pass
    assert export(repository, stick).copied == ()
    with read() as session:
        assert session.channel("alpha").current.version == TWO


def paths(summary):
    """Return CHANNEL/VERSION/NAME for the targets of an export."""
    return {re.sub(r"^targets/|[0-9a-f]{64}\.", "", file.path) for file in summary.blobs}


def test_options_for_one_channel_take_nothing_from_the_others(repository, stick, read):
    export(repository, stick)
    summary = export(repository, stick, Selection(("alpha",), TWO, frozenset({"disk"})))
    assert summary.releases == {"alpha": (TWO,), "beta": (), "stable": (ONE,)}
    assert f"stable/{ONE}/strake.raw.zst" in paths(summary)
    later = export(repository, stick, Selection(("stable",)))
    assert (later.digest, later.copied) == (summary.digest, ())
    with read() as session:
        assert session.read(session.find(f"stable/{ONE}/strake.efi"))


def test_since_keeps_what_machines_would_install(repository, stick, tmp_path):
    add(repository, make_release(tmp_path, THREE, repository.keys), "alpha", Policy(None, 10), NOW)
    summary = export(repository, stick, Selection(since=THREE))
    assert summary.releases == {"alpha": (THREE, TWO), "beta": (), "stable": (ONE,)}
    with pytest.raises(ExportError, match="no release to export since"):
        export(repository, stick, Selection(("stable",), THREE))


def test_a_copy_of_an_export_keeps_its_filters(repository, stick, tmp_path):
    export(repository, stick)
    first = export(repository, stick, Selection(("alpha",), TWO, frozenset({"disk"})))
    assert export(repository, tmp_path / "site", source=stick).digest == first.digest
    assert export(repository, tmp_path / "site", Selection(since=ONE), source=stick).releases == (
        first.releases
    )


def test_a_copy_of_an_export_with_the_first_catalog_format(
    repository, stick, tmp_path, monkeypatch
):
    with monkeypatch.context() as patch:
        patch.setattr(contents, "Filter", lambda since, kinds, **_: Filter(since, kinds, True))
        patch.setattr(run, "Catalog", lambda files, text, _: artifact.Catalog(files, text))
        first = export(repository, stick, Selection(since=TWO))
    assert first.releases["stable"] == ()
    for source, copy in ((stick, "site"), (tmp_path / "site", "branch")):
        assert export(repository, tmp_path / copy, source=source).releases == first.releases
    export(repository, tmp_path / "full")
    with pytest.raises(ExportError, match="without any release of stable"):
        export(repository, tmp_path / "full", source=stick)
    assert export(repository, stick, Selection(("alpha",))).releases["stable"] == (ONE,)


@pytest.mark.parametrize("count", [1, 190, 191, 50 * 56 * 3])
def test_no_manifest_has_more_than_190_layers(count):
    files = [artifact.File.of(f"targets/{n}", b"%d" % n) for n in range(count)]
    head, catalog = artifact.Head(b"{}", 1, "0" * 64, ()), artifact.File.of("", b"{}")
    manifests = artifact.manifests(head, catalog, files)
    layers = [json.loads(manifest)["layers"] for manifest in manifests]
    assert max(map(len, layers)) <= 190 and len(layers) <= 190
    assert [artifact.digest_of(each) for part in layers for each in part] == [
        file.sha256 for file in files
    ]
    grown = artifact.manifests(head, files[0], [*files, catalog])
    assert grown[: len(manifests) - 1] == manifests[:-1]
