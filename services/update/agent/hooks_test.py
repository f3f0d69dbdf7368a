from __future__ import annotations

import time
from pathlib import Path

import pytest

from services.update.agent.hooks import HookError, drain, hook_timeout, hooks


def hook(directory: Path, name: str, text: str, mode: int = 0o755) -> Path:
    path = directory / name
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(mode)
    return path


def test_hooks_run_in_name_order(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    hook(tmp_path, "50-b", "echo second; echo third >&2")
    hook(tmp_path, "10-a", "echo first")
    hook(tmp_path, "20-notes", "exit 1", 0o644)
    (tmp_path / "30-off").symlink_to("/dev/null")
    (tmp_path / "40-directory").mkdir()
    drain(tmp_path)
    output = [line for line in capfd.readouterr().out.splitlines() if not line.startswith("drain")]
    assert output == ["first", "second", "third"]


def test_missing_directory_is_ignored(tmp_path: Path) -> None:
    drain(tmp_path / "missing")


def test_failing_hook_blocks_the_reboot(tmp_path: Path) -> None:
    hook(tmp_path, "10-busy", "echo still 3 jobs; exit 1")
    hook(tmp_path, "20-after", f"touch {tmp_path}/ran")
    with pytest.raises(HookError, match=r"10-busy blocked the reboot"):
        drain(tmp_path)
    assert not (tmp_path / "ran").exists()


def test_hanging_hook_times_out(tmp_path: Path) -> None:
    hook(tmp_path, "10-hangs", "# timeout: 1\nsleep 600")
    started = time.monotonic()
    with pytest.raises(HookError, match="timed out after 1 s"):
        drain(tmp_path)
    assert time.monotonic() - started < 60


@pytest.mark.parametrize(
    ("text", "seconds"),
    [
        ("true", 60),
        ("# Takes its time.\n# timeout: 300\ntrue", 300),
        ("# timeout: soon", 60),
        ("true\n# timeout: 300", 60),
    ],
)
def test_timeout_comment(tmp_path: Path, text: str, seconds: int) -> None:
    hook(tmp_path, "10-x", text)
    assert [hook_timeout(path) for path in hooks(tmp_path)] == [seconds]


def test_files_that_cannot_be_run_are_named(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    hook(tmp_path, "10-plain", "exit 1", 0o644)
    hook(tmp_path, ".10-plain.swp", "exit 1", 0o644)
    (tmp_path / "20-dangling").symlink_to("missing")
    (tmp_path / "30-off").symlink_to("/dev/null")
    drain(tmp_path)
    plain, dangling = capfd.readouterr().out.splitlines()
    assert "10-plain is skipped: it is not executable" in plain
    assert "20-dangling is skipped: it links to a file that does not exist" in dangling


@pytest.mark.parametrize("text", [b"echo hello\n", b"#!/bin/sh\r\ntrue\r\n"])
def test_script_without_a_usable_interpreter_blocks_the_reboot(tmp_path: Path, text: bytes) -> None:
    hook(tmp_path, "10-x", "").write_bytes(text)
    with pytest.raises(HookError, match="10-x blocked the reboot") as raised:
        drain(tmp_path)
    assert "#!/bin/sh" in raised.value.hint
