"""Test helpers that run commands against a small source tree with fake builds and boots."""

from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from cli.app import strake
from release.branding.brand.traces import ScanResult
from release.manifest import Manifest
from release.repository import Payload
from release.rules.result import Outcome
from release.workflows.cut.testkit import ROOT, FakeTree, make_tree
from release.workflows.qualify.execute import Setting, Tick, execute
from release.workflows.qualify.plan import Job
from release.workflows.qualify.verdict import Verdict
from services.lib.errors import StrakeError
from tools.buildsystem.pants import BuildResult
from tools.debian.lock import Lock
from tools.vm.programs import Programs

_WITH_ROOT = (
    "commands.system.brand",
    "builds",
    "commands.system.build",
    "options.image_variant",
    "commands.releases.channels",
    "commands.releases.promote",
    "commands.releases.refresh",
    "commands.releases.ci",
    "commands.releases.cut",
    "commands.releases.diff",
    "commands.releases.hotfix",
    "commands.system.product",
    "commands.releases.qualify",
    "commands.releases.reproduce_release",
    "options.completers",
    "options.key_services",
    "paths",
    "options.release_options",
)
"""The modules of `cli` whose `repo_root` must point to the small tree."""


def call(*args: str) -> Result:
    """Run a command, given the arguments that follow `./strake`."""
    return CliRunner().invoke(strake, args)


def ok(*args: object) -> Result:
    """Run a command that must succeed."""
    done = call(*map(str, args))
    if done.exit_code != 0:
        raise AssertionError((args, done.output)) from done.exception
    return done


def refusal(*args: str) -> str:
    """Run a command that must be refused, and return its error with the hint."""
    error = call(*args).exception
    if not isinstance(error, StrakeError):
        raise AssertionError(f"{args} was not refused") from error
    return error.render()


def small_tree(directory: Path, monkeypatch: pytest.MonkeyPatch) -> FakeTree:
    """Create a small source tree in `directory` and make the release commands use it."""
    made = make_tree(directory / "tree")

    def build(*targets: str, run: str = "") -> None:
        made.build(targets)

    for module in _WITH_ROOT:
        monkeypatch.setattr(f"cli.{module}.repo_root", lambda: made.root)
    monkeypatch.setattr("cli.commands.releases.cut.run_build", build)
    monkeypatch.setattr("cli.commands.releases.cut.make_packages", list)
    monkeypatch.setattr("cli.commands.releases.diff.run_build", build)
    for module in ("promote", "cut"):
        monkeypatch.setattr(
            f"cli.commands.releases.{module}.boot_problems", lambda _: made.boot_problems
        )
        monkeypatch.setattr(f"cli.commands.releases.{module}.generate_delta", _fake_delta)
    monkeypatch.setattr("cli.commands.releases.qualify.run_build", build)
    monkeypatch.setattr("release.workflows.qualify.runner.execute", partial(_fake_check, made))
    monkeypatch.setenv("STRAKE_CALLER_DIR", str(made.root))
    monkeypatch.setenv("XDG_CACHE_HOME", str(directory / "cache"))
    return made


def stub_slow_operations(monkeypatch: pytest.MonkeyPatch) -> None:
    """Replace downloads, builds and VM boots with stubs that succeed immediately."""

    def rebuild(tree: object, commit: str, manifest: Manifest, *rest: object) -> dict[str, str]:
        return {artifact.name: artifact.sha256 for artifact in manifest.artifacts}

    results: dict[str, object] = {
        "system.boot._run_interactive": None,
        "system.boot.vm_programs": Programs(Path("/")),
        "system.boot.build_disk": Path("dist"),
        "system.brand.find_traces": ScanResult(),
        "system.brand.lock_packages": Lock(0, (), (), {}),
        "system.brand.run_build": None,
        "system.build.run_build": BuildResult(()),
        "system.container.activate": None,
        "development.docs._outdated": {},
        "system.packages._lock": None,
    }
    for name, done in results.items():
        monkeypatch.setattr(f"cli.commands.{name}", lambda *_, done=done: done)
    monkeypatch.setattr("cli.commands.releases.reproduce_release.rebuild", rebuild)


def _fake_check(tree: FakeTree, job: Job, setting: Setting, directory: Path, tick: Tick) -> Verdict:
    """Really run the check `keys` and a brand's own checks, and fake all other checks.

    A faked check passes, except that `boot` fails if the test has set `tree.boot_problems`.
    """
    if job.own or job.name == "keys":
        return execute(job, replace(setting, root=ROOT), directory, tick)
    if job.name == "boot" and tree.boot_problems:
        return Verdict(Outcome.FAILED, "exit status 1", tree.boot_problems[0])
    return Verdict(Outcome.PASSED)


def _fake_delta(old: Payload, new: Payload, path: Path) -> str:
    """Write a fake delta, because the small tree's root slots contain no file system."""
    path.write_bytes(b"difference")
    return "cd" * 32
