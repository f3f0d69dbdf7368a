"""Finding and pulling images."""

import json

import pytest

from services.containers.api.errors import NotFound
from services.containers.host import local_images, queries
from services.containers.trust import admission
from services.lib import proc

CONFIG = {
    "Volumes": {"/data/": {}},
    "ExposedPorts": {"80/tcp": {}, "53/udp": {}},
    "Healthcheck": {"Test": ["CMD", "true"]},
}


@pytest.fixture(autouse=True)
def _no_policy(monkeypatch):
    monkeypatch.setattr(admission, "admit", lambda image, **_: None)


@pytest.mark.parametrize("is_pinned", [False, True])
def test_an_image_is_described_by_podman(monkeypatch, is_pinned):
    tags = ["docker.io/library/nginx:latest"]
    if is_pinned:
        tags.append(f"{local_images.PINNED}:{'a' * 16}")
    output = json.dumps([{"Id": "a" * 64, "RepoTags": tags, "Config": CONFIG}]).encode()

    def run(argv, **options):
        return proc.Completed(argv, 0 if argv[-1] == "nginx" else 125, output, b"", 0)

    monkeypatch.setattr(proc, "run", run)
    expected = local_images.Image("a" * 64, ("/data",), (80,), True, tuple(tags), 180)
    assert local_images.find_image("nginx") == expected._replace(check=("CMD", "true"))
    assert expected.is_pinned == is_pinned
    assert local_images.find_image("other") is None


def test_a_short_name_means_docker_hub_if_the_host_names_no_registry(monkeypatch):
    def run(argv, **options):
        on_hub = argv[-1] == "docker://docker.io/redis"
        reason = (
            b"Error: manifest unknown" if on_hub else b'Error: short-name "redis" did not resolve'
        )
        return proc.Completed(argv, 125, b"", reason, 0)

    monkeypatch.setattr(proc, "run", run)
    with pytest.raises(NotFound, match=r"redis is not on this host .*: manifest unknown$"):
        local_images.obtain_image("redis", print)
    with pytest.raises(NotFound, match="the image redis cannot be pulled"):
        local_images.obtain_image("redis", print, pull=True)


def test_a_signed_image_replaces_the_one_that_is_remembered(monkeypatch):
    ids = ["unsigned"]

    def admit(name, **_):
        ids.append("signed")
        return True

    def run(argv, **options):
        return proc.Completed(argv, 0, json.dumps([{"Id": ids[-1]}]).encode(), b"", 0)

    monkeypatch.setattr(proc, "run", run)
    monkeypatch.setattr(admission, "admit", admit)
    with queries.remembering():
        assert local_images.find_image("web").id == "unsigned"
        assert local_images.obtain_image("web", print).id == "signed"
