"""The decisions of a build in its own store. tests/containers/gear_push_test.py runs podman."""

from types import SimpleNamespace

import pytest

from services.containers.api.errors import ApiError, Forbidden, Invalid
from services.containers.build import bases, own_store, sandbox
from services.containers.build.bases import Stored, Use
from services.containers.build.spec import Pusher
from services.containers.build.steps import StepFailed, Steps
from services.containers.host import local_images

ID = "ab" * 32
PRIVATE = "r.example.org/team/shop"


@pytest.fixture
def add(tmp_path, monkeypatch):
    """Adds an image for a push, and returns how it got into the store."""

    def run(name, stored=None, *, allowed=(), uses=(), login=False, public=True):
        ways = []

        def pull(self, name, *options):
            if options and not public:
                raise StepFailed("pulling failed: unauthorized")
            ways.append("anonymous pull" if options else "pull")
            return ID

        monkeypatch.setattr(bases, "find", lambda name: stored)
        monkeypatch.setattr(bases, "other_uses", lambda pusher: uses)
        monkeypatch.setattr(bases, "has_login", lambda name: login)
        monkeypatch.setattr(
            local_images, "obtain_image", lambda *_: ways.append("host") or SimpleNamespace(id=ID)
        )
        monkeypatch.setattr(own_store._Store, "pull", pull)
        monkeypatch.setattr(own_store._Store, "run", lambda *_: None)
        monkeypatch.setattr(own_store._Store, "image_id", lambda *_: "")
        monkeypatch.setattr(own_store._Store, "copy_in", lambda self, image: image)
        own_store._Store(tmp_path, Steps(print), tmp_path).add(name, Pusher("web", allowed))
        return ways

    return run


@pytest.mark.parametrize(
    ("name", "stored", "uses"),
    [
        ("shop", Stored(ID, ["localhost/shop:latest"], "repo://shop"), []),
        ("shop", Stored(ID, ["localhost/shop:latest"], "upload"), []),
        ("shop", Stored(ID, ["localhost/shop:latest"]), [Use(ID, "renamed")]),
        ("shop:1", Stored(ID, ["localhost/shop:1"]), [Use("c" * 64, "shop:2")]),
        ("aba", Stored(ID, ["localhost/shop:1"]), []),
        ("gear-pinned:abab", Stored(ID, ["localhost/gear-pinned:abab"]), []),
        ("localhost/missing", None, []),
        (f"{PRIVATE}:1", Stored(ID, [f"{PRIVATE}:1"]), [Use("c" * 64, f"{PRIVATE}:2")]),
        (PRIVATE, None, []),
    ],
)
def test_a_push_gets_no_image_of_another_application(add, name, stored, uses):
    with pytest.raises(Forbidden, match="a push cannot use") as refusal:
        add(name, stored, uses=uses, public=False)
    assert "--allow-image" in refusal.value.render()


def test_a_push_gets_base_images_and_public_ones(add):
    assert add("base", Stored(ID, ["localhost/base:latest"])) == ["host"]
    assert add("web", Stored(ID, ["localhost/web:latest"], "repo://web")) == ["host"]
    nginx = Stored(ID, ["docker.io/library/nginx:latest"])
    assert add("nginx", nginx) == ["host"]
    assert add("nginx", nginx, uses=[Use(ID, "nginx")]) == ["anonymous pull"]
    assert add("nginx", nginx, login=True) == add("nginx") == ["anonymous pull"]


def test_the_owners_list_allows_an_image_with_logins(add):
    assert add(f"{PRIVATE}:1", allowed=(PRIVATE,), public=False) == ["host"]
    assert add(f"{PRIVATE}@sha256:{ID}", allowed=(PRIVATE,), public=False) == ["pull"]
    for name, entry in ((f"{PRIVATE}:2", f"{PRIVATE}:1"), (f"{PRIVATE}2", PRIVATE)):
        with pytest.raises(Forbidden):
            add(name, allowed=(entry,), public=False)


@pytest.mark.parametrize("name", ["dir:/etc", "oci-archive:a", "containers-storage:shop", "-x"])
def test_a_transport_is_no_name(add, name):
    with pytest.raises(Invalid):
        add(name)


def test_a_host_without_the_ids_gets_no_user_namespace():
    assert sandbox.id_map("0 0 4294967295\n") == "0:2147287040:65536"
    assert sandbox.id_map("0 1000 1\n1 100000 65536\n") == ""


def test_a_program_is_stopped_when_the_disk_fills(monkeypatch):
    disk = SimpleNamespace(f_bavail=4, f_blocks=100, f_frsize=4096)
    monkeypatch.setattr(sandbox.os, "statvfs", lambda path: disk)
    with pytest.raises(ApiError, match="nearly full"):
        Steps(print, check=sandbox.require_free_space).run("the build", ["sleep", "600"])
