"""Tests of when the merge-etc script starts Python, run on a fake system in a directory."""

import os
import re
from pathlib import Path

import pytest

from services.lib.proc import run

SCRIPT = Path("os/rootfs/overlay/usr/lib/strake/merge-etc")
UPPER = "state/etc/upper"


def write(root, path, text="x"):
    (root / path).parent.mkdir(parents=True, exist_ok=True)
    (root / path).write_text(text)


def boot(root):
    """Run the script and return the names of the programs that it would have started."""
    script = re.sub(r"(?<=[ =>])/(?=var/|state/|usr/|etc/|run/)", f"{root}/", SCRIPT.read_text())
    mocks = f"""
        getent() {{ echo getent >&2; [ ! -e {root}/user-missing ]; }}
        mountpoint() {{ :; }}
    """
    script = script.replace("exec timeout", "echo python >&2; :")
    return set(run(["sh", "-c", mocks + script]).stderr.decode().split())


@pytest.fixture
def root(tmp_path):
    write(tmp_path, "usr/lib/strake/etc.env", "release=one")
    write(tmp_path, "usr/lib/strake/etc.tar", "archive")
    write(tmp_path, "etc/ssl/certs/ca-certificates.crt")
    assert boot(tmp_path) == set()
    write(tmp_path, f"{UPPER}/machine-id")
    for stamp in (tmp_path / "var/lib/strake/etc").iterdir():
        os.utime(stamp, (1, 1))
    return tmp_path


def test_first_boot_stores_the_base(root):
    base = root / "var/lib/strake/etc/base.tar"
    assert (base.read_text(), base.stat().st_mode & 0o777) == ("archive", 0o600)


def test_ordinary_boot_starts_nothing(root):
    (root / "usr/local/share/ca-certificates").mkdir(parents=True)
    write(root, f"{UPPER}/hosts")
    assert boot(root) == set()


def test_added_account_is_checked_once_without_python(root):
    write(root, f"{UPPER}/passwd")
    assert [boot(root), boot(root)] == [{"getent"}, set()]


def test_missing_system_account_is_merged(root):
    write(root, f"{UPPER}/group")
    write(root, "user-missing")
    assert "python" in boot(root)


@pytest.mark.parametrize(
    ("path", "text"),
    [
        ("usr/lib/strake/etc.env", "release=two"),
        ("var/lib/strake/etc/release", ""),
        ("etc/ssl/certs/ca-certificates.crt", ""),
        (f"{UPPER}/ssl/certs/own.pem", "x"),
        (f"{UPPER}/ca-certificates.conf", "x"),
        (f"{UPPER}/pki/ca-trust/source/anchors/own.pem", "x"),
        ("usr/local/share/ca-certificates/own.crt", "x"),
    ],
)
def test_changed_input_is_merged(root, path, text):
    write(root, path, text)
    assert boot(root) == {"python"}
    assert "strakectl etc merge" in (root / "run/strake/etc/notes").read_text()


def test_volatile_state_needs_nothing(root):
    write(root, "usr/lib/strake/etc.env", "release=two")
    write(root, "run/strake/volatile")
    assert boot(root) == set()
