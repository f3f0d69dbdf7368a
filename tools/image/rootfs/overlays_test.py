import pytest

from services.lib.release.architectures import ARM64, X86_64
from tools.image.errors import TreeError
from tools.image.rootfs import overlays

FOR_X86_64, FOR_ARM64 = (b"\x7fELF" + bytes(14) + machine for machine in (b"\x3e\0", b"\xb7\0"))


def write(path, data):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(data)


def contents(directory, architecture):
    nodes = overlays.read(directory, directory / "overlay", architecture, "brand")
    return {node.path: node.blob.read() for node in nodes if node.blob}


def test_a_program_for_x86_64_must_be_replaced_on_arm64(tmp_path):
    write(tmp_path / "overlay/usr/bin/agent", FOR_X86_64)
    write(tmp_path / "overlay/etc/agent.conf", b"shared")
    with pytest.raises(TreeError, match="x86-64 files: /usr/bin/agent$") as error:
        contents(tmp_path, ARM64)
    assert "arm64/overlay" in error.value.hint
    write(tmp_path / "arm64/overlay/usr/bin/agent", FOR_ARM64)
    assert contents(tmp_path, ARM64) == {"usr/bin/agent": FOR_ARM64, "etc/agent.conf": b"shared"}
    assert contents(tmp_path, X86_64) == {"usr/bin/agent": FOR_X86_64, "etc/agent.conf": b"shared"}
