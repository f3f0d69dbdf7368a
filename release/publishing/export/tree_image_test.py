"""Debian's docker-registry and skopeo accept the images of releases."""

import json
import subprocess
from contextlib import contextmanager

import pytest

from release.publishing.export import tree_image
from release.publishing.export.oci import ExportError, testkit
from release.publishing.export.ostree.export_test import LARGE, Publisher
from release.testkit import ONE, TWO, pinned_root
from services.lib import trust
from tests.harness.programs import programs
from tests.harness.registry import blob_file, docker_registry
from tools.containerfile.stage import Stage
from tools.image.tree import oci
from tools.image.tree.nodes import content


@contextmanager
def opened(publisher):
    source = trust.Source.at(str(publisher.repository.store.directory))
    root = pinned_root(publisher.repository.keys)
    with trust.session(publisher.directory / "cache", root, source, publisher.now) as session:
        yield session


def push(publisher, url):
    with opened(publisher) as session:
        releases = tree_image.select(session, ["alpha"], None)
        places = testkit.places(publisher.directory)
        return list(tree_image.to_registry(session, releases, url, places, lambda _: None))


@pytest.mark.costly
def test_a_registry_gets_each_release_once(tmp_path):
    publisher = Publisher(tmp_path)
    publisher.publish(ONE)
    with docker_registry(tmp_path / "registry") as port:
        name = f"127.0.0.1:{port}/tree"
        (first,) = push(publisher, f"oci://{name}")
        (lost := blob_file(tmp_path / "registry", first.id)).unlink()
        push(publisher, f"oci://{name}")
        assert lost.exists()
        publisher.publish(TWO)
        pushed = push(publisher, f"oci://{name}")
        copy = ("--insecure-policy", "copy", "--src-tls-verify=false", f"docker://{name}:alpha")
        skopeo = programs("registries") / "skopeo"
        subprocess.run([skopeo, *copy, f"oci-archive:{tmp_path}/copy.tar"], check=True)

        testkit.export(
            publisher.repository, f"oci://{name}:alpha", now=publisher.now, overwrite=True
        )
        with pytest.raises(ExportError, match="alpha is not a release's image"):
            push(publisher, f"oci://{name}")
    assert [(each.version, each.new) for each in pushed] == [(str(ONE), False), (str(TWO), True)]
    image = oci.read_archive(tmp_path / "copy.tar", tmp_path)
    assert json.loads(image.config)["config"]["Labels"]["org.opencontainers.image.version"] == str(
        TWO
    )
    tree = Stage(image).tree
    assert content(tree, "usr/bin/same") == LARGE + str(TWO).encode()
    assert (tree["etc/shadow"].gid, tree["usr/bin/su"].mode) == (42, 0o4755)
    with opened(publisher) as session:
        ((entry, _),) = tree_image.select(session, ["alpha"], TWO)
        written = tree_image.to_archive(session, entry, tmp_path / "tree.tar")
    assert written.id == image.id == oci.read_archive(tmp_path / "tree.tar", tmp_path).id


def test_a_slot_that_differs_from_its_file_list_is_refused(tmp_path):
    publisher = Publisher(tmp_path)
    publisher.publish(ONE, listed=TWO)
    with opened(publisher) as session, pytest.raises(ExportError, match="does not match"):
        tree_image.to_archive(
            session, tree_image.select(session, ["alpha"], ONE)[0][0], tmp_path / "a"
        )
    assert not (tmp_path / "a").exists()


@pytest.mark.costly
def test_a_client_gets_the_image_of_its_architecture(tmp_path):
    publisher = Publisher(tmp_path)
    publisher.publish(ONE, arm64=TWO)
    with docker_registry(tmp_path / "registry") as port:
        name = f"127.0.0.1:{port}/tree"
        assert [each.architecture for each in push(publisher, f"oci://{name}")] == [
            "x86-64",
            "arm64",
        ]
        assert not any(each.new for each in push(publisher, f"oci://{name}"))
        for architecture, version in (("amd64", ONE), ("arm64", TWO)):
            archive, skopeo = tmp_path / f"{architecture}.tar", programs("registries") / "skopeo"
            options = ("--insecure-policy", "--override-arch", architecture)
            copy = ("copy", "--src-tls-verify=false", f"docker://{name}:alpha")
            subprocess.run([skopeo, *options, *copy, f"oci-archive:{archive}"], check=True)
            image = oci.read_archive(archive, tmp_path)
            assert json.loads(image.config)["architecture"] == architecture
            assert content(Stage(image).tree, "etc/os-release") == f"VERSION={version}\n".encode()
