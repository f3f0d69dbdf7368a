from __future__ import annotations

import gzip
from dataclasses import replace

import pytest

from tools.image.errors import ImageError
from tools.image.rootfs import apply
from tools.image.rootfs.config import parse
from tools.image.rootfs.sysusers import Accounts, User
from tools.image.tree.nodes import Kind, Node, add_node, content, directory, file, symlink


def tree_of(*nodes: Node) -> dict[str, Node]:
    tree: dict[str, Node] = {}
    for node in nodes:
        add_node(tree, node)
    return tree


ACCOUNTS = Accounts(
    {"root": User("root", 0, 0), "bus": User("bus", 110, 110)}, {"root": 0, "bus": 9}
)


def test_links_directories_and_copies() -> None:
    tree = tree_of(file("usr/share/p", b"profile", "p"), directory("home", "p"))
    text = """
[[alternative]]
path = "/home"
target = "var/home"
reason = "r"
[[directory]]
path = "/etc/x/y"
reason = "r"
[[copy]]
path = "/etc/profile"
from = "/usr/share/p"
reason = "r"
"""
    apply.apply_tree_config(tree, parse(text, "t"))
    assert (tree["home"].kind, tree["home"].target) == (Kind.SYMLINK, "var/home")
    assert tree["etc/x/y"].kind is Kind.DIRECTORY
    assert content(tree, "etc/profile") == b"profile"


CHANGE = """
[[change]]
path = "/usr/lib/x.service"
from = "Before=a b"
to = "Before=b"
reason = "r"
"""


def test_change_replaces_text() -> None:
    tree = tree_of(file("usr/lib/x.service", b"[Unit]\nBefore=a b\n", "p"))
    apply.apply_tree_config(tree, parse(CHANGE, "t"))
    assert content(tree, "usr/lib/x.service") == b"[Unit]\nBefore=b\n"


def test_change_reaches_into_a_compressed_file() -> None:
    tree = tree_of(file("usr/lib/x.gz", gzip.compress(b"Before=a b"), "p"))
    apply.apply_tree_config(tree, parse(CHANGE.replace("x.service", "x.gz"), "t"))
    assert gzip.decompress(content(tree, "usr/lib/x.gz")) == b"Before=b"


def test_every_rule_that_matches_nothing_is_named() -> None:
    tree = tree_of(file("usr/lib/x.service", b"[Unit]\nBefore=b\n", "p"), file("etc/a", b"", "p"))
    text = f"""
    remove = [{{pattern = "/etc/a", reason = "r"}}, {{pattern = "/etc/b*", reason = "r"}}]
    restore = [{{pattern = "/etc/c", reason = "r"}}]
    copy = [{{path = "/etc/d", from = "/usr/d", reason = "r"}}]
    {CHANGE}{CHANGE.replace("x.service", "y.service")}"""
    assert apply.apply_tree_config(tree, parse(text, "t")) == [
        "t: [[restore]] /etc/c matches no file of a package",
        "t: [[remove]] /etc/b* matches no file",
        "t: [[copy]] /etc/d: there is no /usr/d",
        "t: [[change]] /usr/lib/x.service does not have 'Before=a b' exactly once",
        "t: [[change]] /usr/lib/y.service does not have 'Before=a b' exactly once",
    ]
    assert "etc/a" not in tree


def test_the_overlay_wins() -> None:
    tree = tree_of(file("etc/a", b"theirs", "p"))
    apply.overlay(tree, [file("etc/a", b"ours", "us"), directory("etc", "us", 0o700)])
    assert content(tree, "etc/a") == b"ours"
    assert tree["etc"].mode == 0o755


def test_overlay_replaces_directory_without_files() -> None:
    tree = tree_of(directory("usr/local/bin", "p"))
    apply.overlay(tree, [symlink("usr/local", "../var/local", "us")])
    assert sorted(tree) == ["", "usr", "usr/local"]


def test_overlay_does_not_replace_directory_with_files() -> None:
    tree = tree_of(file("opt/a/b", b"", "p"))
    with pytest.raises(ImageError, match=r"/opt from us .* contains /opt/a/b \(p\)"):
        apply.overlay(tree, [symlink("opt", "var/opt", "us")])


def test_hard_links_keep_the_old_content() -> None:
    tree = tree_of(file("a", b"old", "p"), Node("b", Kind.HARDLINK, 0o644, target="a"))
    apply.overlay(tree, [file("a", b"new", "us")])
    assert (content(tree, "a"), content(tree, "b")) == (b"new", b"old")


def test_owner_names_override_ids() -> None:
    node = replace(file("x", b"", "p"), uid=5, gid=6, owner=("bus", "bus"))
    tree = tree_of(node)
    apply.resolve_owners(tree, ACCOUNTS, parse("", "t"))
    assert (tree["x"].uid, tree["x"].gid) == (110, 9)


def test_error_lists_all_unknown_owners() -> None:
    tree = tree_of(
        replace(file("x", b"", "p"), owner=("who", "root")),
        replace(file("y", b"", "q"), owner=("root", "what")),
    )
    with pytest.raises(ImageError, match=r"(?s)/x \(p\) belongs to who:root.*/y \(q\)"):
        apply.resolve_owners(tree, ACCOUNTS, parse("", "t"))


def test_modes_from_the_table() -> None:
    tree = tree_of(file("etc/s", b"", "p"))
    row = '[[mode]]\npath = "/etc/s"\nmode = "0440"\nowner = "root:bus"\nreason = "r"\n'
    apply.resolve_owners(tree, ACCOUNTS, parse(row, "t"))
    assert (tree["etc/s"].mode, tree["etc/s"].gid) == (0o440, 9)
    with pytest.raises(ImageError, match="no such path"):
        apply.resolve_owners(tree_of(file("other", b"", "p")), ACCOUNTS, parse(row, "t"))


@pytest.mark.parametrize(
    ("target", "allowed", "lines"),
    [
        pytest.param("real", [], 0, id="target exists"),
        pytest.param("/dev/null", [], 0, id="exists at run time"),
        pytest.param("../run/x", [], 0, id="relative into run"),
        pytest.param("gone", [], 1, id="missing"),
        pytest.param("gone", ["etc/l*"], 0, id="allowed"),
        pytest.param("real", ["etc/l*"], 1, id="unused pattern"),
        pytest.param("link", [], 1, id="loop"),
    ],
)
def test_dangling_links(target: str, allowed: list[str], lines: int) -> None:
    tree = tree_of(file("etc/real", b"", "p"), symlink("etc/link", target, "p"))
    assert len(apply.dangling_links(tree, allowed)) == lines
