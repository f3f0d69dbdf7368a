import io
import os
import subprocess
import zipfile
from types import SimpleNamespace

import pytest

from services.containers.api.errors import ApiError, Conflict, Forbidden, Invalid, NotFound
from services.containers.build import sandbox
from services.containers.build.testkit import FakeEngine, call, commit, git, write
from services.containers.host import paths
from services.containers.lifecycle import operations, store
from services.containers.model.container import Container
from services.containers.model.settings import Settings
from services.containers.repositories import limits, push, repository, routes
from services.containers.ssh.git import service_for
from services.lib.machine import podman

IMAGE = {"Containerfile": "FROM scratch"}


@pytest.fixture(autouse=True)
def engine(tmp_path, monkeypatch):
    monkeypatch.setattr(paths, "ROOT", write(tmp_path / "host", {}))
    monkeypatch.setattr(podman, "run", lambda *_, check: SimpleNamespace(text=""))
    engine = FakeEngine(monkeypatch, tmp_path / "image")
    engine.installed = []
    monkeypatch.setattr(sandbox, "require_free_space", lambda: None)

    def install(request, progress, *, watch):
        if "the container" in engine.failing:
            raise ApiError("the container failed")
        engine.installed.append(request.container)
        return operations.Result(request.container, changed=True, started=True)

    monkeypatch.setattr(operations, "install", install)
    return engine


def receive(tmp_path, files, branch="main"):
    """Run the hook for a commit that, as in a quarantine, is not in the repository yet."""
    head = commit(tmp_path / "clone", files)
    objects = [tmp_path / "clone/.git/objects"]
    push.receive(repository.get("web"), {f"refs/heads/{branch}": head}, objects, print, None)
    return head


def test_the_first_push_chooses_the_branch_and_installs_the_container(engine, tmp_path):
    call("PUT", "/repository/web", {"Ports": "8080:80"})
    head = receive(tmp_path, IMAGE)
    receive(tmp_path, IMAGE, "topic")
    (container,) = engine.installed
    assert (container.image, container.health.port) == (f"localhost/web:{head[:12]}", 8080)
    assert engine.builds[0][1].keys() == {"Containerfile"}
    assert "localhost/web:latest" in engine.tags
    record = repository.get("web")
    assert (record.commit, git(record.path, "symbolic-ref", "HEAD")) == (head, "refs/heads/main")
    with pytest.raises(Conflict, match="cannot be deleted"):
        push.receive(record, {"refs/heads/main": "0" * 40}, [], print, None)


@pytest.mark.parametrize("step", ["the build", "the test", "the container"])
def test_a_failure_refuses_the_push(engine, tmp_path, step):
    before = call("PUT", "/repository/web", {"Test": "true"}).data
    engine.failing = {step}
    with pytest.raises(ApiError, match=f"{step} failed"):
        receive(tmp_path, IMAGE)
    assert repository.get("web").to_json() == before
    assert "localhost/web:latest" not in engine.tags


def test_a_repository_is_plain_storage_until_it_has_deployed(engine, tmp_path):
    call("PUT", "/repository/web")
    receive(tmp_path, {"hi.txt": "Hello"})
    assert engine.builds == []
    receive(tmp_path, IMAGE)
    (tmp_path / "clone/Containerfile").unlink()
    with pytest.raises(Invalid, match="no Containerfile"):
        receive(tmp_path, {})


def test_a_push_is_built_and_tested_apart_from_the_host(engine, tmp_path):
    call("PUT", "/repository/web", {"Test": "true", "AllowedImages": "base,tools:1"})
    receive(tmp_path, IMAGE)
    (spec,) = engine.specs_built_apart
    assert (spec.pusher.allowed_images, engine.confined) == (("base", "tools:1"), [True])


def test_two_repositories_cannot_share_their_images():
    call("PUT", "/repository/my-web")
    with pytest.raises(Conflict, match="localhost/my-web"):
        call("PUT", "/repository/My_web")


def test_the_limit_covers_one_push_all_pushes_and_the_unpacked_files(engine, tmp_path):
    call("PUT", "/repository/web", {"MaxSize": "1M"})
    record = repository.get("web")
    commit(tmp_path / "large", {"file": os.urandom(2 << 20).hex()})
    receiver = f"--receive-pack={' '.join(limits.git_command(record))} receive-pack"
    with pytest.raises(subprocess.CalledProcessError) as failure:
        git(tmp_path / "large", "push", receiver, str(record.path), "main:topic")
    assert "exceeds maximum allowed size" in failure.value.stderr
    assert not [path for path in (record.path / "objects").rglob("*") if path.is_file()]

    with pytest.raises(Forbidden, match="files of this commit are larger than the limit of 1M"):
        receive(tmp_path, IMAGE | {"zeros": "0" * (2 << 20)})
    write(record.path, {"objects/earlier": "0" * (1 << 20)})
    with pytest.raises(Forbidden, match="repository is larger"):
        receive(tmp_path, {})
    assert engine.builds == []
    call("PUT", "/repository/web", {"MaxSize": "4M"})
    receive(tmp_path, {})
    assert len(engine.builds) == 1


def test_a_copy_keeps_its_branch_and_serves_archives(tmp_path):
    commit(tmp_path / "origin", {"a": "1"})
    git(tmp_path / "origin", "branch", "release/1.0")
    created = call("PUT", "/repository/web", {"Builder": "python"}, source=f"{tmp_path}/origin")
    assert created.data["Branch"] == "main"
    assert "origin" not in (repository.get("web").path / "config").read_text()
    stream = call("GET", "/repository/web/archive/release/1.0").stream
    assert zipfile.ZipFile(io.BytesIO(b"".join(stream))).read("a") == b"1"
    with pytest.raises(NotFound):
        call("GET", "/repository/web/archive/missing")
    with pytest.raises(Invalid):
        call("GET", "/repository/web/archive/--output=x")

    assert "unchanged" in call("PUT", "/repository/web", source=f"{tmp_path}/origin").text
    assert call("PUT", "/repository/web", {"Test": "x"}).data == created.data | {"Test": "x"}
    with pytest.raises(Conflict):
        call("PUT", "/repository/web", source=str(tmp_path))
    call("DELETE", "/repository/web")
    assert list(paths.real(repository.DIRECTORY).iterdir()) == []


@pytest.mark.parametrize(
    "body",
    [
        {"Source": "file:///no/such"},
        {"Branch": "a..b"},
        {"Ports": "x"},
        {"Container": "/"},
        {"MaxSize": "0"},
        {"MaxSize": "big"},
        {"AllowedImages": "-x"},
    ],
)
def test_a_failed_creation_leaves_nothing(body):
    with pytest.raises(ApiError):
        call("PUT", "/repository/web", body)
    assert list(paths.real(repository.DIRECTORY).glob("*")) == []


def test_clean_restores_the_hook_and_removes_leftovers():
    call("PUT", "/repository/web")
    hook = repository.get("web").path / "hooks/pre-receive"
    hook.unlink()
    leftover = write(paths.real(repository.DIRECTORY) / ".unfinished", {"file": ""})
    for finding in list(routes.findings()):
        finding.fix()
    assert (hook.read_bytes(), leftover.exists()) == (repository.hook(), False)


@pytest.mark.parametrize("path", ["~", "/~/", "web", "/web.git", "~/web.git", ""])
def test_the_usual_urls_name_the_accounts_repository(path):
    assert service_for("web", f"git-receive-pack '{path}'", write=True) == "receive-pack"


@pytest.mark.parametrize(
    ("command", "error"),
    [
        ("", Forbidden),
        ("id", Forbidden),
        ("git-receive-pack '~'", Forbidden),
        ("git-upload-pack '../other.git'", NotFound),
        ("git-upload-pack '~'; id", NotFound),
    ],
)
def test_a_reader_can_only_read_its_repository(command, error):
    with pytest.raises(error):
        service_for("web", command, write=False)


def test_a_push_gets_no_access_to_the_host(engine, tmp_path, monkeypatch):
    call("PUT", "/repository/web")
    privileged = Container("web", "web:1", settings=Settings(privileged=True))
    monkeypatch.setattr(store, "find", lambda name: store.Record(privileged))
    with pytest.raises(Forbidden, match="access to the host"):
        receive(tmp_path, IMAGE)
    assert "localhost/web:latest" not in engine.tags
