"""Tests of the global `--remote` options."""

import os
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

from cli import builds, remote
from cli.app import strake
from cli.command_table import command_name
from cli.commands.releases import reproduce
from tools.buildsystem.pants import BuildResult
from tools.remote.endpoint import Endpoint
from tools.remote.errors import RemoteError

URL = "grpcs://127.0.0.1:1"


def test_options_reach_pants(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("STRAKE_CALLER_DIR", str(tmp_path))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setenv("STRAKE_REMOTE_TOKEN_FILE", "token")
    seen: list[str] = []
    for module in ("cli.builds", "cli.commands.system.build"):
        monkeypatch.setattr(f"{module}.repo_root", lambda: tmp_path)
    monkeypatch.setattr(remote, "pants_options", lambda endpoint: (endpoint.dump(),))
    monkeypatch.setattr(
        builds.pants, "package", lambda *_, options: seen.extend(options) or BuildResult(())
    )
    args = ["--remote", URL, "--remote-ca=ca", "--remote-platform", "a=1, b=2", "build", "x:y"]
    assert CliRunner().invoke(strake, ["--remote-step-timeout=2h", *args]).exit_code == 0
    expected = Endpoint(
        URL, str(tmp_path / "ca"), str(tmp_path / "token"), ("a=1", "b=2"), step_timeout=7200.0
    )
    assert seen == [expected.dump()]
    assert remote.URL_ENV not in os.environ


def test_unusable_options_are_rejected() -> None:
    alone = CliRunner().invoke(strake, ["--remote-ca", "ca", "build"])
    assert alone.exit_code == 2 and "--remote-ca requires --remote" in alone.output
    malformed = CliRunner().invoke(strake, ["--remote", "builds:1", "build"])
    assert isinstance(malformed.exception, RemoteError)


def test_reproduce_stays_local(monkeypatch: pytest.MonkeyPatch) -> None:
    seen: list[Endpoint | None] = []
    monkeypatch.setattr(reproduce, "reproduce_release", lambda *_: seen.append(remote.configured()))
    done = CliRunner().invoke(strake, ["--remote", URL, "reproduce", "360.0.0"])
    assert seen == [None]
    assert f"note: building on this host, not on {URL}" in done.output


def test_command_name_skips_the_options(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "argv", ["strake", "--remote", URL, "--remote-ca=cut", "build"])
    assert command_name() == "build"
