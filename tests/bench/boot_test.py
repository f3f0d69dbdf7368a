import dataclasses
from pathlib import Path
from typing import Any

import pytest

from tests.bench import boot as bench
from tests.bench import commands
from tools.vm.check import BootReport
from tools.vm.launch import Options
from tools.vm.programs import Programs

GOOD = BootReport("1", "uefi", "tcg", "10", 512, 2, login=12.0, memory_available=440.0)
LOG = "[    1.50] preinit: looking for settings\n[    1.58] preinit: looked for settings\n"
TIMES = {"python3 -c pass": [0.5, 0.25, 0.25], "strakectl status": [2.0, 1.75, 1.5]}

RATIO = "power-on to login, relative to baseline"
FAILED = dataclasses.replace(GOOD, login=None, memory_available=None, problems=("panic",))


def measured(
    monkeypatch: pytest.MonkeyPatch,
    directory: Path,
    reports: list[BootReport],
    baseline_reports: list[BootReport] | None = None,
    booted: list[Path] | None = None,
) -> dict[str, tuple[float, bool | None]]:
    """Run two rounds with canned boot reports, appending each image's directory to `booted`."""
    baseline = directory / "baseline"
    queues = {directory: iter(reports), baseline: iter(baseline_reports or ())}

    def boot(image: Path, options: Options, *_args: Any, **_kwargs: Any) -> BootReport:
        if booted is not None:
            booted.append(image)
        return dataclasses.replace(next(queues[image]), memory=options.memory)

    monkeypatch.setattr(bench, "boot_check", boot)
    monkeypatch.setattr(bench, "_search_log", lambda *_: LOG)
    monkeypatch.setattr(bench, "_command_rows", lambda *_: commands.rows(TIMES))
    (directory / "disk.raw.zst").touch()
    (directory / "root.slot").write_bytes(bytes(1_000_000))
    programs = Programs(Path("/"))
    rows = bench.rows(directory, programs, 2, baseline=baseline if baseline_reports else None)
    return {row.name: (row.value, row.met) for row in rows}


def test_all_rows_are_reported(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    slower = dataclasses.replace(GOOD, login=16.0, memory_available=430.0)
    assert measured(monkeypatch, tmp_path, [GOOD, GOOD, slower, slower, *[GOOD] * 4]) == {
        "power-on to login, UEFI": (14.0, None),
        "idle memory, UEFI": (77.0, True),
        "problems, UEFI": (0.0, True),
        "power-on to login, direct kernel": (12.0, None),
        "idle memory, direct kernel": (72.0, None),
        "problems, direct kernel": (0.0, True),
        "login delay from a ten-key cloud-config": (2.0, None),
        "idle memory added by the cloud-config": (5.0, None),
        "problems with the cloud-config": (0.0, True),
        "datasource search, none present": (80.0, None),
        "strakectl status, beside python3 -c pass": (7.0, None),
        "problems with 96 MiB, direct kernel": (0.0, True),
        "problems with 128 MiB, UEFI": (0.0, True),
        "root slot": (1.0, True),
    }


def test_metal_has_a_target_of_its_own(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    report = dataclasses.replace(GOOD, memory_available=412.0)
    monkeypatch.setattr(bench, "boot_check", lambda *_, **__: report)
    monkeypatch.setattr(bench, "_command_rows", lambda *_: [])
    (tmp_path / "root.slot").write_bytes(bytes(300_000))
    (tmp_path / "strake.efi").write_bytes(bytes(100_000))
    rows = bench.metal_rows(tmp_path, Programs(Path("/")))
    assert {row.name: (row.measured, row.goal) for row in rows} == {
        "power-on to login, UEFI": ("12.0 s", ""),
        "idle memory, UEFI": ("100.0 MiB", "target 105 MiB: met"),
        "problems, UEFI": ("0", "limit 0: met"),
        "root slot": ("0.3 MB", ""),
        "UKI": ("0.1 MB", ""),
    }


def test_a_failed_boot_is_reported(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    rows = measured(monkeypatch, tmp_path, [*[FAILED, GOOD, GOOD] * 2, FAILED, GOOD])
    assert "power-on to login, UEFI" not in rows
    assert rows["problems, UEFI"] == (1.0, False)
    assert rows["problems with 96 MiB, direct kernel"] == (1.0, False)


@pytest.mark.parametrize(("login", "expected"), [(9.6, (1.25, True)), (8.0, (1.5, False))])
def test_login_time_is_limited_relative_to_the_baseline(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, login: float, expected: tuple[float, bool]
) -> None:
    baseline = [dataclasses.replace(GOOD, login=login)] * 2
    booted: list[Path] = []
    rows = measured(monkeypatch, tmp_path, [GOOD] * 8, baseline, booted)
    assert rows[RATIO] == expected
    assert rows["baseline boots without a login"] == (0.0, True)
    assert booted[:8] == [tmp_path / "baseline", tmp_path, tmp_path, tmp_path] * 2


def test_a_baseline_that_does_not_boot_fails_the_benchmark(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    rows = measured(monkeypatch, tmp_path, [GOOD] * 8, [FAILED] * 2)
    assert RATIO not in rows
    assert rows["baseline boots without a login"] == (2.0, False)
