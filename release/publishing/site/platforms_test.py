import os
from pathlib import Path

from release.manifest import Artifact
from release.publishing.site.platforms import PLATFORMS, downloads
from services.lib.proc import run
from tools.formats.table import Format


def test_the_command_for_qemu_can_be_pasted(tmp_path: Path) -> None:
    """The arguments are those of a known good boot, even if the key has a comment with a comma."""
    (tmp_path / ".ssh").mkdir()
    (tmp_path / ".ssh/id_ed25519.pub").write_text("ssh-ed25519 AAAA anna@laptop, home\n")
    pasted = PLATFORMS[0].methods[0].commands.replace("FILE", "acme_1.0.0.qcow2")
    command = pasted.replace("qemu-system-x86_64", r"printf '%s\n'")
    env = {"HOME": str(tmp_path), "PATH": os.environ["PATH"]}
    argv = run(["sh", "-c", command], env=env).text.splitlines()
    assert argv[argv.index("-drive") + 1] == "file=acme_1.0.0.qcow2,if=virtio"
    key = "io.systemd.credential:ssh.authorized_keys.core=ssh-ed25519 AAAA"
    assert argv[-2:] == ["-smbios", f"type=11,value={key}"]


def test_main_file_comes_first() -> None:
    """For a network boot, the main file is the iPXE script."""
    files = [
        Artifact(f"a_1-pxe{end}", "0" * 64, 1, "pxe") for end in ("-root", "-vmlinuz", ".ipxe")
    ]
    row = Format("pxe", "pxe", "", "chain iPXE to FILE.ipxe", {})
    found = [
        method for platform in PLATFORMS for method in downloads(platform, files, {"pxe": row})
    ]
    assert [file.name for file in found[0].files] == [
        "a_1-pxe.ipxe",
        "a_1-pxe-root",
        "a_1-pxe-vmlinuz",
    ]
