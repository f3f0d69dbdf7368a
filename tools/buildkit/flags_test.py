"""The syntax of buildx's flags."""

import io
from pathlib import Path

import pytest

from services.lib.buildkit import BuildKitError, Cache, OciLayout, Output
from tools.buildkit import flags

BASE, STDOUT = Path("/base"), io.BytesIO()


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("out", Output("local", BASE / "out")),
        ("-", Output("tar", STDOUT)),
        ("type=oci", Output("oci", STDOUT)),
        ("oci=a=b.tar,compression=zstd", Output("oci", BASE / "a=b.tar", {"compression": "zstd"})),
        ("dest=/x,Type=tar", Output("tar", Path("/x"))),
        ('type=image,"name=a,b"', Output("image", None, {"name": "a,b"})),
        ("registry=example.org/a", Output("registry", None, {"name": "example.org/a"})),
    ],
)
def test_outputs(text, expected):
    assert flags.output(text, BASE, STDOUT) == expected


@pytest.mark.parametrize("text", ["", "type=zip", "dest=x", "oci=", "type=oci,x", '"a=b'])
def test_invalid_outputs(text):
    with pytest.raises(BuildKitError, match="--output"):
        flags.output(text, BASE, STDOUT)


def test_only_images_get_tags_and_annotations():
    outputs = [Output("local", BASE), Output("oci", BASE, {"name": "a"})]
    extra = flags.annotation_attrs(["k=v:w", "index,manifest:l=m"])
    local, oci = flags.named(outputs, ["a", "localhost:5000/b:1"], extra)
    assert local.attrs == {}
    assert oci.attrs == {
        "name": "a,localhost:5000/b:1",
        "annotation-manifest.k": "v:w",
        "annotation-index.l": "m",
        "annotation-manifest.l": "m",
    }


def test_a_bare_argument_comes_from_the_environment_or_keeps_its_default():
    texts = ["A=x=y,z", "B", "C", "D="]
    assert flags.pairs("--build-arg", texts, {"B": "b"}) == {"A": "x=y,z", "B": "b", "D": ""}


@pytest.mark.parametrize(
    ("text", "source"),
    [("id=T", b"t"), ("id=f", BASE / "f"), ("id=T,src=f", BASE / "f"), ("id=x,env=T", b"t")],
)
def test_secrets(text, source):
    assert flags.secret(text, BASE, {"T": "t"})[1] == source


def test_a_secret_from_an_unset_variable_is_an_error():
    with pytest.raises(BuildKitError, match="NONE for the secret x is not set"):
        flags.secret("id=x,env=NONE", BASE, {})


def test_caches_contexts_and_sizes():
    assert flags.cache("--cache-to", "a/b", BASE) == Cache("registry", attrs={"ref": "a/b"})
    assert flags.cache("--cache-from", "type=local,src=c", BASE) == Cache("local", BASE / "c")
    with pytest.raises(BuildKitError, match="names no directory"):
        flags.cache("--cache-to", "type=local,src=c", BASE)
    layout = OciLayout(BASE / "d", "sha256:12", "v1")
    assert flags.context("a:1=oci-layout://d:v1@sha256:12", BASE) == ("a:1", layout)
    assert flags.context("a=docker-image://b", BASE) == ("a", "docker-image://b")
    assert flags.hosts(["a:10.0.0.1", "b=[::1]"]) == "a=10.0.0.1,b=::1"
    assert [flags.size("", text) for text in ("7", "2kb", "1.5M")] == [7, 2048, 3 << 19]
