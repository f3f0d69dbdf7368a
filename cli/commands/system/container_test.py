"""`./strake container build` and the BuildKit client, against real daemons and a real registry."""

import base64
import json
import os
import socket
import tarfile
import threading
import time
from dataclasses import replace
from pathlib import Path

import pytest
from click.testing import CliRunner

from cli.app import strake
from cli.commands.system import container
from services.lib.buildkit import (
    BuildError,
    BuildKitError,
    Client,
    Dockerfile,
    Graph,
    Log,
    Output,
    connection,
    llb,
)
from tests.harness.registry import docker_registry
from tests.release.builds import container_build as scenario

LOGIN = "publisher:pass:wörd"
HTPASSWD = "publisher:$2b$04$abcdefghijklmnopqrstuuWXKr2BvN6MFBGmbO8G1GNLW0JIJkxnC\n"
COPY = "FROM scratch\nCOPY a /\n"


@pytest.fixture(scope="module")
def client(tmp_path_factory):
    # It shares the host's network to reach the registry on loopback.
    with scenario.empty_daemon(tmp_path_factory.mktemp("daemon"), network=True) as client:
        yield client


@pytest.fixture(scope="module")
def other(tmp_path_factory):
    with scenario.empty_daemon(tmp_path_factory.mktemp("other")) as client:
        yield client


@pytest.fixture(scope="module")
def tools(tmp_path_factory):
    return scenario.tools(tmp_path_factory.mktemp("tools") / "tools")


@pytest.fixture
def build(client, tools, tmp_path, monkeypatch):
    """Runs the command in tmp_path, on the directory `app` with a Dockerfile and the file `a`."""
    # Pants has generated the protobuf modules already, and its sandbox is no source tree.
    monkeypatch.setattr(container, "activate", lambda *_: None)
    monkeypatch.setattr(container, "repo_root", Path)
    monkeypatch.setenv("STRAKE_CALLER_DIR", str(tmp_path))
    monkeypatch.setenv("REGISTRY_AUTH_FILE", str(tmp_path / "auth.json"))
    monkeypatch.delenv("SOURCE_DATE_EPOCH", raising=False)
    (tmp_path / "auth.json").write_text("{}")
    (tmp_path / "app").mkdir()
    (tmp_path / "app/a").write_text(tmp_path.name)

    def run(dockerfile, *words, daemon=client, fails=False):
        (tmp_path / "app/Dockerfile").write_text(dockerfile)
        fixed = [f"--builder={daemon.address}", "--network=none", f"--build-context=tools={tools}"]
        result = CliRunner().invoke(strake, ["container", "build", "app", *fixed, *words])
        if not fails and result.exception:
            raise result.exception
        assert bool(result.exception) == fails
        return result

    return run


def test_buildx_gives_the_same_digest_in_another_daemon(client, other, tmp_path):
    cases = {case.name: case for case in scenario.CASES}
    parts = [cases[name] for name in ("ignore patterns", "symbolic links", "non-ASCII names")]
    files = {name: text for part in parts for name, text in part.files.items()}
    files[".dockerignore"] = "".join(part.files.get(".dockerignore", "") for part in parts)
    lines = [line for part in parts for line in part.dockerfile.splitlines()[1:]]
    text = "\n".join([cases["a secret"].dockerfile, "FROM scratch", "COPY --from=0 /sum /", *lines])
    case = replace(parts[1], dockerfile=text, files=files, secret="s", hard_links={"z": "a/b"})
    ours = scenario.our_digest(client, scenario.write(case, tmp_path / "ours"))
    assert ours == scenario.buildx_digest(other, scenario.write(case, tmp_path / "buildx"))
    assert ours.startswith("sha256:")


def test_an_archive_has_the_tag_and_the_printed_digest(build, tmp_path):
    result = build(COPY, "-t", "app:1", "--output", "oci=out/app.tar", "--iidfile=id")
    with tarfile.open(tmp_path / "out/app.tar") as archive:
        (manifest,) = json.load(archive.extractfile("index.json"))["manifests"]
    assert result.stdout.strip() == manifest["digest"] == (tmp_path / "id").read_text()
    assert manifest["annotations"]["io.containerd.image.name"] == "docker.io/library/app:1"
    assert "COPY a /" in result.stderr


def test_an_ignore_file_may_be_a_link_to_outside_the_context(build, tmp_path):
    (tmp_path / "ignore").write_text("[.D]*\n")
    (tmp_path / "app/.dockerignore").symlink_to("../ignore")
    build("FROM scratch\nCOPY . /\n", "-o", "out")
    assert [path.name for path in (tmp_path / "out").iterdir()] == ["a"]


@pytest.mark.parametrize(
    "data", [b"\xef\xbb\xbf[.D]*\r\n", b"# comment\r[.D]*\r", b"\xef\xbb\xbf# caf\xe9\n[.D]*"]
)
def test_an_ignore_file_as_editors_save_it(build, tmp_path, data):
    (tmp_path / "app/.dockerignore").write_bytes(data)
    build("FROM scratch\nCOPY . /\n", "-o", "out")
    assert [path.name for path in (tmp_path / "out").iterdir()] == ["a"]


@pytest.mark.parametrize("name", [".dockerignore", "other"])
@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le", "cp1252"])
def test_text_in_another_encoding_is_refused(build, tmp_path, name, encoding):
    (tmp_path / "app/other").write_text(COPY)
    (tmp_path / "app" / name).write_text("# comment\nclé\n", encoding)
    error = build(COPY, "-f", "app/other", "-o", "out", fails=True).exception
    assert error.message.startswith(f"app/{name}: ") and "save it as UTF-8" in error.message
    assert not (tmp_path / "out").exists()


def test_a_reproducible_build_sees_a_change_of_neither_size_nor_time(build, tmp_path):
    for text in ("one", "two"):
        (tmp_path / "app/a").write_text(text)
        os.utime(tmp_path / "app/a", (0, 0))
        build(COPY, "--timestamp=0", "-o", "out")
        assert (tmp_path / "out/a").read_text() == text


def test_a_failed_step_names_its_line_and_keeps_the_old_archive(build, tmp_path):
    (tmp_path / "app.tar").write_text("old")
    text = f"{scenario.SHELL}RUN echo why >&2; \\\n  exit 3\n"
    result = build(text, "-q", "-o", "oci=app.tar", fails=True)
    assert result.exception.message.startswith("app/Dockerfile:3: process ")
    assert "why\n\n    1 | FROM" in result.stderr
    assert ">   4 |   exit 3" in result.stderr
    assert (tmp_path / "app.tar").read_text() == "old"


@pytest.mark.parametrize(
    ("text", "message", "hint"),
    [
        ("FROM scratch\n\nCOPPY a /\n", "app/Dockerfile:3: unknown instruction: COPPY", ""),
        ("FROM scratch\nCOPY b /\n", 'app/Dockerfile:2: "/b": not found', ".dockerignore"),
        (
            f"{scenario.SHELL}RUN --mount=type=secret,id=key,required true\n",
            "app/Dockerfile:3: secret key: not found",
            "--secret",
        ),
    ],
)
def test_mistakes_in_a_dockerfile(build, text, message, hint):
    error = build(text, fails=True).exception
    assert error.message.startswith(message)
    assert hint in error.hint


def test_a_layout_serves_as_a_base_and_a_cache_moves_to_another_daemon(build, other, tmp_path):
    build(COPY, "-t", "base:7", "-o", "type=oci,dest=bäse,tar=false")
    text = f"{scenario.SHELL}RUN cat /proc/sys/kernel/random/uuid >/id\n"
    text += "FROM base\nCOPY --from=shell /id /\n"
    base = "--build-context=base=oci-layout://bäse:7"
    cache = "--cache-from=type=local,src=cäche"
    first = build(text, base, cache, "--cache-to=type=local,dest=cäche,mode=max", "-o", "one")
    assert "holds no cache" in first.stderr
    build(text, base, cache, "-o", "two", daemon=other)
    assert (tmp_path / "two/id").read_text() == (tmp_path / "one/id").read_text()
    assert (tmp_path / "two/a").read_text() == tmp_path.name


def test_a_push_needs_the_stored_login(build, tmp_path):
    (tmp_path / "htpasswd").write_text(HTPASSWD)
    auth = {"htpasswd": {"realm": "test", "path": str(tmp_path / "htpasswd")}}
    with docker_registry(tmp_path / "registry", auth=auth) as port:
        host = f"127.0.0.1:{port}"
        words = ["--push", "-t", f"{host}/app:1", f"--cache-to={host}/app:cache", "--json"]
        assert "login" in build(COPY, *words, fails=True).exception.hint
        auths = {host: {"auth": base64.b64encode(LOGIN.encode()).decode()}}
        (tmp_path / "auth.json").write_text(json.dumps({"auths": auths}))
        digest = json.loads(build(COPY, *words).stdout)["containerimage.digest"]
    tags = tmp_path / "registry/docker/registry/v2/repositories/app/_manifests/tags"
    assert (tags / "1/current/link").read_text() == digest
    assert (tags / "cache").is_dir()


def test_a_graph_through_the_protocol_of_buildkitd(client, tools, tmp_path, monkeypatch):
    """Behind its upgrade, dockerd serves the same gRPC as buildkitd, including the tunnel."""
    with (
        connection._relay(client._connection._upgraded) as path,
        socket.socket(socket.AF_UNIX) as agent,
    ):
        monkeypatch.chdir(tmp_path)
        agent.bind("agent")
        shell = llb.scratch().copy(llb.local(tools), "busybox", "/bin/sh").mkdir("/w").workdir("w")
        mounts = {"/key": llb.Secret("key"), "/agent": llb.Ssh(), "/cache": llb.CacheDirectory("c")}
        script = 'test -S "$SSH_AUTH_SOCK" && echo $A $(cat /key) >x && ln x y && ln -s x z'
        ran = shell.env(A="a").run(script, mounts=mounts, network="none")
        state = llb.merge([llb.diff(shell, ran), llb.scratch().mkfile("/m", "m", mode=0o600)])
        with Client(f"unix://{path}") as direct:
            assert not direct._connection.is_docker
            direct.build(
                Graph(state, config={"Cmd": ["/m"]}, source_date_epoch=5),
                outputs=[Output("local", tmp_path / "out"), Output("docker", tmp_path / "i.tar")],
                secrets={"key": b"b"},
                ssh={"default": Path("agent")},
            )
    out = tmp_path / "out"
    assert not {"bin", "key", "agent", "cache"} & {path.name for path in out.iterdir()}
    assert ((out / "w/z").read_text(), (out / "w/y").stat().st_nlink) == ("a b\n", 2)
    assert ((out / "m").stat().st_mode & 0o777, (out / "m").stat().st_mtime) == (0o600, 5)
    with tarfile.open(tmp_path / "i.tar") as archive:
        name = json.load(archive.extractfile("manifest.json"))[0]["Config"]
        assert json.load(archive.extractfile(name))["config"]["Cmd"] == ["/m"]


def test_output_is_live_and_an_exception_cancels_the_build(client, tools, tmp_path):
    def interrupt(event):
        if isinstance(event, Log):
            raise KeyboardInterrupt

    text = f"{scenario.SHELL}RUN echo started; sleep 900\n".encode()
    threads, started = threading.enumerate(), time.monotonic()
    with pytest.raises(KeyboardInterrupt):
        client.build(Dockerfile(tmp_path, text=text, contexts={"tools": tools}), progress=interrupt)
    assert time.monotonic() - started < 600
    assert not [t for t in threading.enumerate() if t not in threads and "session" in t.name]


def test_a_denied_image_is_not_fetched(other, tmp_path):
    spec = Dockerfile(tmp_path, text=b"ARG B=localhost/x:1\nFROM $B\n")
    with pytest.raises(BuildError, match='"docker-image://localhost/x:1" denied by policy'):
        other.build(spec, deny=["docker-image://*"])


def test_a_full_disk_is_reported_as_such(client):
    with pytest.raises(BuildKitError, match="cannot write /dev/full: No space left"):
        client.build(llb.scratch().mkfile("/a", "a"), outputs=[Output("tar", Path("/dev/full"))])


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (["-f", "none"], "none: No such file"),
        (["-o", "oci=app"], "the destination app is a directory"),
        (["-o", "local=app/a"], "the destination app/a is not a directory"),
        (["--push"], "needs a name"),
        (["-t", "App"], "not a valid tag"),
        (["--secret", "id=a,src=none"], "cannot read the secret a from none"),
        (["--ssh", "default=app/a"], "has no socket"),
        (["--build-context", "b=oci-layout://app"], "not an OCI layout"),
    ],
)
def test_mistakes_in_options(build, words, message):
    assert message in build(COPY, *words, fails=True).exception.message


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (["--rm", "--force-rm", "-m", "1g"], "warning: BuildKit ignores --memory"),
        (["--check"], "--check is not supported"),
        (["--call=outline"], "--call is not supported"),
    ],
)
def test_the_other_options_of_buildx_are_ignored_or_named(build, words, message):
    assert message in build(COPY, "-o", "out", *words, fails="warning" not in message).stderr
