"""Tests for the shell code that unlocks and encrypts STATE, with a file as the partition."""

import os
import subprocess
from pathlib import Path

import pytest

SCRIPTS = Path("os/rootfs/overlay/usr/lib/strake")
HEADER = b"LUKS\xba\xbe".ljust(4 << 20, b"h")
MARKED = b"to be encrypted".ljust(5 << 20, b"\0")


def shell(root, script, end, code, stdin=None):
    """Run code after the functions of a script, with its paths below `root`."""
    text = (SCRIPTS / script).read_text().split(end)[0].replace("/dev/null", "NULL")
    for path in ("/boot", "/dev/", "/run/", "/sys/", "/usr/lib/strake/"):
        text = text.replace(path, f"{root}{path}")
    for directory in ("boot/EFI/Linux", "dev", "run/strake/crypt", "usr/lib/strake"):
        (root / directory).mkdir(parents=True, exist_ok=True)
    for name in ("mkfs.ext4", "e2fsck", "erase", "give-up"):
        mock = root / "usr/lib/strake" / name
        mock.write_text(f'#!/bin/sh\necho {name} >>{root}/calls\n[ {name} != "$FAILS" ]\n')
        mock.chmod(0o755)
    prelude = f"PATH={root}/usr/lib/strake:$PATH; export FAILS; umount() {{ :; }}"
    argv = ["sh", "-c", f"{text.replace('NULL', '/dev/null')}\n{prelude}\n{code}"]
    return subprocess.run(argv, cwd=root, stdin=stdin, capture_output=True, text=True, timeout=30)


def crypt_state(root, code):
    return shell(root, "crypt-state", "\ncase $1 in\nbind", f"mount() {{ :; }}\n{code}")


def write(root, name, content=b""):
    (root / name).parent.mkdir(parents=True, exist_ok=True)
    (root / name).write_bytes(content)


@pytest.mark.parametrize(
    ("content", "found"),
    [(HEADER, ""), (MARKED, ""), (bytes(8192), "crypto_LUKS")],
    ids=["locked", "being-encrypted", "only-the-second-header"],
)
def test_a_locked_state_is_neither_formatted_nor_checked(tmp_path, content, found):
    write(tmp_path, "dev/state", content)
    code = f"""find_partition() {{ device=state; }}; mount() {{ false; }}
    crypt_state() {{ false; }}; blkid() {{ echo {found}; }}; open_state || echo "$reason" """
    result = shell(tmp_path, "preinit", "\nmount -aT", code)
    assert "is encrypted and cannot be unlocked" in result.stdout
    assert not (tmp_path / "calls").exists()


@pytest.mark.parametrize("fails", ["erase", "mkfs.ext4", "tar", "umount"])
def test_an_interrupted_encryption_keeps_the_marker_and_the_staged_files(tmp_path, fails):
    write(tmp_path, "state", MARKED)
    write(tmp_path, "boot/state.luks", HEADER + b"files")
    mocks = """cryptsetup() { :; }; unlock_as() { :; }
    tar() { [ "$FAILS" != tar ]; }; umount() { [ "$FAILS" != umount ]; }"""
    assert crypt_state(tmp_path, f"{mocks}; FAILS={fails}; unlock state").returncode
    assert (tmp_path / "state").read_bytes() == MARKED
    assert crypt_state(tmp_path, f"{mocks}; unlock state").returncode == 0
    assert (tmp_path / "state").read_bytes() == HEADER.ljust(len(MARKED), b"\0")
    assert not (tmp_path / "boot/state.luks").exists()


def test_a_reset_from_the_esp_needs_no_key(tmp_path):
    write(tmp_path, "state", HEADER)
    write(tmp_path, "boot/start-over")
    result = crypt_state(tmp_path, "unlock_as() { echo asked; }; unlock state")
    assert (result.returncode, result.stdout) == (1, "")
    assert (tmp_path / "calls").read_text() == "give-up\n"
    assert not (tmp_path / "boot/start-over").exists()


@pytest.mark.parametrize(
    ("counter", "releases", "reboots"),
    [("+2-1", 2, True), ("+0-3", 2, True), ("+0-4", 2, False), ("+0-1", 2, False),
     ("", 2, False), ("+2-1", 1, False)],
)  # fmt: skip
def test_only_a_release_on_trial_stops_waiting_for_the_key(tmp_path, counter, releases, reboots):
    for number in range(releases):
        write(tmp_path, f"boot/EFI/Linux/{number}.efi")
    if counter:
        value = b"\6\0\0\0" + f"\\EFI\\Linux\\a_1.0.0{counter}.efi\0".encode("utf-16-le")
        write(tmp_path, "sys/firmware/efi/efivars/LoaderBootCountPath-4a67", value)
    assert (crypt_state(tmp_path, "can_fall_back").returncode == 0) == reboots


def test_releases_that_cannot_unlock_state_are_removed(tmp_path):
    write(tmp_path, "request/policy-key.pem", b"BEGIN\ncommon\nours\nEND\n")
    ukis = {
        "good": b'strake.version=1\nours\n\0"pkfp"',
        "old": b"strake.version=1",
        "unsigned": b"strake.version=1\nours\n",
        "other-key": b'strake.version=1\ntheirs\n"pkfp"',
        "foreign": b"another system",
    }
    for name, content in ukis.items():
        write(tmp_path, f"boot/EFI/Linux/{name}.efi", content)
    assert crypt_state(tmp_path, "request=request; remove_other_releases").returncode == 0
    assert sorted(path.stem for path in tmp_path.rglob("*.efi")) == ["foreign", "good"]


def test_a_recovery_key_may_be_typed_in_capitals_without_dashes(tmp_path):
    write(tmp_path, "dev/urandom", bytes(range(32)))
    code = """stty() { :; }; right=$(new_recovery_key); echo "$right"
    open() { [ "$(cat)" = "$right" ]; }
    printf 'wrong\\n\\n%s\\n' "$(echo "$right" | tr -d - | tr a-z A-Z)" | ask state"""
    output = crypt_state(tmp_path, code).stdout
    assert [len(part) for part in output.splitlines()[0].split("-")] == [8] * 8
    assert output.count("does not unlock") == 1
    assert (tmp_path / "run/strake/crypt/opened").exists()


def test_every_tpm_token_is_tried(tmp_path):
    write(tmp_path, "dev/tpmrm0")
    code = """cryptsetup() { printf "  %s: systemd-%s\\n" 0 recovery 1 tpm2 12 tpm2; }
    open() { echo "$*"; [ "$3" = 12 ]; }; unseal state disk"""
    result = crypt_state(tmp_path, code)
    tokens = ("", "--token-id 1 ", "--token-id 12 ")
    assert result.stdout.splitlines() == [f"--token-only {token}disk state" for token in tokens]
    assert result.returncode == 0


def test_ctrl_d_does_not_end_the_prompt(tmp_path):
    keyboard, terminal = os.openpty()
    try:
        os.write(keyboard, b"\x04right\n")
        code = 'sleep() { :; }; open() { [ "$(cat)" = right ]; }; ask state'
        shell(tmp_path, "crypt-state", "\ncase $1 in\nbind", code, stdin=terminal)
    finally:
        os.close(keyboard)
        os.close(terminal)
    assert (tmp_path / "run/strake/crypt/opened").exists()
