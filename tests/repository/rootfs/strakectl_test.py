"""The help, the suggestions and the completion of the launcher `strakectl`."""

import re
import sys
from pathlib import Path

import pytest

from services.lib.proc import run

OVERLAY = Path("os/rootfs/overlay")
MODULE = """
import argparse, sys
parser = argparse.ArgumentParser(sys.argv[1])
commands = parser.add_subparsers(metavar="COMMAND")
commands.add_parser("recovery-key", help="a long name").add_argument("-o", "--output")
commands.add_parser("restore", help="a short name")
parser.parse_args([word for word in sys.argv[2:] if word in ("recovery-key", "--help")])
print(*sys.argv[1:])
"""


@pytest.fixture
def shell(tmp_path):
    script = (OVERLAY / "usr/bin/strakectl").read_text()
    programs = {
        "strakectl": re.sub("/usr/lib/(strake/)?", f"{tmp_path}/", script),
        "python3": f'#!/bin/sh\nexec "{sys.executable}" "$@"',
        "run-command": f"#!/usr/bin/env python3{MODULE}",
        "os-release": 'IMAGE_VERSION="400.0.0"',
        "id": "#!/bin/sh\necho 1000",  # A reset that starts by mistake must be refused.
    }
    for name, text in programs.items():
        (tmp_path / name).write_text(text)
        (tmp_path / name).chmod(0o755)
    env = {"PATH": f"{tmp_path}:/usr/bin:/bin"}
    return lambda line: run(["bash", "--norc", "-c", line], env=env, check=False)


def test_every_listed_command_has_its_own_help(shell):
    listing = shell("strakectl --help").text
    names = re.findall(r"(?m)^  ([a-z][a-z-]+) ", listing)
    assert len(names) > 20 and max(map(len, listing.splitlines())) <= 80
    for name in names:
        done = shell(f"strakectl help {name}")
        assert (done.returncode, done.text[:6]) == (0, "usage:") and done.text != listing, name


@pytest.mark.parametrize(
    ("typed", "printed"),
    [
        ("--version", "strakectl 400.0.0"),
        ("diff", "services.update.ctl diff"),
        ("reset --yes --help", "usage: strakectl reset [-h] [--yes]"),
    ],
)
def test_a_spelling_reaches_its_command(shell, typed, printed):
    assert shell(f"strakectl {typed}").text.splitlines()[0] == printed


@pytest.mark.parametrize(
    ("typed", "error"),
    [
        ("stauts", "no such command 'stauts'. Did you mean 'status'?"),
        ("upgrade", "no such command 'upgrade'. Did you mean 'update'?"),
        ("xyzzy", "no such command 'xyzzy'"),
        ("restart", "no such command 'restart'. Did you mean 'systemctl reboot'?"),
        ("reset --yes now", "unexpected arguments: --yes now"),
    ],
)
def test_a_slip_gets_an_error_and_a_hint(shell, typed, error):
    done = shell(f"strakectl {typed}")
    message, hint = done.stderr.decode().splitlines()
    assert (done.returncode, message, hint[:5]) == (2, f"error: {error}", "hint:")


@pytest.mark.parametrize(
    ("typed", "offered"),
    [
        ("strakectl h", "health history"),
        ("sudo strakec", "strakectl"),
        ("sudo strakectl etc ''", "recovery-key restore"),
        ("strakectl etc recovery-key file --", "--help --output"),
        ("strakectl etc recovery-key ''", ""),
        ("strakectl reset --yes --y", "--yes"),
        ("sudo cat h", ""),
    ],
)
def test_bash_completes_commands_and_options(shell, typed, offered):
    done = shell(
        f". {OVERLAY}/usr/lib/strake/strakectl-completion; COMP_WORDS=({typed})\n"
        'COMP_CWORD=$((${#COMP_WORDS[@]} - 1)); _strakectl_complete; echo "${COMPREPLY[@]}"'
    )
    assert (done.text.strip(), done.stderr) == (offered, b"")
