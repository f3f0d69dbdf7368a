import pytest

from services.containers.api import routes
from services.containers.api.errors import Invalid
from services.containers.api.messages import Request
from services.containers.build.testkit import FakeEngine, call, write
from services.containers.deploy.builds import archive
from services.containers.host import paths

POINTER = "version https://git-lfs.github.com/spec/v1\noid sha256:00\nsize 9\n"


@pytest.fixture
def engine(tmp_path, monkeypatch):
    monkeypatch.setattr(paths, "ROOT", write(tmp_path / "host", {}))
    return FakeEngine(monkeypatch, write(tmp_path / "image", {}))


def upload(chunks, **query):
    return routes.handle(Request("PUT", "/build-image/archive", query, upload=chunks))


def test_a_directory_is_built_with_its_file_stage_and_arguments(engine, tmp_path):
    source = write(tmp_path / "app", {"ci/Dev": "FROM scratch", ".git/config": "", "a": "1"})
    upload(archive(source), tag="app", file="ci/Dev", target="dev", **{"arg.A": "b"})
    ((text, files, options),) = engine.builds
    assert (text, sorted(files)) == ("FROM scratch", ["a", "ci/Dev"])
    assert {"--target=dev", "--build-arg=A=b"} < set(options)


def test_an_incomplete_upload_builds_nothing(engine, tmp_path):
    *chunks, _ = archive(write(tmp_path / "app", {"Dockerfile": "FROM scratch"}))
    with pytest.raises(Invalid, match="incomplete"):
        upload(chunks, tag="app")
    assert engine.builds == []


def test_what_a_build_passes_over_is_named(engine, tmp_path):
    files = {"Procfile": "release: a\nweb: b\nworker: c\n", "logo.png": POINTER}
    body = {"Source": str(write(tmp_path / "app", files)), "Tag": "app", "BaseImage": "python"}
    call("POST", "/build-image", body, said=(said := []))
    warnings = [line for line in said if line.startswith("warning: ")]
    assert "logo.png is only a pointer" in warnings[0]
    assert "not release, worker" in warnings[1]


def test_every_cached_build_is_keyed_by_its_arguments(engine, tmp_path):
    source = write(tmp_path / "app", {"Dockerfile": "FROM scratch\nARG A\n"})
    upload(archive(source), tag="app")
    call("POST", "/build-image", {"Source": str(source), "Tag": "app"})
    assert ["LABEL gear.arguments=" in text for text, *_ in engine.builds] == [True, True]
