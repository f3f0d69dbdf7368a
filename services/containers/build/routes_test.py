import base64
import io
import json
import os
import tarfile
import threading
from dataclasses import replace
from http.server import HTTPServer, SimpleHTTPRequestHandler

import pytest

from services.containers.api.errors import ApiError, Invalid
from services.containers.build import history, routes
from services.containers.build.testkit import FakeEngine, call, commit, git, write
from services.containers.host import paths

APP = {"app.py": "print()"}
SCRIPTS = {f"usr/libexec/s2i/{name}": "" for name in ("assemble", "run", "save-artifacts")}


@pytest.fixture
def engine(tmp_path, monkeypatch):
    monkeypatch.setattr(paths, "ROOT", write(tmp_path / "host", {}))
    return FakeEngine(monkeypatch, tmp_path / "image")


@pytest.fixture
def web(tmp_path):
    """Serves tmp_path/www to me:s3/cret, as a plain web server does, and records POSTs."""
    login = "Basic " + base64.b64encode(b"me:s3/cret").decode()

    class Handler(SimpleHTTPRequestHandler):
        def __init__(self, *args):
            super().__init__(*args, directory=tmp_path / "www")

        def do_GET(self):
            if self.headers["Authorization"] == login:
                return super().do_GET()
            self.send_response(401)
            self.send_header("WWW-Authenticate", 'Basic realm="git"')
            return self.end_headers()

        def do_POST(self):
            server.posts.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response(204)
            self.end_headers()

        def log_message(self, *args):
            pass

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        server.posts, server.url = [], f"http://me:s3%2Fcret@127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        yield server
        server.shutdown()


def build(source, said=None, **fields):
    body = {"Source": str(source), "BaseImage": "python", "Tag": "app:1", **fields}
    return call("POST", "/build-image", body, said=said).data


def test_a_plain_builder_gets_the_source_and_a_command(engine, tmp_path):
    head = commit(tmp_path / "app", APP)
    result = build(f"file://{tmp_path}/app")
    text, files, _ = engine.builds[0]
    assert set(files) == {"Containerfile", "src/app.py"}
    assert "COPY --chown=1001 src /app" in text
    assert text.endswith(' app.py"]\n')
    assert (result["Commit"], engine.tags) == (head, {"localhost/app:1": result["Image"]})
    assert call("GET", "/builds").data == {"Builds": [result]}


@pytest.mark.parametrize("step", ["the build", "the test"])
def test_a_failure_moves_no_tag_and_leaves_no_source(engine, tmp_path, step):
    engine.tags["localhost/app:1"], engine.failing = "old", {step}
    with pytest.raises(ApiError, match=f"{step} failed"):
        build(write(tmp_path / "app", APP), Test="false")
    assert engine.tags == {"localhost/app:1": "old"}
    assert [path.suffix for path in paths.real(history.DIRECTORY).iterdir()] == [".json"]
    assert history.entries()[0]["SubState"] == "failed"


def test_refs_select_commits_and_a_directory_is_built_as_it_is(engine, tmp_path):
    app = tmp_path / "app"
    first = commit(app, {"app.py": "1"})
    for ref in ("refs/tags/v1", "refs/heads/old/one", "refs/pull/1/head"):
        git(app, "update-ref", ref, first)
    commit(app, {"app.py": "2"})
    write(app, {"app.py": "edited"})
    os.mkfifo(app / "pipe")
    for ref in ("v1", "old/one", first[:8], "refs/pull/1/head"):
        assert build(app, Ref=ref)["Commit"] == first
    assert build(f"file://{app}#v1")["Commit"] == first
    build(app)
    assert engine.builds[-1][1].keys() == {"Containerfile", "src/app.py"}
    assert engine.builds[-1][1]["src/app.py"] == b"edited"
    with pytest.raises(Invalid, match="no branch, tag or commit v2"):
        build(app, Ref="v2")


def test_a_password_reaches_the_server_and_nothing_else(engine, tmp_path, web):
    commit(tmp_path / "www/app", APP)
    git(tmp_path / "www/app", "update-server-info")
    said = []
    build(f"{web.url}/app/.git", said, CallbackUrl=f"{web.url}/done")
    with pytest.raises(ApiError) as failure:
        build(f"{web.url}/missing", said, CallbackUrl=f"{web.url}/done")
    assert [post["success"] for post in web.posts] == [True, False]
    assert "s3" not in repr(
        [said, failure.value.render(), web.posts, history.entries(), engine.builds]
    ).replace(str(tmp_path), "")


def test_scripts_come_from_the_url_then_the_source_then_the_builder(engine, tmp_path, web):
    write(engine.image_root, SCRIPTS | {"usr/libexec/s2i/test": ""})
    write(tmp_path / "www", {"assemble": "#!/bin/sh\nurl"})
    own = {".sti/bin/assemble": "source", ".sti/bin/run": "\ufeffone\r\ntwo", "Dockerfile": ""}
    build(write(tmp_path / "app", own), ScriptsUrl=web.url)
    text, files, _ = engine.builds[0]
    assert files["scripts/assemble"] == b"#!/bin/sh\nurl"
    assert files["scripts/run"] == b"#!/bin/sh\none\ntwo"
    assert 'CMD ["/tmp/scripts/run"]' in text
    assert engine.runs[0][::2] == ("the test", ["/usr/libexec/s2i/test"])


def test_a_containerfile_is_built_unless_there_is_an_assemble_script(engine, tmp_path):
    app = write(tmp_path / "app", {"Dockerfile": "FROM scratch", ".s2i/bin/test": "true", **APP})
    build(app, BaseImage="", Environment={"A": "b c"})
    build(app)
    assert [text for text, *_ in engine.builds] == ["FROM scratch"] * 2
    assert "--build-arg=A=b c" in engine.builds[0][2]
    assert [what for what, *_ in engine.runs] == ["the test"] * 2


def test_artifacts_are_reused_only_if_they_are_a_good_archive(engine, tmp_path):
    write(engine.image_root, SCRIPTS)
    app, archive = write(tmp_path / "app", APP), io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        tar.add(app, "deps")

    def is_incremental(saved, **fields):
        engine.saved = saved
        build(app, **fields)
        return "/tmp/artifacts" in engine.builds[-1][0]

    assert not is_incremental(archive.getvalue())
    assert is_incremental(archive.getvalue())
    assert not is_incremental(archive.getvalue(), Clean=True)
    assert not is_incremental(b"/opt/app /\n" + archive.getvalue())
    assert not is_incremental(b"")
    engine.failing = {"save-artifacts"}
    assert not is_incremental(archive.getvalue())


def test_a_builder_that_lacks_its_declared_scripts_is_an_error(engine, tmp_path):
    engine.builder = replace(engine.builder, labels={"io.s2i.scripts-url": "image:///s2i"})
    with pytest.raises(Invalid, match="no assemble script at image:///s2i"):
        build(write(tmp_path / "app", APP))


@pytest.mark.parametrize("name", ["Dockerfile", ".s2i/environment", ".s2i/bin/run", "Procfile"])
def test_a_symlink_cannot_bring_in_a_file_of_the_host(engine, tmp_path, name):
    app = write(tmp_path / "app", APP | {".s2i/bin/.keep": ""})
    (app / name).symlink_to(write(tmp_path, {"private": "A=b"}) / "private")
    with pytest.raises(Invalid, match="leads out of the source"):
        build(app)


@pytest.mark.parametrize(
    "fields",
    [
        {"Source": "relative"},
        {"Source": "/no/such/directory"},
        {"Source": "ext::true"},
        {"Source": "--upload-pack=x:y"},
        {"Source": "ssh://me:secret@localhost/app"},
        {"Source": "https://me:secret/x@localhost/app"},
        {"Tag": "App"},
        {"Tag": ""},
        {"Ref": "--help"},
        {"BaseImage": "-x"},
        {"Environment": {"A B": "c"}},
        {"Environment": {"A": 1}},
        {"RuntimeImage": "x"},
        {"CallbackUrl": "nowhere"},
        {"Timeout": 0},
        {"BaseImage": "", "ScriptsUrl": "image:///x"},
    ],
)
def test_bad_input_starts_no_build(engine, tmp_path, fields):
    with pytest.raises(Invalid) as failure:
        build(write(tmp_path / "app", APP), **fields)
    assert "secret" not in failure.value.render()
    assert history.entries() == []


def test_a_killed_build_is_reported_and_cleaned_but_a_running_one_is_not(engine):
    killed = {"1.json": '{"SubState": "running"}', "1/file": ""}
    with history.recorded({}) as work:
        write(work.parent, killed)
        assert [entry["SubState"] for entry in history.entries()] == ["failed", "running"]
        for finding in routes.findings():
            finding.fix()
        assert [path for path in work.parent.iterdir() if path.is_dir()] == [work]
