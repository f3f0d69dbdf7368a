import json
import subprocess

import pytest
from click.testing import CliRunner

from cli.commands.development import clean
from services.lib.runtime import locks

RESULTS = {
    "clone/dist/os.image/strake/disk.raw",
    "clone/dist/.removing-os.rootfs/root.tar",
    "cache/pants/store/files/0",
    "cache/named/strake/tools/ab/etc/ssl/a.pem",
    "cache/products/ab/dist/os.image/disk.raw",
}
COSTLY = {"cache/named/strake/kept/ab/vmlinuz", "cache/named/strake/store/sha256/ab/ab"}
PRECIOUS = {
    "clone/dist/repository/targets/disk.raw",
    "clone/dist/repository-acme/targets/disk.raw",
    "clone/dist/qualification/result.json",
    "clone/dist/os.example.org/notes",
    "clone/dist/test/metadata/timestamp.json",
    "clone/dist/os.metal/mine/keyring.toml",
    "clone/os/image/BUILD",
    "clone/os/kernel/BUILD",
    "clone/os/metal/BUILD",
    "clone/dist/python/secure-boot.key",
    "cache/products/ab/os/image/BUILD",
    "cache/trust/ab/root.json",
    "cache/vm/default/disk.qcow2",
    "elsewhere/file",
}


@pytest.fixture
def home(tmp_path, monkeypatch):
    for name in RESULTS | COSTLY | PRECIOUS:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text("x")
    for link in ("os.kernel", "os.image/link"):
        (tmp_path / "clone/dist" / link).symlink_to(tmp_path / "elsewhere")
    (tmp_path / "cache/named/strake/tools/ab").chmod(0o555)
    monkeypatch.setattr(clean, "repo_root", lambda: tmp_path / "clone")
    monkeypatch.setattr(clean, "cache_dir", lambda: tmp_path / "cache")
    return tmp_path


def files(home):
    return {str(path.relative_to(home)) for path in home.rglob("*") if path.is_file()}


@pytest.mark.parametrize(
    ("options", "kept"),
    [([], COSTLY), (["--all"], set()), (["--all", "--dry-run"], RESULTS | COSTLY)],
)
def test_only_what_a_build_can_make_again_is_deleted(home, options, kept):
    done = CliRunner().invoke(clean.clean, ["--json", *options], catch_exceptions=False)
    assert files(home) == PRECIOUS | kept
    assert f"{home}/clone/dist/os.image" in json.loads(done.stdout)["paths"]
    assert f"kept {home}/clone/dist/test," in done.stderr


def test_nothing_is_deleted_during_a_build(home):
    with locks.held(home / "cache/pants/store", shared=True):
        assert "Pants is using" in str(CliRunner().invoke(clean.clean).exception)
    assert files(home) >= RESULTS


def test_nothing_is_deleted_while_a_program_from_the_cache_runs(home):
    argv = [home / "cache/named/strake/tools/ab/qemu", "-c", "echo; read line"]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(argv, executable="/bin/sh", **pipes) as process:
        process.stdout.readline()
        assert f"process {process.pid} " in str(CliRunner().invoke(clean.clean).exception)
    assert files(home) >= RESULTS
