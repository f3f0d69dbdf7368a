"""Runs docs/release/first-release.md line by line. Only builds and machines are faked."""

import json
import re
import shlex
import subprocess
from pathlib import Path

import pytest

from cli.testkit import call, small_tree, stub_slow_operations
from release.publishing.serve import PageSettings, Server
from release.publishing.serve.watch import BackgroundVerifier

PAGE = Path(__file__).resolve().parents[1] / "docs/release/first-release.md"
_CODE_BLOCK = re.compile(r"^```sh (?:first|second|third)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
_COMMAND = re.compile(r"^[^\n]*<<'END'\n.*?^END$|^[^\n]+$", re.MULTILINE | re.DOTALL)


def _at_any_port(
    path: Path, watch: BackgroundVerifier, host: str, port: int, look: PageSettings
) -> Server:
    return Server(path, watch, host, 0, look)


def _lines() -> list[str]:
    """Return the commands that the page has the reader type on the host."""
    blocks = _CODE_BLOCK.findall(PAGE.read_text("utf-8"))
    return [line for block in blocks for line in _COMMAND.findall(block)]


def test_a_newcomer_gets_to_a_stable_release(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    tree = small_tree(tmp_path, monkeypatch)
    stub_slow_operations(monkeypatch)
    tree.name = "acme"
    monkeypatch.setattr("cli.commands.releases.serve.Server", _at_any_port)
    monkeypatch.setattr("release.publishing.serve.Server.serve_forever", lambda _: None)
    monkeypatch.setenv("HOME", str(tmp_path))
    bin_ = tmp_path / "bin"
    bin_.mkdir()
    asked = 'echo "$0 $@" >>"$HOME/asked"'
    # Fake these programs, so that the test never touches real systemd timers.
    for program, does in {"systemctl": asked, "loginctl": asked, "id": "echo 1000"}.items():
        (bin_ / program).write_text(f"#!/bin/sh\n{does}\n")
        (bin_ / program).chmod(0o755)
    monkeypatch.setenv("PATH", f"{bin_}:/usr/bin:/bin")
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))

    for line in _lines():
        command, _, rest = line.partition(" | ")
        output = None
        if command.startswith("./strake "):
            done = call(*shlex.split(command)[1:])
            assert done.exit_code == 0, (line, done.output, done.exception)
            command, output = rest, done.stdout
        if command:
            subprocess.run(command, shell=True, cwd=tree.root, input=output, text=True, check=True)

    held = json.loads(call("channels", "--brand", "acme", "--json").stdout)["channels"]
    assert len(held["stable"]["releases"]) == len(held["alpha"]["releases"]) == 1
    assert "--user enable --now refresh-acme.timer" in (tmp_path / "asked").read_text()
    assert (tmp_path / "config/systemd/user/refresh-acme.timer").is_file()
