"""Tests of the host checks with missing prerequisites."""

import shutil
from collections import namedtuple
from pathlib import Path

import pytest

from tools.buildsystem import conda, doctor
from tools.buildsystem.doctor import CHECKS, BuildDirs, Finding, State
from tools.sandbox import Sandbox, SandboxError
from tools.vm.accel import Host

ROOT = Path(__file__).resolve().parents[2]
Usage = namedtuple("Usage", "free")


@pytest.fixture
def dirs(tmp_path: Path) -> BuildDirs:
    return BuildDirs(ROOT, tmp_path / "cache", tmp_path / "cache/store")


def without_programs(patch: pytest.MonkeyPatch, where: Path) -> None:
    patch.setenv("PATH", str(where))


def without_namespaces(patch: pytest.MonkeyPatch, where: Path) -> None:
    def refuse(*_: object, **__: object) -> None:
        raise SandboxError("cannot make a user namespace")

    patch.setattr(Sandbox, "run", refuse)


def without_space(patch: pytest.MonkeyPatch, where: Path) -> None:
    patch.setattr(shutil, "disk_usage", lambda _: Usage(19 * 10**9))


def without_kvm(patch: pytest.MonkeyPatch, where: Path) -> None:
    patch.setattr(doctor, "Host", lambda: Host(where / "kvm"))


def without_virtualisation(patch: pytest.MonkeyPatch, where: Path) -> None:
    for name in ("kvm", "cpuinfo"):
        (where / name).touch()
    patch.setattr(doctor, "Host", lambda: Host(where / "kvm", where / "cpuinfo"))


def without_mirror(patch: pytest.MonkeyPatch, where: Path) -> None:
    patch.setenv("STRAKE_MIRROR", str(where / "mirror"))


def without_index(patch: pytest.MonkeyPatch, where: Path) -> None:
    (where / "index").mkdir()
    patch.setenv("PIP_CONFIG_FILE", "/dev/null")
    patch.setenv("PIP_NO_INDEX", "1")
    patch.setenv("PIP_FIND_LINKS", str(where / "index"))


def without_conda_forge(patch: pytest.MonkeyPatch, where: Path) -> None:
    patch.setattr(conda, "_url", lambda package: (where / package).as_uri())


@pytest.mark.costly
@pytest.mark.parametrize(
    ("subject", "remove", "state", "detail", "hint"),
    [
        ("git", without_programs, State.MISSING, "no git", "install"),
        ("sandbox", without_namespaces, State.MISSING, "user namespace", "sysctl"),
        ("sandbox", without_namespaces, State.MISSING, "namespace", "apparmor_restrict"),
        ("disk", without_space, State.MISSING, "19 GB free", "XDG_CACHE_HOME"),
        ("KVM", without_kvm, State.SLOW, "does not exist", "firmware"),
        ("KVM", without_virtualisation, State.SLOW, "neither vmx nor svm", "use a host"),
        ("Debian packages", without_mirror, State.MISSING, "no longer has it", "strake lock"),
        ("Python packages", without_index, State.MISSING, "pip cannot download", "PIP_INDEX_URL"),
        ("conda packages", without_conda_forge, State.TESTS_ONLY, "conda-forge", "https_proxy"),
    ],
    ids=lambda value: getattr(value, "__name__", None),
)
def test_missing_prerequisites_are_reported(
    subject: str,
    remove: object,
    state: State,
    detail: str,
    hint: str,
    dirs: BuildDirs,
    monkeypatch: pytest.MonkeyPatch,
    tmp_path: Path,
) -> None:
    assert callable(remove)
    remove(monkeypatch, tmp_path)
    found = CHECKS[subject](dirs)
    assert found.state is state
    assert detail in found.detail and hint in found.hint


def test_a_warm_cache_needs_less_free_space(
    dirs: BuildDirs, monkeypatch: pytest.MonkeyPatch
) -> None:
    without_space(monkeypatch, dirs.cache)
    (dirs.cache / "pants").mkdir(parents=True)
    assert CHECKS["disk"](dirs) == Finding(State.GOOD, f"19 GB free for {dirs.cache}")
