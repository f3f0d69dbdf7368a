"""Tests of the files on the ESP of a new disk."""

from __future__ import annotations

from pathlib import Path

from tools.image.disk_step import BOOT_TRIES, esp_files
from tools.sandbox.guest import Step

DATA = Path("os/image")


def esp(folder: Path) -> dict[str, Path]:
    inputs = {name: DATA / name for name in ("loader.conf", "startup.nsh")}
    inputs |= {name: folder / name for name in ("uki", "bios")}
    (folder / "build").mkdir()
    step = Step("image", {}, inputs, {}, (), folder / "out", folder / "build", epoch=0, jobs=1)
    return esp_files(step, "acme_1.0.0")


def test_uki_name_has_a_boot_counter(tmp_path: Path) -> None:
    assert f"EFI/Linux/acme_1.0.0+{BOOT_TRIES}.efi" in esp(tmp_path)


def test_uefi_shell_reboots_only_if_a_boot_loader_exists(tmp_path: Path) -> None:
    files = esp(tmp_path)
    script = files["startup.nsh"].read_text(encoding="ascii")
    lines = [line.strip() for line in script.splitlines() if not line.startswith("#")]
    condition = next(line for line in lines if line.startswith("if exist "))
    assert condition.split(":\\")[1].removesuffix(" then").replace("\\", "/") in files
    assert lines.index(condition) < lines.index("reset") < lines.index("endif")
