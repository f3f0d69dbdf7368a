"""Boot counting on a machine with a BIOS gives the file names that systemd-boot gives."""

import subprocess
from pathlib import Path

import pytest

from tools.image.boot import bios

SCRIPT = Path("os/rootfs/overlay/usr/lib/strake/boot-count")


class Esp:
    def __init__(self, root: Path, entries: list[str], attempts: list[str]) -> None:
        self.root, self.environment = root, root / "boot/loader/bios.env"
        for directory in ("boot/EFI/Linux", "boot/loader", "run/strake"):
            (root / directory).mkdir(parents=True)
        for name in entries:
            (root / "boot/EFI/Linux" / name).touch()
        variables = {"attempts": " " + " ".join(attempts)} if attempts else {}
        self.environment.write_bytes(bios.environment_block(variables))

    def run(self, *arguments: str) -> list[str]:
        text = SCRIPT.read_text()
        for path in ("=/boot/", "=/run/", "=/sys/"):
            text = text.replace(path, f"={self.root}{path[1:]}")
        text = text.replace("/usr/lib/systemd/systemd-bless-boot good", f"touch {self.root}/good")
        subprocess.run(["sh", "-c", text, "boot-count", *arguments], check=True)
        return sorted(path.name for path in (self.root / "boot/EFI/Linux").iterdir())

    @property
    def is_counted(self) -> bool:
        return (self.root / "run/strake/boot-count").exists()


@pytest.mark.parametrize(
    ("name", "attempts", "expected"),
    [
        ("os_2.0.0+3.efi", 1, "os_2.0.0+2-1.efi"),
        ("os_2.0.0+3.efi", 3, "os_2.0.0+0-3.efi"),
        ("os_2.0.0+2-1.efi", 1, "os_2.0.0+1-2.efi"),
        ("os_2.0.0+0.efi", 1, "os_2.0.0+0-1.efi"),
        ("os_2.0.0+0-9.efi", 2, "os_2.0.0+0-11.efi"),
    ],
)
def test_a_counted_boot_is_renamed_and_marked_good(
    tmp_path: Path, name, attempts, expected
) -> None:
    esp = Esp(tmp_path, ["os_1.0.0.efi", name], [name] * attempts)
    assert esp.run("record", name) == ["os_1.0.0.efi", expected]
    assert esp.environment.read_bytes() == bios.environment_block({})
    for _ in range(2):
        assert esp.run("good") == ["os_1.0.0.efi", "os_2.0.0.efi"]


def test_the_old_release_records_the_attempts_of_one_that_never_started(tmp_path: Path) -> None:
    esp = Esp(tmp_path, ["os_1.0.0.efi", "os_2.0.0+3.efi"], ["os_2.0.0+3.efi"] * 3)
    assert esp.run("record", "os_1.0.0.efi") == ["os_1.0.0.efi", "os_2.0.0+0-3.efi"]
    assert not esp.is_counted


def test_attempts_from_before_a_power_failure_are_not_counted_twice(tmp_path: Path) -> None:
    esp = Esp(tmp_path, ["os_2.0.0+2-1.efi"], ["os_2.0.0+3.efi", "os_2.0.0+2-1.efi"])
    assert esp.run("record", "os_2.0.0+2-1.efi") == ["os_2.0.0+1-2.efi"]
    assert esp.is_counted


@pytest.mark.parametrize(
    ("selected", "is_blessed"),
    [("os_2.0.1.efi", True), ("OS_2.0.1.efi", True), ("os_2.0.10.efi", False), (None, True)],
)
def test_a_uki_that_the_shim_could_not_load_is_not_marked_good(
    tmp_path: Path, selected, is_blessed
) -> None:
    esp, variables = Esp(tmp_path, [], []), tmp_path / "sys/firmware/efi/efivars"
    variables.mkdir(parents=True)
    values = {"BootCountPath": "\\EFI\\Linux\\OS_2.0.1+0-1.efi", "EntrySelected": selected}
    for name, value in values.items():
        if value:
            data = b"\6\0\0\0" + f"{value}\0".encode("utf-16-le")
            (variables / f"Loader{name}-4a67").write_bytes(data)
    esp.run("good")
    assert (tmp_path / "good").exists() == is_blessed
