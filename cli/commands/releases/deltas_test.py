"""Tests of deltas between small real releases: `promote` makes them, `verify` applies them."""

import json
from pathlib import Path
from uuid import UUID

import pytest
from click.testing import CliRunner, Result

from cli.app import strake
from cli.options.release_options import now
from release.manifest import Policy
from release.repository import Repository, add, promote, refresh
from release.testkit import ONE, THREE, TWO, bootable_files, make_keys, make_release
from release.workflows.cut.testkit import write_tar
from services.lib.disk import verity
from services.lib.release.version import Version
from services.update.testkit import minimal_uki
from tests.harness.programs import package_tree
from tools.image import slot_step
from tools.vm.programs import Programs

TEXT = "".join(f"line {number} of a program\n" for number in range(9000))
LIBRARIES = [f"usr/lib/x86_64-linux-gnu/{name}" for name in ("liblz4.so.1", "libxxhash.so.0")]


def files(
    directory: Path, version: Version, program: str, *, supports_deltas: bool = True
) -> dict[str, bytes]:
    """Return a release's root slot and UKI. It can apply deltas only if `supports_deltas`."""
    programs = Programs(package_tree("mkimage"))
    tar, slot = directory / f"{version}.tar", directory / f"{version}.slot"
    libraries = {path: (programs.root / path).read_bytes() for path in LIBRARIES if supports_deltas}
    write_tar(tar, {"usr/bin/program": program, "usr/bin/other": TEXT, **libraries})
    options = (f"-z{slot_step.COMPRESSION}", f"-C{slot_step.CLUSTER_SIZE}", "-Eztailpacking")
    fixed = ("-T0", "--all-time", f"-U{UUID(int=1)}", "--sort=path")
    programs.run("mkfs.erofs", "--quiet", *fixed, *options, "--tar=f", slot, tar)
    made = verity.append(slot, bytes(32), UUID(int=2))
    part = f"PARTUUID={made.partition_uuid}"
    line = (
        f"verity 1 {part} {part} 4096 4096 {made.data_blocks} {made.hash_start} sha256"
        f" {made.root_hash} {made.salt} strake.version={version}"
    )
    return {"strake.root.erofs": slot.read_bytes(), "strake.efi": minimal_uki(line)}


@pytest.fixture
def repository(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Repository:
    """Publish three releases in alpha and the first two in beta. The first cannot apply deltas."""
    monkeypatch.setenv("STRAKE_CALLER_DIR", str(tmp_path))
    monkeypatch.setenv("STRAKE_REPOSITORY", "repository")
    monkeypatch.setenv("STRAKE_KEYS", "keys")
    monkeypatch.setattr("cli.commands.releases.promote.boot_problems", lambda _: ())
    made = Repository(tmp_path / "repository", make_keys(tmp_path / "keys", now()))
    refresh(made, now())
    for version in (ONE, TWO, THREE):
        content = files(tmp_path, version, f"{version}\n{TEXT}", supports_deltas=version != ONE)
        release = make_release(tmp_path, version, made.keys, bootable_files(version) | content)
        add(made, release, "alpha", Policy(), now())
    for version in (ONE, TWO):
        promote(made, version, "alpha", "beta", now())
    return made


def call(*words: str) -> Result:
    return CliRunner().invoke(strake, words)


@pytest.mark.costly
def test_promote_publishes_a_delta(repository: Repository) -> None:
    done = call("promote", str(THREE), "alpha", "beta")
    assert done.exception is None, done.output
    assert f"generate delta from {TWO} to {THREE}, 1/2" in done.stderr
    assert f"skipped: {ONE} has another Debian, or cannot apply deltas" in done.stderr
    checked = call("verify", "repository", "--channel", "beta", "--newest", "--apply", "--json")
    assert checked.exception is None, checked.output
    (release,) = json.loads(checked.stdout)["releases"]
    (difference,) = release["differences"]
    assert difference["from"] == str(TWO)
    assert difference["size"] < 4096
    assert f"delta from {TWO}" in call("verify", "--channel", "beta", "--newest").stdout


@pytest.mark.costly
def test_nothing_is_published_if_a_delta_fails(repository: Repository) -> None:
    slot = next(repository.store.targets.glob(f"beta/{TWO}/*.strake.root.erofs"))
    slot.unlink()
    slot.write_bytes(bytes(8192))
    done = call("promote", str(THREE), "alpha", "beta")
    assert f"cannot generate the delta from {TWO} to {THREE}: " in str(done.exception)
    assert not (repository.store.targets / f"beta/{THREE}").exists()
