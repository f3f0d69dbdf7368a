"""Tests for `tests.repository.rootfs.lint`, and a lint run over the real overlay."""

from pathlib import Path

import pytest

from services.lib.proc import run
from tests.repository.rootfs import lint
from tests.repository.rootfs.lint import PRESETS, SYSCTL, SYSUSERS, TMPFILES, UNITS, File
from tools.elf.policy import parse_policy
from tools.image.rootfs import config

ROOTFS = Path("os/rootfs")
OVERLAY = ROOTFS / "overlay"

SERVICE = "[Unit]\nDescription=x\n[Service]\nExecStart=/usr/lib/strake/run\n"
VALID = {
    "usr/lib/strake/run": File("#!/bin/sh\n", True),
    UNITS + "strake-x.service": File(SERVICE + "[Install]\nWantedBy=a.target\n", False),
    PRESETS + "10.preset": File("# all\nenable strake-x.service\ndisable *\n", False),
    SYSUSERS + "x.conf": File('g g 5\nu u 6:5 "U" /\nm u g\n', False),
    TMPFILES + "x.conf": File("d /a 0755 u g -\nf^ /b - - - - login.motd\n", False),
    SYSCTL + "x.conf": File("kernel.panic = 5\n", False),
}


def test_real_overlay_has_no_problems() -> None:
    assert lint.lint(lint.load(OVERLAY)) == []


def test_valid_overlay_has_no_problems() -> None:
    assert lint.lint(VALID) == []


@pytest.mark.parametrize(
    ("path", "text", "fragment"),
    [
        pytest.param("usr/bin/x", "#!/bin/sh\n", "executable bit does not", id="not-executable"),
        pytest.param(UNITS + "x.foo", "[Unit]\n", "unknown unit type", id="type"),
        pytest.param(UNITS + "x.target", "[Unit]\nA=b\n", "missing Description=", id="description"),
        pytest.param(UNITS + "x.timer", SERVICE, "[Service] is not valid", id="section"),
        pytest.param(
            UNITS + "x.service", SERVICE + "Restart\n", "not an assignment", id="assignment"
        ),
        pytest.param(
            UNITS + "x.service", SERVICE.replace("/run", "/go"), "/go, which is not", id="program"
        ),
        pytest.param(
            UNITS + "x.service.d/y.conf", "[Unit]\nAfter=strake-q.service\n", "no such", id="name"
        ),
        pytest.param(PRESETS + "2.preset", "enable strake-q.timer\n", "no such unit", id="preset"),
        pytest.param(PRESETS + "2.preset", "start x\n", "neither enable nor", id="preset-verb"),
        pytest.param(
            UNITS + "x.service", SERVICE + "[Install]\nWantedBy=a\n", "no preset", id="undecided"
        ),
        pytest.param(SYSUSERS + "y.conf", "u v -\n", "no fixed ID", id="no-id"),
        pytest.param(SYSUSERS + "y.conf", "g h 5\n", "used by both g and h", id="duplicate-id"),
        pytest.param(SYSUSERS + "y.conf", "m w g\n", "is not a user", id="member"),
        pytest.param(TMPFILES + "y.conf", "dir /a\n", "not a valid tmpfiles.d line", id="tmpfiles"),
        pytest.param(TMPFILES + "y.conf", "d /a 0755 nn g\n", "group nn", id="tmpfiles-user"),
        pytest.param(TMPFILES + "y.conf", "f^ /a - - - - k\n", "imports the", id="credential"),
        pytest.param(SYSCTL + "y.conf", "kernel.panic = 6\n", "set twice", id="sysctl-twice"),
        pytest.param(
            SYSCTL + "y.conf", "kernel.panic\n", "not a valid sysctl setting", id="sysctl"
        ),
    ],
)
def test_problems_are_found(path: str, text: str, fragment: str) -> None:
    (problem,) = lint.lint(VALID | {path: File(text, False)})
    assert problem.startswith(path)
    assert fragment in problem


SCRIPTS = [path for path, file in lint.load(OVERLAY).items() if file.text.startswith("#!/bin/sh")]


@pytest.mark.parametrize("path", SCRIPTS)
def test_scripts_have_valid_syntax(path: str) -> None:
    run(["sh", "-n", OVERLAY / path])


def test_tree_and_setuid_tables_parse() -> None:
    config.parse((ROOTFS / "tree.toml").read_text(), "tree.toml")
    assert parse_policy((ROOTFS / "setuid.toml").read_text(), "setuid.toml").setid
