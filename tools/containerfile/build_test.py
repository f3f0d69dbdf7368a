"""Tests of whole builds, in real namespaces."""

from __future__ import annotations

import gzip
import json
import os
from pathlib import Path

import pytest

from tests.harness.mocks.registry import serve_registry
from tests.harness.programs import package_tree
from tools.containerfile.testkit import Project, attributes, text_of, write_layer
from tools.image.tree import layers
from tools.image.tree.nodes import Blob, file

STAGES = """\
ARG BASE=base
FROM $BASE AS unused
RUN false
FROM $BASE AS build
ARG GREETING=hello
WORKDIR /src
COPY . .
RUN echo "$GREETING $(id -u) $(hostname) $(stat -c %Y a.txt)" > made \\
# a comment in a continued line
    && ln made linked && ln -s made pointer && rm a.txt
RUN --mount=type=bind,source=docs,target=/docs --mount=type=cache,target=/cache \\
    cp /docs/grüße.md . && touch /cache/x && yes | head -1
FROM base
COPY --from=build --chown=app:staff /src /app/
RUN <<EOF
#!/bin/sh
rm /etc/group && echo app:! >> /etc/shadow && sed -i s/app/ppa/ /etc/shadow
mkdir /data && touch /data/one && chown -R 5:6 /data && chown 5:7 /data/one
EOF
USER app
RUN id -u > /data/user
ENTRYPOINT ["/app/run"]
"""


@pytest.fixture
def project(tmp_path: Path) -> Project:
    return Project(tmp_path)


@pytest.mark.costly
def test_stages_give_the_same_image_in_another_directory_at_another_time(tmp_path: Path) -> None:
    archives = []
    for number, project in enumerate((Project(tmp_path / "one"), Project(tmp_path / "other"))):
        project.write({"a.txt": "a", "docs/grüße.md": "ü", "x/y.log": "", "x/keep.log": ""})
        project.write({".dockerignore": "\ufeff**/*.log\r\n!x/keep.log\r\nContainerfile\r\n"})
        os.utime(project.folder / "context/a.txt", (number, number))
        image = project.build(STAGES.replace("\n", "\r\n"), build_args={"GREETING": "hi"})
        archives.append((project.folder / "out/image.tar").read_bytes())
    assert archives[0] == archives[1]
    assert text_of(image, "app/made") == f"hi 0 localhost {layers.EPOCH}\n"
    assert [path.removeprefix("app/") for path in layers.below(image.tree, "app")] == [
        ".dockerignore", "docs", "docs/grüße.md", "grüße.md", "linked", "made", "pointer", "x",
        "x/keep.log",
    ]  # fmt: skip
    assert image.tree["app/made"].target == image.tree["app/linked"].target != ""
    assert image.tree["app/pointer"].target == "made"
    assert {path.partition("/")[0] for path in image.tree} == {"", "app", "bin", "data", "etc"}
    assert "etc/group" not in image.tree
    assert text_of(image, "etc/shadow") == "root:!\nppa:!\n"
    assert text_of(image, "data/user") == "1000\n"
    paths = ("app", "app/made", "etc/shadow", "data", "data/one", "data/user", "bin")
    assert ", ".join(attributes(image, path) for path in paths) == (
        "1000:2000 755, 1000:2000 644, 0:42 0, 5:6 755, 5:7 644, 1000:2000 644, 0:0 555"
    )


def test_run_sees_only_loopback_and_none_of_the_hosts_files(project: Project) -> None:
    command = f"test ! -e {project.folder} && grep -q '/proc/sys proc ro' /proc/mounts"
    image = project.build(f"FROM base\nRUN {command} && ip -o link show up | cut -d: -f2 > /nics")
    assert text_of(image, "nics") == " lo\n"


def test_copy_and_add(project: Project) -> None:
    write_layer(archive := project.folder / "x.tar", file("deep/file", b"deep", ""))
    project.write({"a.conf": "a", "b.conf": "b", "run": ""})
    project.write({"x.tgz": gzip.compress(archive.read_bytes(), 1)})
    text = """\
FROM scratch
ENV NAME="two words" DIR=/etc/app
COPY --chmod=600 *.conf $DIR/
COPY ["a.conf", "/$NAME"]
COPY b.conf optional* run /etc
COPY <<EOF <<'RAW' /texts/
"$NAME"
EOF
$NAME
RAW
ADD x.tgz /unpacked
COPY x.tgz /
"""
    image = project.build(text, executables=["context/run"])
    assert (attributes(image, "etc/run"), attributes(image, "etc/b.conf")) == ("0:0 755", "0:0 644")
    assert attributes(image, "etc/app/b.conf") == "0:0 600"
    paths = ("two words", "etc/b.conf", "texts/EOF", "texts/RAW", "unpacked/deep/file")
    assert [text_of(image, path) for path in paths] == [
        "a",
        "b",
        '"two words"\n',
        "$NAME\n",
        "deep",
    ]
    assert attributes(image, "unpacked/etc/shadow") == "0:42 0"
    assert image.tree["x.tgz"].blob


def test_settings(project: Project) -> None:
    image = project.build("""\
FROM base AS first
CMD old
FROM first
ENV A 1 2
ENV PATH=/app:$PATH B=${MISSING:-'x y'} C=${A:+set}
LABEL "a b"=c\\ d
EXPOSE 80 53-54/udp
VOLUME ["/data"]
HEALTHCHECK --interval=1m30s --retries=2 CMD test -e /ok
SHELL ["/bin/sh", "-ec"]
ENTRYPOINT exec app
""")
    path = image.settings.pop("Env").pop(0)
    assert path.startswith("PATH=/app:/usr/local/sbin:")
    assert image.settings == {
        "Entrypoint": ["/bin/sh", "-ec", "exec app"],
        "ExposedPorts": {"53/udp": {}, "54/udp": {}, "80/tcp": {}},
        "Healthcheck": {"Interval": 90 * 10**9, "Retries": 2, "Test": ["CMD-SHELL", "test -e /ok"]},
        "Labels": {"a b": "c d"},
        "Shell": ["/bin/sh", "-ec"],
        "Volumes": {"/data": {}},
    }


@pytest.mark.costly
@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("FROM debian:13", ":1: debian:13 is not an earlier stage"),
        ("FROM base\n\nCOPY missing /", ":3: missing is not in the build context"),
        ("FROM base\nCOPY ../step.json /", ":2: ../step.json is not in the build context"),
        ("FROM base\nADD https://example.org/x /", "because the build has no network"),
        ("FROM base\nRUN --mount=type=secret,id=a true", "type=secret is not supported"),
        ('FROM base\nRUN ["nothing"]', "cannot run nothing"),
        (
            "FROM base AS a\nRUN echo why; exit 3\nFROM base\nCOPY --from=a / /",
            "error: app/Containerfile:2: RUN failed with status 3\n  why\n",
        ),
    ],
)
def test_errors_name_the_line(project: Project, text: str, message: str) -> None:
    assert message in project.error(text)


@pytest.mark.costly
def test_a_pinned_image_is_downloaded_once_and_verified(project: Project) -> None:
    with serve_registry(package_tree("tests") / "bin/busybox") as registry:
        layer = project.folder / "layer.tar"
        write_layer(layer)
        digest = registry.add("team/base", layer.read_bytes())
        entry = {"digest": digest, "platform": {"os": "linux", "architecture": "amd64"}}
        other = {"digest": f"sha256:{'0' * 64}", "platform": {"os": "linux", "architecture": "arm"}}
        index = Blob.of(json.dumps({"manifests": [other, entry]}).encode())
        registry.add_file(f"/v2/team/base/manifests/sha256:{index.sha256}", index.read())
        registry.add_file(f"/v2/team/base/manifests/sha256:{'1' * 64}", index.read())
        name = f"127.0.0.1:{registry.server_port}/team/base"
        assert "has another digest" in project.error(
            f"FROM {name}@sha256:{'1' * 64}", download=True
        )
        text = f"FROM {name}:1@sha256:{index.sha256}\n"
        assert project.run(text, download=True).stderr == b""
    assert project.run(text, download=True).returncode == 0
    project.build(text)
    manifest = json.loads(registry.blobs[f"/v2/team/base/manifests/{digest}"][1])
    facts = json.loads((project.folder / "out/image.json").read_text())
    assert f"sha256:{facts['id']}" == manifest["config"]["digest"]
    assert facts["bases"] == [f"{name}@sha256:{index.sha256}"]


def test_the_systems_layer_has_changes_and_no_temporary_files(project: Project) -> None:
    text = "FROM strake\nRUN touch /tmp/a /var/log/b /opt/c /usr/d && rm /opt/c /etc/group"
    text += "\nRUN touch /etc/shadow- && echo uninitialized >/etc/machine-id"
    done = project.run(text, system=True)
    assert "leave out 3 temporary files" in done.text
    layer = layers.read(Blob.of_file(project.folder / "out/layer.tar"))
    paths = ["etc", "etc/.wh.group", "etc/machine-id", "usr", "usr/d"]
    assert [node.path for node in layer] == paths


@pytest.mark.costly
@pytest.mark.parametrize(
    ("line", "problem", "remedy"),
    [
        (
            "COPY Containerfile /usr/local/bin/tool",
            ":2: /usr/local/bin/tool is /var/local/bin/tool, which would be hidden",
            "use /usr/bin/tool",
        ),
        ("RUN mkdir /opt/app", ":2: /opt/app is /var/opt/app", "use /usr/lib/app"),
        ("WORKDIR /var/lib/app", ":2: /var/lib/app would be hidden", "`d /var/lib/app` in"),
        ("RUN true && X=1 apt-get install -y htop || true", ":2: apt-get cannot", "[add] table"),
        ("RUN echo 1f >/etc/machine-id", ":2: /etc/machine-id would be the same", "remove it"),
        ("COPY Containerfile /etc/ssh/ssh_host_rsa_key", "the same on every machine", "remove it"),
        ("COPY Containerfile /usr/lib/bootc/kargs.d/", "does not use bootc", "kernel_arguments"),
        (
            "RUN d=/usr/lib/bootc/bound-images.d && mkdir -p $d && ln -s /a.image $d",
            ":2: /usr/lib/bootc/bound-images.d/a.image has no effect",
            "[[container_image]]",
        ),
        ('CMD ["/sbin/init"]', ":2: CMD has no effect", "systemctl enable"),
        ("FROM base", ":2: the last stage must start FROM strake", "[[container_image]]"),
        ("FROM strake:stable", "set in strake.toml", "write FROM strake"),
    ],
)
def test_the_system_refuses(project: Project, line: str, problem: str, remedy: str) -> None:
    message, hint = project.error(f"FROM strake\n{line}", system=True).splitlines()
    assert problem in message
    assert remedy in hint
