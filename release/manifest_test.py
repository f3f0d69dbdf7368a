import hashlib
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from release.canonical import encode
from release.errors import ManifestError
from release.manifest import (
    Artifact,
    Manifest,
    Policy,
    describe_file,
    load_manifest,
    parse_manifest,
)
from services.lib.release.version import Version
from services.lib.trust.file_names import MANIFEST

_DIGEST = hashlib.sha256(b"slot").hexdigest()
_SLOT = Artifact("strake.root.erofs", _DIGEST, 4, "slot")
_UKI = Artifact("strake.efi", _DIGEST, 4, "uki")
_VERSION = Version(324, 0, 1)

_names = st.from_regex(r"\A[A-Za-z0-9][A-Za-z0-9._+-]{0,30}\Z").filter(lambda n: n != MANIFEST)
_artifacts = st.builds(
    Artifact,
    name=_names,
    sha256=st.binary(min_size=32, max_size=32).map(bytes.hex),
    size=st.integers(0, 2**50),
    kind=st.sampled_from(["slot", "uki", "disk", "sbom"]),
)
_manifests = st.builds(
    Manifest,
    version=st.builds(Version, st.integers(0, 999), st.integers(0, 2), st.integers(0, 99)),
    artifacts=st.lists(_artifacts, unique_by=lambda a: a.name, max_size=5).map(tuple),
    fields=st.dictionaries(
        st.text(st.characters(codec="utf-8"), max_size=5),
        st.text(st.characters(codec="utf-8"), max_size=5),
        max_size=3,
    ),
)


@given(_manifests)
def test_encode_and_parse_round_trip(manifest: Manifest) -> None:
    assert parse_manifest(manifest.encode(), "x") == manifest


def test_order_of_artifacts_does_not_matter() -> None:
    one = Manifest(_VERSION, (_SLOT, _UKI))
    assert one.encode() == Manifest(_VERSION, (_UKI, _SLOT)).encode()
    assert one.digest == hashlib.sha256(one.encode()).hexdigest()


_GOOD = Manifest(_VERSION, (_SLOT,)).encode()


@pytest.mark.parametrize(
    ("data", "message"),
    [
        pytest.param(b"", "not JSON", id="empty"),
        pytest.param(_GOOD[:-3], "not JSON", id="truncated"),
        pytest.param(b"[" * 100_000, "not JSON", id="deeply nested"),
        pytest.param(b"[]", "not a manifest of format 1", id="not a table"),
        pytest.param(_GOOD.replace(b'"format":1', b'"format":2'), "format 1", id="newer format"),
        pytest.param(_GOOD + b"\n", "canonical", id="trailing newline"),
        pytest.param(_GOOD.replace(b":4", b": 4"), "canonical", id="a space"),
        pytest.param(_GOOD.replace(b":4", b":4.5"), "an integer", id="fraction"),
        pytest.param(_GOOD.replace(b":4", b":-4"), "negative", id="negative size"),
        pytest.param(_GOOD.replace(b"324.0.1", b"324.0"), "not a version", id="bad version"),
        pytest.param(
            _GOOD.replace(b"strake.root", b"../root"), "not a valid artifact name", id="a path"
        ),
        pytest.param(_GOOD.replace(_DIGEST.encode(), b"00"), "64 hexadecimal", id="short digest"),
        pytest.param(_GOOD.replace(b'"kind":"slot",', b""), "an artifact must have", id="no kind"),
        pytest.param(encode({"format": 1, "version": "324.0.1"}), "'artifacts'", id="no artifacts"),
        pytest.param(
            encode({"format": 1, "version": "1.0.0", "artifacts": [], "x": 2**52}).replace(
                b"4503599627370496", b"1e400"
            ),
            "an integer",
            id="infinite",
        ),
    ],
)
def test_invalid_manifests_are_rejected(data: bytes, message: str) -> None:
    with pytest.raises(ManifestError, match=message) as caught:
        parse_manifest(data, "here")
    assert caught.value.message.startswith("here: ")
    assert "\n" not in caught.value.message


def test_artifact_of_a_kind() -> None:
    assert Manifest(_VERSION, (_SLOT, _UKI)).by_kind("uki") == _UKI
    with pytest.raises(ManifestError, match="expected one artifact of kind slot"):
        Manifest(_VERSION, (_UKI,)).by_kind("slot")


def test_names_are_unique_and_fields_do_not_shadow() -> None:
    with pytest.raises(ManifestError, match="occurs twice"):
        Manifest(_VERSION, (_SLOT, Artifact(_SLOT.name, _DIGEST, 5, "uki")))
    with pytest.raises(ManifestError, match="is reserved"):
        Manifest(_VERSION, (), {"version": "1"})


def test_rollout_is_a_percentage() -> None:
    with pytest.raises(ManifestError, match="percentage"):
        Policy(rollout=101)


def test_directory(tmp_path: Path) -> None:
    with pytest.raises(ManifestError, match="no release in"):
        load_manifest(tmp_path)
    (tmp_path / "strake.root.erofs").write_bytes(b"slot")
    described = describe_file(tmp_path / "strake.root.erofs", "slot")
    assert described == _SLOT
    (tmp_path / MANIFEST).write_bytes(Manifest(_VERSION, (described,)).encode())
    assert load_manifest(tmp_path).artifacts == (_SLOT,)


def test_oversized_manifest_is_not_read(tmp_path: Path) -> None:
    with (tmp_path / MANIFEST).open("wb") as file:
        file.truncate(1 << 40)
    with pytest.raises(ManifestError, match="larger than"):
        load_manifest(tmp_path)
