import json
from pathlib import Path

import pytest

from services.lib.release.architectures import ARM64, X86_64
from tools.vm import Image, Options, Programs, VmError, launched
from tools.vm.spec import QemuFds, Uefi, VmSpec, qemu_argv


def image(directory, **facts):
    (directory / "disk.raw").touch()
    (directory / "image.json").write_text(json.dumps(facts))
    return Image.load(directory)


def test_the_architecture_comes_from_the_image(tmp_path):
    assert image(tmp_path).architecture == X86_64
    assert image(tmp_path, architecture="arm64").architecture == ARM64
    with pytest.raises(VmError, match="is for riscv64"):
        image(tmp_path, architecture="riscv64")


@pytest.mark.parametrize(
    ("option", "word"),
    [({"accel": "kvm"}, "KVM"), ({"bios": True}, "BIOS"), ({"tpm": True}, "TPM")],
)
def test_impossible_settings_are_refused_before_anything_starts(
    option, word, tmp_path, monkeypatch
):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    machine = launched(image(tmp_path, architecture="arm64"), Options(**option), Programs(tmp_path))
    with pytest.raises(VmError, match=word), machine:
        pass


def test_the_board_has_no_parts_of_a_pc():
    spec = VmSpec("t", Uefi(Path("code"), Path("vars")), architecture=ARM64, display=True)
    line = " ".join(qemu_argv(spec, QemuFds(3, 4)))
    assert "-machine virt," in line
    assert not [part for part in ("q35", "ICH9", "VGA", "qemu64") if part in line]
