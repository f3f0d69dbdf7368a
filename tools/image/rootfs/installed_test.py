import json
from dataclasses import replace

import pytest

from tools.elf.capability import capability_text, encode_capabilities
from tools.image.errors import ImageError
from tools.image.rootfs import first_boot, installed, removals, state_files, sysusers
from tools.image.rootfs.installed import Installed, Report
from tools.image.rootfs.sysusers import Accounts, User
from tools.image.tree.nodes import add_node, content, directory, file, symlink
from tools.install_lock import InstallLock
from tools.package_settings import FirstBoot

BASE = "g root 0\nu root 0:0\ng adm 4\n"
STATIC = sysusers.of_base_passwd(
    "root:*:0:0:root:/root:/bin/sh\nproxy:*:13:13:proxy:/bin:/x\n", "proxy:*:13:\n"
)
REPORT = Report(
    users=((User("db", 0, 0, "Data", "/var/lib/db", "/bin/sh"), "db"),),
    groups=("db",),
    members=(("db", "adm"),),
    packages=("db", "kmod"),
    static=STATIC,
)
IDS = InstallLock(users={"db": 300}, groups={"db": 300})


def tree_of(*nodes):
    tree = {}
    for node in nodes:
        add_node(tree, node)
    return tree


def layer_of(*nodes, report=REPORT):
    owned = (node if all(node.owner) else replace(node, owner=("root", "root")) for node in nodes)
    return Installed({node.path: node for node in owned}, report)


def accounts_with(own, ids=IDS):
    files = {"00-base.conf": BASE, "50-own.conf": own}
    generated = installed.accounts(REPORT, ids, sysusers.defined(files, {}))
    accounts = Accounts()
    sysusers.apply(accounts, files | {"zz.conf": generated.blob.read().decode()}, {})
    return accounts


def test_accounts_get_their_locked_ids_and_debians_static_ones():
    accounts = accounts_with("u agent 480:db\nm agent proxy\n")
    assert accounts.users["db"] == User("db", 300, 300, "Data", "/var/lib/db", "/bin/sh")
    assert (accounts.users["proxy"].uid, accounts.users["agent"].gid) == (13, 300)
    assert accounts.members["adm"] == {"db"}


def test_a_brand_that_translated_the_script_by_hand_keeps_its_account():
    own = 'u db 480 "Mine" /srv/db\nu proxy 481\n'
    accounts = accounts_with(own, InstallLock().with_fixed(*sysusers.fixed_ids(own)))
    assert (accounts.users["db"].uid, accounts.users["db"].home) == (480, "/srv/db")
    assert accounts.users["proxy"].uid == 481


def test_ids_are_also_found_in_a_containerfile():
    text = "RUN printf 'g db 481\\nu db 480:481\\n' >x && echo \"u agent 482\" >y\n# u no 1\n"
    assert sysusers.fixed_ids(text) == ({"db": 480, "agent": 482}, {"db": 481, "agent": 482})


@pytest.mark.parametrize(
    ("own", "ids", "problem"),
    [("", InstallLock(), "has no ID"), ("u db 480\n", IDS, "480 in sysusers.d")],
)
def test_an_account_without_its_locked_id_fails_the_build(own, ids, problem):
    with pytest.raises(ImageError, match=problem):
        accounts_with(own, ids)


def test_state_becomes_lines_that_change_nothing_that_exists():
    tree = tree_of(file("usr/lib/tmpfiles.d/own.conf", b"d /var/log/db 0700 db\n", "brand"))
    layer = layer_of(
        replace(directory("var/lib/db", "db", 0o750), owner=("db", "db")),
        replace(file("var/lib/db/my seed%", b"x", "db", 0o600), owner=("db", "adm")),
        directory("var/log/db", "db"),
        file("var/log/db/log", b"", installed.SCRIPTS),
        file("opt/db/run", b"#!/bin/sh\n", "db", 0o755),
        symlink("usr/local/bin/db", "/opt/db/run", installed.SCRIPTS),
    )
    installed.add_files(tree, layer, ())
    for node in state_files.nodes(layer.state.values(), tree):
        add_node(tree, node)
    assert content(tree, state_files.TMPFILES).decode().splitlines()[1:] == [
        "d /var/lib/db :0750 :db :db -",
        r"C /var/lib/db/my\x20seed%% :0600 :db :adm - /usr/share/factory/var/lib/db/my\x20seed%%",
        "f /var/log/db/log :0644 :root :root -",
    ]
    listed = json.loads(content(tree, state_files.FOLLOWING))
    assert listed["following"] == ["/var/local/bin", "/var/opt/db"]
    assert listed["entries"]["/var/lib/db"][::4] == ["dir", 0o750]
    assert tree["usr/share/factory/var/opt/db/run"].mode == 0o755
    assert not [path for path in tree if path.startswith(("var/", "opt/", "usr/local/"))]


@pytest.mark.parametrize(("listed", "winner"), [((), "overlay"), (("kmod",), "kmod")])
def test_only_a_listed_package_replaces_a_file_of_the_overlay(listed, winner):
    tree = tree_of(file("usr/sbin/modprobe", b"", "overlay"), file("etc/shells", b"", "overlay"))
    layer = layer_of(
        file("usr/sbin/modprobe", b"", "kmod"), file("etc/shells", b"z", installed.SCRIPTS)
    )
    installed.add_files(tree, layer, listed)
    assert (tree["usr/sbin/modprobe"].origin, content(tree, "etc/shells")) == (winner, b"z")


def test_an_init_script_gets_a_unit():
    tree, report = {}, replace(REPORT, enabled=("old.service",))
    installed.add_files(tree, layer_of(file("etc/init.d/old", b"", "db"), report=report), ())
    assert b"ExecStart=/etc/init.d/old start" in content(tree, "usr/lib/systemd/system/old.service")


def test_privileges_must_be_recorded():
    capable = ("security.capability", encode_capabilities("cap_net_raw,cap_bpf+ep"))
    assert capability_text(capable[1]) == "cap_net_raw,cap_bpf=ep"
    layer = layer_of(
        file("usr/bin/a", b"", "db", 0o4755),
        replace(file("usr/bin/b", b"", "db"), xattrs=(capable,)),
    )
    installed.require_allowed(layer, InstallLock(privileged=("/usr/bin/a", "/usr/bin/b")))
    with pytest.raises(ImageError, match="db gives /usr/bin/b privileges"):
        installed.require_allowed(layer, InstallLock(privileged=("/usr/bin/a",)))


def test_first_boot_files_leave_the_image_and_the_command_stays_text():
    rule = FirstBoot("key", ("/etc/db/keys", "/etc/*.pem"), 'echo "$x" 5% \\n', ("db.service",))
    paths = ("etc/db/keys/a", "etc/db/keys.conf", "etc/host.pem")
    layer = layer_of(*(file(path, b"", "db") for path in paths)).without([rule])
    assert list(layer.nodes) == ["etc/db/keys.conf"]
    unit, link = first_boot.units(rule)
    assert rb'ExecStart=/bin/sh -ec "echo \"$$x\" 5%% \\n"' in unit.blob.read()
    assert b"ConditionPathExistsGlob=|!/etc/*.pem" in unit.blob.read()
    assert link.path == "usr/lib/systemd/system/db.service.requires/first-boot-key.service"


def test_a_removal_takes_links_and_preset_lines_with_it():
    preset = "usr/lib/systemd/system-preset/10.preset"
    tree = tree_of(
        file("usr/bin/vim.tiny", b"", "vim-tiny"),
        symlink("usr/bin/vi", "vim.tiny", "tree.toml"),
        file("usr/bin/rkt", b"", "overlay"),
        file("usr/lib/systemd/system/gear.socket", b"", "overlay"),
        file(preset, b"enable gear.socket\nenable ssh.socket\n", "overlay"),
    )
    removals.remove(tree, {"vim-tiny"}, {"gear"})
    assert {path for path, node in tree.items() if node.blob or node.target} == {
        "usr/bin/rkt",
        preset,
    }
    assert content(tree, preset) == b"enable ssh.socket\n"


@pytest.mark.parametrize(
    ("packaged", "own", "result"),
    [(0o640, 0o644, 0o640), (0o640, 0o755, 0o750), (0o755, 0o644, 0o644), (0o4750, 0o755, 0o750)],
)
def test_the_overlay_keeps_the_owner_and_mode_of_a_packages_file(packaged, own, result):
    layer = layer_of(replace(file("etc/db", b"theirs", "db", packaged), owner=("root", "db")))
    node = installed.with_access(file("etc/db", b"ours", "brand", own), layer)
    assert (node.mode, node.owner, node.blob.read()) == (result, ("root", "db"), b"ours")
    other = file("etc/other", b"", "brand")
    assert installed.with_access(other, layer) == other
