"""The choice of BuildKit, and its use with podman's images."""

import json
from pathlib import Path

import pytest

from services.containers.api.errors import ApiError
from services.containers.build import buildkit, engine
from services.containers.build.steps import Steps
from services.containers.build.testkit import FakeEngine, call, write
from services.containers.host import local_images, paths
from services.containers.trust import admission
from services.lib import buildkit as library
from services.lib.buildkit.plan import Daemon
from services.lib.machine import podman

SOCKETS = buildkit.SOCKETS
IMAGE = "c" * 64


class FakeClient:
    """A daemon that needs one base image."""

    address = "unix:///mock"
    daemon = Daemon(("linux/amd64",))

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        pass

    def build(self, spec, *, outputs, deny, **_):
        self.spec, name = spec, "docker.io/library/base:1"
        if name not in spec.contexts and deny == ["docker-image://*"]:
            raise library.BuildError(f'source "docker-image://{name}" denied by policy')
        layout = spec.contexts[name]
        blob = layout.directory / "blobs" / layout.digest.replace(":", "/")
        self.manifest = json.loads(blob.read_text())
        outputs[0].dest.touch()
        return library.Result({"containerimage.config.digest": f"sha256:{IMAGE}"})


@pytest.fixture
def host(tmp_path, monkeypatch):
    def run(self, what, argv, **_):
        host.commands.append(argv[1])
        if argv[1] == "save":
            layers = [{"digest": "sha256:1", "mediaType": "layer.tar.gzip"}]
            files = {"manifest.json": json.dumps({"layers": layers}), "1": "plain"}
            write(Path(argv[-2].removeprefix("--output=")), files)

    monkeypatch.setattr(paths, "ROOT", write(tmp_path / "host", {}))
    host = FakeEngine(monkeypatch, tmp_path / "image")
    host.client, host.commands = FakeClient(), []
    monkeypatch.setattr(buildkit, "SOCKETS", SOCKETS)
    monkeypatch.setattr(library, "Client", lambda address: host.client)
    monkeypatch.setattr(admission, "admit_archive", lambda: None)
    monkeypatch.setattr(admission, "admit", lambda name: None)
    monkeypatch.setattr(local_images, "find_image", lambda name: None)
    monkeypatch.setattr(podman, "run", lambda *words, **_: host.commands.append(words[0]))
    monkeypatch.setattr(Steps, "run", run)
    write(tmp_path / "app", {"Containerfile": "FROM base:1\n", ".containerignore": ""})
    return host


def build(tmp_path, said=None, **fields):
    body = {"Source": str(tmp_path / "app"), "Tag": "app:1", **fields}
    return call("POST", "/build-image", body, said=said).data


def test_a_running_daemon_builds_on_podmans_images(host, tmp_path):
    write(paths.ROOT, {"run/docker.pid": ""})
    assert build(tmp_path, Environment={"A": "b"})["Image"] == IMAGE
    assert (host.builds, host.commands) == ([], ["save", "pull"])
    assert (engine.image_id("localhost/app:1"), host.client.spec.args) == (IMAGE, {"A": "b"})
    assert host.client.manifest["layers"][0]["mediaType"] == "layer.tar"


def test_a_failed_test_removes_the_image(host, tmp_path):
    write(paths.ROOT, {"run/buildkit/buildkitd.sock": ""})
    host.failing.add("the test")
    with pytest.raises(ApiError, match="the test failed"):
        build(tmp_path, Test="false")
    assert (host.commands[-1], host.tags) == ("rmi", {})


def test_podman_builds_without_a_running_daemon_or_on_request(host, tmp_path):
    write(paths.ROOT, {"run/docker.sock": ""})
    build(tmp_path)
    with pytest.raises(ApiError, match="neither buildkitd nor dockerd is running"):
        build(tmp_path, Engine="buildkit")
    write(paths.ROOT, {"run/docker.pid": ""})
    build(tmp_path, Engine="podman")
    host.client.daemon, said = Daemon(("linux/amd64",), True, is_limited=True), []
    build(tmp_path, said)
    assert len(host.builds) == 3
    assert "BuildKit is not used: dockerd does not use the containerd image store" in said
