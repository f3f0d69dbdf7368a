"""Exports in Debian's docker-registry, with skopeo and oras as other clients."""

import base64
import json
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from release.assurance.verify import Selection, verify
from release.publishing.export.oci import ExportError, RegistryDestination
from release.publishing.export.oci.testkit import (
    PASSWORD,
    REFRESH_TOKEN,
    USER,
    Cloud,
    export,
    places,
)
from release.repository import withdraw
from release.testkit import NOW, THREE, TWO, make_repository, pinned_root, publish
from services.lib import trust
from services.lib.certificates.testkit_tls import private_server
from services.lib.http.testkit import ScriptedServer, TunnelProxy, answer, running
from services.lib.oci import artifact, last_index
from services.lib.oci import registry as client
from tests.harness.programs import programs
from tests.harness.registry import blob_file, docker_registry

HTPASSWD = f"{USER}:$2b$04$abcdefghijklmnopqrstuuWXKr2BvN6MFBGmbO8G1GNLW0JIJkxnC\n"
"""The bcrypt hash of `PASSWORD`."""


@pytest.fixture
def repository(tmp_path):
    made = make_repository(tmp_path)
    publish(made, tmp_path, TWO)
    return made


@pytest.fixture
def own(storage, name):
    """The directory for a registry with settings of its own."""
    return storage / name


@pytest.fixture
def read(repository, tmp_path):
    def opened(place, fetcher=None):
        shutil.rmtree(tmp_path / "cache", ignore_errors=True)
        source = trust.Source.at(str(place), fetcher, places(tmp_path))
        return trust.session(tmp_path / "cache", pinned_root(repository.keys), source, NOW)

    return opened


@pytest.fixture
def verified(read, tmp_path):
    def count(place, fetcher=None):
        with read(place, fetcher) as session:
            report = verify(session, str(place), Selection(), tmp_path)
        assert list(report.problems) == []
        return len(report.releases)

    return count


def write(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


def log_in(tmp_path, host, password=PASSWORD):
    auth = base64.b64encode(f"{USER}:{password}".encode()).decode()
    write(tmp_path / "etc/containers/auth.json", json.dumps({"auths": {host: {"auth": auth}}}))


def tool(tmp_path, line):
    program, *words = line.split()
    argv = [programs("registries") / program, *words]
    done = subprocess.run(argv, env={"HOME": str(tmp_path)}, capture_output=True, cwd=tmp_path)
    assert done.returncode == 0, done.stderr.decode()


def run_recipe(containing, tmp_path, origin, mirror):
    """Run a code block of the manual, with its registries and its stick replaced."""
    text = (Path(__file__).parents[4] / "docs/operate/offline.md").read_text()
    (script,) = (each for each in re.findall(r"```sh\n(.*?)```", text, re.S) if containing in each)
    script = script.replace("registry.example.org", origin).replace("/media/stick", "stick")
    script = script.replace("registry.site.example", mirror)
    hosts = (origin, mirror.partition("/")[0])
    plain = "".join(f'[[registry]]\nlocation = "{host}"\ninsecure = true\n' for host in hosts)
    write(tmp_path / ".config/containers/registries.conf", plain)
    skopeo = f'skopeo() {{ {programs("registries")}/skopeo --insecure-policy "$@"; }}'
    env = {"HOME": str(tmp_path), "PATH": "/usr/bin:/bin"}
    argv = ["/bin/sh", "-ec", f"{skopeo}\n{script}"]
    done = subprocess.run(argv, env=env, capture_output=True, cwd=tmp_path)
    assert done.returncode == 0, done.stderr.decode()


def test_a_push_is_incremental(repository, port, name, verified, tmp_path):
    url = f"oci://127.0.0.1:{port}/{name}:site"
    export(repository, url)
    assert export(repository, url).copied == ()
    publish(repository, tmp_path, THREE)
    assert all(str(THREE) in f.path for f in export(repository, url).copied if "targets/" in f.path)
    assert verified(url) == 2


def test_copies_by_skopeo_and_oras_serve_alike(repository, port, name, verified, tmp_path):
    at = f"127.0.0.1:{port}/{name}"
    export(repository, f"oci://{at}")
    export(repository, tmp_path / "stick")
    skopeo = "skopeo --insecure-policy copy --src-tls-verify=false --dest-tls-verify=false"
    oras = "oras cp --from-plain-http --to-plain-http"
    for line, copy in {
        f"{skopeo} --all docker://{at} docker://{at}-all": f"oci://{at}-all",
        f"{skopeo} oci:stick docker://{at}-one": f"oci://{at}-one",
        f"{skopeo} --all docker://{at} oci:untagged": tmp_path / "untagged",
        f"{skopeo} --all docker://{at} dir:flat": tmp_path / "flat",
        f"{oras} --from-oci-layout stick:latest {at}-oras:v1": f"oci://{at}-oras:v1",
        f"{oras} --to-oci-layout {at}:latest layout:v1": tmp_path / "layout",
        f"oras pull --plain-http -o pulled {at}:latest": tmp_path / "pulled",
    }.items():
        tool(tmp_path, line)
        assert verified(copy) == 1, line


def test_garbage_collection_keeps_an_export(own, repository, verified, tmp_path):
    with docker_registry(own) as port:
        export(repository, f"oci://127.0.0.1:{port}/os")
        publish(repository, tmp_path, THREE)
        export(repository, f"oci://127.0.0.1:{port}/os")
        tool(tmp_path, f"docker-registry garbage-collect --delete-untagged {own}/{port}.yml")
        assert verified(f"oci://127.0.0.1:{port}/os") == 2


def test_a_lost_blob_is_named_and_pushed_again(repository, port, name, storage, read):
    url = f"oci://127.0.0.1:{port}/{name}"
    (lost,) = (f for f in export(repository, url).blobs if f.path == "metadata/1.targets.json")
    blob_file(storage, lost.sha256).unlink()
    with (
        pytest.raises(trust.UnreachableError, match=f"missing the blob sha256:{lost.sha256}"),
        read(url),
    ):
        pass
    assert export(repository, url).copied == (lost,)


def test_a_wrong_name_or_another_image_is_named(repository, port, name, read, tmp_path):
    at = f"127.0.0.1:{port}/{name}"
    with pytest.raises(trust.UnreachableError, match=f"has no {at}:latest"), read(f"oci://{at}"):
        pass
    write(tmp_path / "app", "app")
    tool(tmp_path, f"oras push --plain-http {at}:latest app")
    with pytest.raises(trust.UnreachableError, match="not an export"), read(f"oci://{at}"):
        pass
    with pytest.raises(ExportError, match="holds something else"):
        export(repository, f"oci://{at}")


def test_mirrors_of_registries_conf_are_tried_in_order(repository, port, name, verified, tmp_path):
    export(repository, f"oci://127.0.0.1:{port}/{name}/x")
    write(
        tmp_path / "etc/containers/registries.conf.d/os.conf",
        f'[[registry]]\nlocation = "127.0.0.1:{port}/origin"\n'
        f'[[registry.mirror]]\nlocation = "127.0.0.1:{port}/empty"\n'
        f'[[registry.mirror]]\nlocation = "127.0.0.1:{port}/{name}"\n',
    )
    assert verified(f"oci://127.0.0.1:{port}/origin/x") == 1


def test_tokens_redirects_and_ranges(own, repository, read, verified, tmp_path):
    with (
        running(Cloud(own)) as cloud,
        docker_registry(cloud.storage, **cloud.registry_settings()) as port,
    ):
        host, podman = f"127.0.0.1:{port}", places(tmp_path)
        url = f"oci://{host}/os"
        with pytest.raises(ExportError, match="401") as caught:
            export(repository, url, podman=podman)
        assert f"podman login {host}" in caught.value.hint
        log_in(tmp_path, host, "wrong")
        with pytest.raises(trust.UnreachableError, match="401") as caught, read(url):
            pass
        assert "etc/containers/auth.json is wrong" in caught.value.hint
        log_in(tmp_path, host)
        export(repository, url, podman=podman)

        before = cloud.tokens
        with read(url) as session:
            target = session.find(f"alpha/{TWO}/strake.efi")
            for cloud.expired in (False, False, True):
                assert b"".join(session.part(target, 7, 3)) == b"efi"
        assert cloud.tokens == before + 1
        assert cloud.stored[-1]["Range"] == "bytes=7-9"
        assert not any(headers["Authorization"] for headers in cloud.stored)

        document = {"auths": {host: {"identitytoken": REFRESH_TOKEN}}}
        write(tmp_path / "etc/containers/auth.json", json.dumps(document))
        assert verified(url) == 1
        (tmp_path / "etc/containers/auth.json").unlink()
        cloud.public = True
        assert verified(url) == 1
        with pytest.raises(ExportError, match="401"):
            export(repository, url, podman=podman)


def test_a_private_ca_a_basic_login_and_a_proxy(
    own, repository, read, verified, tmp_path, monkeypatch
):
    for variable in ("no_proxy", "NO_PROXY", "https_proxy", "HTTPS_PROXY"):
        monkeypatch.delenv(variable, raising=False)
    with private_server(tmp_path) as made:
        tls = dict.fromkeys(("certificate", "key"), str(tmp_path / "server.pem"))
    write(tmp_path / "htpasswd", HTPASSWD)
    auth = {"htpasswd": {"realm": "test", "path": str(tmp_path / "htpasswd")}}
    with docker_registry(own, http={"tls": tls}, auth=auth) as port:
        host = f"127.0.0.1:{port}"
        with (
            pytest.raises(trust.UnreachableError, match="CERTIFICATE") as caught,
            read(f"oci://{host}/os"),
        ):
            pass
        assert f"/etc/containers/certs.d/{host}/ca.crt" in caught.value.hint
        write(tmp_path / f"etc/containers/certs.d/{host}/ca.crt", made.ca_file.read_text())
        export(repository, f"oci://{USER}:{PASSWORD}@{host}/os", podman=places(tmp_path))
        with running(TunnelProxy()) as proxy:
            fetcher = trust.HttpFetcher(login=(USER, PASSWORD), proxies={"https": proxy.address})
            assert verified(f"oci://{host}/os", fetcher) == 1
            assert set(proxy.hosts) == {"127.0.0.1"}


def test_a_login_goes_over_plain_http_only_with_consent(own, read, tmp_path, monkeypatch):
    monkeypatch.setattr(client, "_is_private", lambda url: url.startswith("https"))
    with running(ScriptedServer()) as server:
        server.answers = [answer(401, WWW_Authenticate='BASIC realm="x"')]
        host = f"127.0.0.1:{server.port}"
        log_in(tmp_path, host)
        with pytest.raises(trust.UnreachableError), read(f"oci+http://{host}/os"):
            pass
        assert [bool(header) for header in server.sent("Authorization")] == [False, True]
    write(tmp_path / "htpasswd", HTPASSWD)
    auth = {"htpasswd": {"realm": "test", "path": str(tmp_path / "htpasswd")}}
    with docker_registry(own, auth=auth) as other:
        log_in(tmp_path, f"127.0.0.1:{other}")
        with (
            pytest.raises(trust.UnreachableError, match="401") as caught,
            read(f"oci://127.0.0.1:{other}/os"),
        ):
            pass
        assert "the login was not sent" in caught.value.hint


def test_a_busy_registry_is_retried_and_a_failed_push_moves_no_tag(repository):
    with running(ScriptedServer()) as server:
        server.answers = [answer(404), answer(429, Retry_After=1), answer(404), answer(503)]
        with pytest.raises(ExportError, match="cannot push .* 503"):
            export(repository, f"oci+http://127.0.0.1:{server.port}/os")
    assert not any(line.startswith("PUT") for line, _ in server.requests)


@pytest.fixture
def _small_manifests(monkeypatch):
    monkeypatch.setattr(artifact, "MAX_REFERENCES", 12)


def collect_garbage(tmp_path, storage, port):
    tool(tmp_path, f"docker-registry garbage-collect --delete-untagged {storage}/{port}.yml")


@pytest.mark.usefixtures("_small_manifests")
def test_the_manuals_mirrors_survive_garbage_collection(own, repository, verified, tmp_path):
    with docker_registry(own / "a") as a, docker_registry(own / "b") as b:
        origin, mirror = f"127.0.0.1:{a}", f"127.0.0.1:{b}"
        for count in (1, 2):
            export(repository, f"oci://{origin}/os")
            export(repository, tmp_path / "stick")
            export(repository, f"oci://{mirror}/own", source=f"oci://{origin}/os")
            run_recipe("skopeo sync", tmp_path, origin, mirror)
            run_recipe("skopeo copy", tmp_path, origin, f"{mirror}/site")
            collect_garbage(tmp_path, own / "b", b)
            for copy in ("own", "os", "site/os"):
                assert verified(f"oci://{mirror}/{copy}") == count, copy
            if count == 1:
                publish(repository, tmp_path, THREE)


@pytest.mark.usefixtures("_small_manifests")
def test_an_interrupted_export_and_garbage_collection_lose_nothing(
    own, repository, verified, tmp_path, monkeypatch
):
    put = RegistryDestination._put_manifest

    def all_but_the_index(self, tag, kind, data):
        if kind == artifact.INDEX:
            raise ExportError("interrupted")
        put(self, tag, kind, data)

    with docker_registry(own) as port:
        url = f"oci://127.0.0.1:{port}/os"
        (old,) = (f for f in export(repository, url).blobs if f.path.endswith(".strake.efi"))
        publish(repository, tmp_path, THREE)
        withdraw(repository, TWO, "bad", NOW)
        with monkeypatch.context() as patch:
            patch.setattr(RegistryDestination, "_put_manifest", all_but_the_index)
            with pytest.raises(ExportError, match="interrupted"):
                export(repository, url)
        collect_garbage(tmp_path, own, port)
        assert verified(url) == 1
        export(repository, url)
        collect_garbage(tmp_path, own, port)
        assert verified(url) == 1 and not blob_file(own, old.sha256).exists()


@pytest.mark.usefixtures("_small_manifests")
def test_several_manifests_are_pulled_whole_and_one_alone_is_named(
    repository, port, name, read, verified, tmp_path
):
    at = f"127.0.0.1:{port}/{name}"
    export(repository, f"oci://{at}")
    tool(tmp_path, f"oras pull --plain-http -o pulled {at}:latest")
    assert verified(tmp_path / "pulled") == 1
    with (
        pytest.raises(trust.UnreachableError, match="only one part") as caught,
        read(f"oci://{at}:latest-files"),
    ):
        pass
    assert "--all" in caught.value.hint


def test_an_idle_machine_pulls_no_manifest(repository, port, name, tmp_path, monkeypatch):
    url, methods, send = f"oci://127.0.0.1:{port}/{name}", [], client.Registry.send

    def recording(self, method, path, *rest):
        methods.extend([method] if path.startswith("manifests/") else [])
        return send(self, method, path, *rest)

    def check():
        methods.clear()
        source = trust.Source.at(url, podman=places(tmp_path))
        with trust.session(tmp_path / "cache", pinned_root(repository.keys), source, NOW) as opened:
            return opened.channel("alpha").current.version, methods

    monkeypatch.setattr(client.Registry, "send", recording)
    export(repository, url)
    assert check() == (TWO, ["GET"])
    assert check() == (TWO, ["HEAD"])
    (tmp_path / "cache" / last_index.FILE).write_text("damaged")
    assert check() == (TWO, ["HEAD", "GET"])
    publish(repository, tmp_path, THREE)
    export(repository, url)
    assert check() == (THREE, ["HEAD", "GET"])
    assert check() == (THREE, ["HEAD"])


def test_a_refused_manifest_names_the_limit_of_layers(tmp_path):
    with running(ScriptedServer()) as server:
        server.answers = [answer(404)] * 3 + [answer(405)]
        url = f"oci+http://127.0.0.1:{server.port}/os"
        with pytest.raises(ExportError, match="405") as caught:
            RegistryDestination(url, places(tmp_path)).publish([b"{}"], b"{}")
    assert "limits the layers" in caught.value.hint
