from dataclasses import replace

import pytest

from services.lib.release.architectures import ARM64, X86_64
from tools.image.errors import TreeError
from tools.image.rootfs import apply, overlays, state_files
from tools.image.tree.nodes import content, directory, file, symlink

FOR_X86_64, FOR_ARM64 = (b"\x7fELF" + bytes(14) + machine for machine in (b"\x3e\0", b"\xb7\0"))


def write(path, data):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(data)


def contents(folder, architecture):
    nodes = overlays.read(folder, folder / "overlay", architecture, "brand")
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


def placed(folder, *paths):
    """Return a tree with the base's links, and the nodes of an overlay with these files."""
    tree = {}
    links = {"lib": "usr/lib", "opt": "var/opt", "usr/local": "../var/local", "root": "var/root"}
    apply.overlay(tree, [directory("usr/lib", "base"), directory("var", "base")])
    apply.overlay(tree, [symlink(path, target, "base") for path, target in links.items()])
    for path in paths:
        write(folder / "overlay" / path, b"ours")
    nodes = overlays.read(folder, folder / "overlay", X86_64, "brand")
    return tree, overlays.through_links(nodes, tree)


def test_a_directory_does_not_replace_a_link_to_a_directory(tmp_path):
    tree, nodes = placed(tmp_path, "lib/systemd/system/a.service")
    apply.overlay(tree, nodes)
    assert tree["lib"].target == "usr/lib"
    assert content(tree, "usr/lib/systemd/system/a.service") == b"ours"


def test_files_on_state_reach_the_machine(tmp_path):
    paths = ("opt/a", "root/b", "usr/local/c", "var/spool/d", "var/www/index.html")
    tree, nodes = placed(tmp_path, *paths)
    packaged = {
        "var/spool": replace(directory("var/spool", "cron", 0o730), owner=("root", "crontab")),
        "var/www/index.html": file("var/www/index.html", b"theirs", "apache2"),
    }
    state = overlays.state(nodes, packaged)
    apply.overlay(tree, list(state_files.nodes(state.values(), tree)))
    assert {
        "C /var/root/b :0644 :root :root - /usr/share/factory/var/root/b",
        "d /var/spool :0730 :root :crontab -",
        "C /var/spool/d :0644 :root :root - /usr/share/factory/var/spool/d",
    } <= set(content(tree, state_files.TMPFILES).decode().splitlines())
    assert content(tree, "usr/share/factory/var/www/index.html") == b"ours"
