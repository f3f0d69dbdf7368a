"""Tests of the files on the ESP of a new disk."""

from __future__ import annotations

from pathlib import Path

import pytest

from services.lib.secureboot import testkit
from tools.image.disk_step import BOOT_TRIES, esp_files
from tools.sandbox.guest import Step

DATA = Path("os/image")


def esp(folder: Path, *, signs_shim: bool = True) -> dict[str, Path]:
    inputs = {name: DATA / name for name in ("loader.conf", "startup.nsh")}
    inputs |= {name: folder / name for name in ("uki", "bios")}
    (folder / "build").mkdir()
    inputs["uki"].mkdir()
    (folder / "uki/strake.efi").write_bytes(testkit.uki(testkit.boot_files(signs_shim=signs_shim)))
    step = Step("image", {}, inputs, {}, (), folder / "out", folder / "build", epoch=0, jobs=1)
    return esp_files(step, "acme_1.0.0")


def test_uki_name_has_a_boot_counter(tmp_path: Path) -> None:
    assert f"EFI/Linux/acme_1.0.0+{BOOT_TRIES}.efi" in esp(tmp_path)


@pytest.mark.parametrize("signs_shim", [True, False])
def test_the_first_program_is_always_signed_by_the_brand(tmp_path: Path, signs_shim: bool) -> None:
    sources, files = esp(tmp_path, signs_shim=signs_shim), testkit.boot_files(signs_shim=signs_shim)
    first = sources["EFI/BOOT/BOOTX64.EFI"].read_bytes()
    assert first == (files.shim if signs_shim else files.loader)
    assert ("EFI/BOOT/grubx64.efi" in sources) == signs_shim
    assert "loader/keys/with-microsoft/db.auth" in sources
    assert not any("/auto/" in path for path in sources)


def test_uefi_shell_reboots_only_if_a_boot_loader_exists(tmp_path: Path) -> None:
    files = esp(tmp_path)
    script = files["startup.nsh"].read_text(encoding="ascii")
    lines = [line.strip() for line in script.splitlines() if not line.startswith("#")]
    condition = next(line for line in lines if line.startswith("if exist "))
    assert condition.split(":\\")[1].removesuffix(" then").replace("\\", "/") in files
    assert lines.index(condition) < lines.index("reset") < lines.index("endif")
