import hashlib
import io
import json
import tarfile
from types import SimpleNamespace

import pytest

from services.containers.api.errors import Forbidden, Invalid
from services.containers.api.messages import Request
from services.containers.transfer import checksum, images
from services.lib.machine import podman

CONFIG = b"{}"
ID = hashlib.sha256(CONFIG).hexdigest()


@pytest.fixture
def calls(tmp_path, monkeypatch):
    calls = []
    monkeypatch.setattr(images, "SPOOL", str(tmp_path))
    monkeypatch.setattr(podman, "run", lambda *words, **_: calls.append(words))
    monkeypatch.setattr(images.admission, "admit_archive", lambda: None)
    monkeypatch.setattr(images.admission, "requires_signature", lambda name: "signed" in name)
    return calls


def receive(name="localhost/app:1", config=CONFIG, **manifest):
    buffer, listed = io.BytesIO(), json.dumps([{"Config": "c.json", **manifest}]).encode()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for path, data in (("manifest.json", listed), ("c.json", config)):
            member = tarfile.TarInfo(path)
            member.size = len(data)
            archive.addfile(member, io.BytesIO(data))
    upload = checksum.appended(chunk for chunk in [buffer.getvalue()])
    images.receive(Request("PUT", "/", {"id": ID, "name": name}, upload=upload))


def test_the_name_is_given_last(calls):
    receive(RepoTags=[])
    assert calls[0][0] == "pull" and calls[1:] == [("tag", ID, "localhost/app:1")]


@pytest.mark.parametrize(
    "options",
    [
        {"config": b"{ }"},
        {"RepoTags": ["example.org/signed:1"]},
        {"repotags": ["example.org/signed:1"]},
        {"name": "library/signed:1"},
        {"name": "example.org/signed:1"},
    ],
)
def test_another_image_or_a_protected_name_is_refused(calls, options):
    with pytest.raises((Invalid, Forbidden)):
        receive(**options)
    assert not calls


def test_a_policy_that_refuses_archives_refuses_a_copy(calls, monkeypatch):
    def refuse():
        raise Forbidden("no archives")

    monkeypatch.setattr(images.admission, "admit_archive", refuse)
    with pytest.raises(Forbidden):
        receive()
    assert not calls


@pytest.mark.parametrize(
    ("given", "name"),
    [
        ("app", "localhost/app:latest"),
        ("docker.io/app", "docker.io/library/app:latest"),
        ("web:1", "example.org:5000/web:1"),
        (ID[:12], ID),
    ],
)
def test_a_copy_has_the_name_that_was_meant(given, name):
    names = ["docker.io/library/app:latest", "localhost/app:latest", "example.org:5000/web:1"]
    assert images.full_name(given, {"Id": ID, "RepoTags": names}) == name


def test_the_list_follows_podmans_index(tmp_path, monkeypatch):
    index, listed = tmp_path / "images.json", []
    monkeypatch.setattr(images, "_image_index", lambda: index)
    monkeypatch.setattr(podman, "run", lambda *words: SimpleNamespace(text=json.dumps(listed)))
    assert images.list_images(Request("GET", "/")).text == ""
    listed += [{"Id": ID, "Names": ["b", "a"], "Size": 1}] * 2
    index.touch()
    assert images.list_images(Request("GET", "/")).text == "a\nb\n"
