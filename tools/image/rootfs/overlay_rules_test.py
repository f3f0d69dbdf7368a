from dataclasses import replace

import pytest

from tools.image.errors import ImageError
from tools.image.rootfs import apply, overlay_rules, overlays, state_files
from tools.image.tree.nodes import content, directory, file, symlink


def adjusted(node, lines=""):
    found = overlay_rules.with_access(node, list(overlay_rules.parse(lines)))
    return found.mode, *found.owner


def own(path, mode=0o644):
    return file(path, b"x", "brand", mode)


@pytest.mark.parametrize(
    ("path", "lines", "expected"),
    [
        ("etc/a/key", "z /etc/a/key 0640 root acme", (0o640, "root", "acme")),
        ("etc/a/key", "z /etc/a/* 0600", (0o600, "root", "root")),
        ("etc/a/b/key", "z /etc/a/* 0600", (0o644, "", "")),
        ("etc/a/b/key", "Z /etc/a ~0750 - acme", (0o640, "root", "acme")),
        ("etc/ab", "Z /etc/a 0700", (0o644, "", "")),
        ("etc/a b", "z '/etc/a b' - acme", (0o644, "acme", "root")),
        ("usr/lib/key", "z /lib/key 0400", (0o400, "root", "root")),
        ("opt/key", "z /var/opt/key 0400", (0o400, "root", "root")),
        ("etc/key", "# z /etc/key 0400\nd /etc/key 0400", (0o644, "", "")),
        ("var/spool/cron/crontabs/root", "", (0o600, "root", "root")),
        ("var/spool/cron/crontabs/core", "", (0o600, "core", "root")),
        ("home/core/.ssh/id_ed25519", "", (0o600, "core", "core")),
        ("root/.netrc", "", (0o600, "", "")),
        ("etc/wireguard/wg0.conf", "z /etc/wireguard/* 0640", (0o640, "root", "root")),
    ],
)
def test_a_file_gets_the_access_of_its_path_and_its_lines(path, lines, expected):
    assert adjusted(own(path), lines) == expected


def test_a_dash_keeps_what_the_package_gave_the_file():
    packaged = replace(own("etc/db.conf", 0o640), owner=("root", "db"))
    assert adjusted(packaged, "z /etc/db.conf - db -") == (0o640, "db", "db")


@pytest.mark.parametrize("fields", ["rw", "0600 1000 acme"])
def test_a_line_that_cannot_be_obeyed_is_an_error(fields):
    with pytest.raises(ImageError, match="/etc/key"):
        adjusted(own("etc/key"), f"z /etc/key {fields}")


def test_a_private_file_on_state_is_private_in_the_image_too():
    rules = list(overlay_rules.parse("z /var/a 0700 999 999\nz /var/key 0600"))
    nodes = [directory("var/a", "brand"), own("var/a/b"), own("var/key")]
    state = overlays.state([overlay_rules.with_access(node, rules) for node in nodes], {})
    tree = {}
    apply.overlay(tree, list(state_files.nodes(state.values(), tree)))
    assert tree["usr/share/factory/var/a"].mode == 0o700
    assert tree["usr/share/factory/var/key"].mode == 0o600
    assert b"d /var/a :0700 :999 :999 -" in content(tree, state_files.TMPFILES)


def test_links_in_the_image_are_made_and_the_others_are_left_to_the_machine():
    tree = {}
    base = [symlink("etc/localtime", "UTC", "base"), symlink("lib", "usr/lib", "base")]
    apply.overlay(tree, [*base, directory("usr/lib", "base"), directory("etc/folder", "base")])
    lines = (
        "L /etc/localtime - - - - Berlin\nL+ /lib/a - - - - b\nL /etc/folder - - - - c\n"
        "L /var/d - - - - e\nL /usr/local/f - - - - g\nL /etc/%H - - - - h\n"
    )
    found = overlay_rules.links(overlay_rules.parse(lines), tree)
    assert {node.path: node.target for node in found} == {
        "etc/localtime": "Berlin",
        "usr/lib/a": "b",
    }
