import pytest

from release.manifest import Policy
from release.publishing.export import oci
from release.publishing.export.oci.testkit import export
from release.repository import DeltaGenerator, add
from release.testkit import NOW, ONE, TWO, make_release, make_repository, publish, with_arm64

ONLY_ARM = oci.Selection(without_architectures=frozenset({"x86-64"}))
ONLY_X86 = oci.Selection(without_architectures=frozenset({"arm64"}))


def delta(old, new, path):
    path.write_bytes(new.slot.name[-20:].encode())
    return "ab" * 32


def payloads(summary):
    names = (each.path.rpartition("/")[2] for each in summary.blobs if f"/{TWO}/" in each.path)
    return sorted(name.partition(".")[2] for name in names if not name.endswith(".json"))


def test_an_export_holds_all_architectures_or_one(tmp_path):
    repository = make_repository(tmp_path)
    for version in (ONE, TWO):
        release = make_release(tmp_path, version, repository.keys, with_arm64(version))
        add(repository, release, "alpha", Policy(), NOW, delta_generator=DeltaGenerator(delta))
    x86 = [f"from-{ONE}.difference", "strake.efi", "strake.raw.zst", "strake.root.erofs"]
    arm = [f"from-{ONE}.arm-difference", *(name.replace(".", "-arm64.", 1) for name in x86[1:])]
    assert payloads(export(repository, tmp_path / "both")) == sorted(x86 + arm)
    assert payloads(export(repository, tmp_path / "x86", ONLY_X86)) == x86
    assert payloads(export(repository, tmp_path / "arm", ONLY_ARM)) == arm
    updates = export(repository, tmp_path / "u", oci.Selection((), None, oci.installation_kinds()))
    assert payloads(updates) == sorted(name for name in x86 + arm if "raw" not in name)

    copy = export(repository, tmp_path / "copy", source=tmp_path / "arm")
    assert (payloads(copy), str(copy.filters["alpha"])) == (arm, "--arch arm64")
    with pytest.raises(oci.ExportError, match="no release of alpha for x86-64"):
        export(repository, tmp_path / "none", ONLY_X86, source=tmp_path / "arm")


def test_an_architecture_that_a_channel_lacks_is_refused(tmp_path):
    repository = make_repository(tmp_path)
    publish(repository, tmp_path, ONE)
    with pytest.raises(oci.ExportError, match="no release of alpha for arm64"):
        export(repository, tmp_path / "arm", ONLY_ARM)
