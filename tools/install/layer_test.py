from dataclasses import replace
from pathlib import Path

from tools.image.rootfs import installed
from tools.image.tree.nodes import add_node, directory, file, symlink
from tools.install import choice, layer, rules

RULES = rules.load(rules.DIRECTORY)
PASSWD, GROUP = b"root:x:0:0::/root:/bin/sh\n", b"root:x:0:\nadm:x:4:\n"


def tree(*nodes, passwd=b"", group=b""):
    found = {}
    accounts = file("etc/passwd", PASSWD + passwd, ""), file("etc/group", GROUP + group, "")
    for node in (*accounts, file("etc/shells", b"sh\n", ""), directory("var/lib/misc", ""), *nodes):
        add_node(found, node)
    return found


def install(*nodes, own=(), **accounts):
    return layer.difference(tree(), tree(*nodes, **accounts), RULES, own)


def test_the_layer_has_changes_and_all_directories_of_var():
    nodes = install(file("usr/bin/db", b"x", "db"), file("etc/shells", b"sh\nzsh\n", "")).nodes
    assert {path: node.origin for path, node in nodes.items() if node.blob} == {
        "usr/bin/db": "db",
        "etc/shells": installed.SCRIPTS,
    }
    assert "var/lib/misc" in nodes
    assert "etc/shells" not in install().nodes


def test_the_layer_has_debians_links_in_var():
    base = tree(symlink("var/lock", "/run/lock", "base-files"))
    assert layer.difference(base, base, RULES, ()).nodes["var/lock"].target == "/run/lock"


def test_owners_and_accounts_are_recorded_by_name(tmp_path):
    data = replace(directory("var/lib/db", "db", 0o750), uid=123, gid=124)
    passwd, group = (
        b"db:x:123:124:Database,,,:/var/lib/db:/bin/bash\n",
        b"db:x:124:\nssl:x:125:db\n",
    )
    result = install(data, passwd=passwd, group=group)
    assert result.nodes["var/lib/db"].owner == ("db", "db")
    assert (result.nodes["var/lib/db"].uid, result.nodes["var/lib/db"].gid) == (0, 0)
    ((user, primary),) = result.report.users
    assert (user.name, user.gecos, user.home, primary) == ("db", "Database", "/var/lib/db", "db")
    assert (result.report.groups, result.report.members) == (("db", "ssl"), (("db", "ssl"),))
    assert "etc/passwd" not in result.nodes
    installed.write(result, tmp_path, 0)
    assert installed.load(tmp_path).report == result.report


def test_enabled_units_are_reported_and_masks_are_kept():
    result = install(
        file("usr/lib/systemd/system/db.service", b"", "db"),
        symlink("etc/systemd/system/multi-user.target.wants/db.service", "/x", ""),
        symlink("etc/systemd/system/alias.service", "/usr/lib/systemd/system/db.service", ""),
        symlink("etc/systemd/system/masked.service", "/dev/null", ""),
        symlink("etc/rc2.d/S01db", "../init.d/db", ""),
        symlink("etc/rc2.d/S01old", "../init.d/old", ""),
        file("etc/systemd/system/own.service", b"[Service]\n", "own"),
    )
    assert result.report.enabled == ("db.service", "old.service")
    assert {path for path in result.nodes if path.endswith(".service")} == {
        "etc/systemd/system/masked.service",
        "usr/lib/systemd/system/db.service",
        "usr/lib/systemd/system/own.service",
    }


def test_the_state_of_the_installation_stays_out():
    nodes = install(
        file("var/lib/dpkg/status", b"x", ""),
        file("var/log/db.log", b"installed at noon", ""),
        file("usr/share/doc/db/README", b"x", "db"),
        file("usr/share/doc/own/README", b"x", "own"),
        file("usr/share/perl5/Db.pm", b"x", "db"),
        own={"own"},
    ).nodes
    assert {path: node.blob.size for path, node in nodes.items() if node.blob} == {
        "var/log/db.log": 0,
        "usr/share/doc/own/README": 1,
        "usr/share/perl5/Db.pm": 1,
    }


def test_dependencies_come_first_also_through_virtual_packages_and_cycles():
    controls = {
        "app": {"pre-depends": "adduser", "depends": "mta | gone, lib (>= 1)"},
        "adduser": {},
        "postfix": {"provides": "mta"},
        "lib": {"depends": "app"},
        "unrelated": {},
    }
    assert choice.with_dependencies(["app", "gone"], controls) == [
        "adduser",
        "postfix",
        "lib",
        "app",
    ]


def test_each_first_boot_rule_has_its_script():
    scripts = {path.name for path in Path(rules.DIRECTORY, "first-boot").iterdir()}
    assert scripts == {rule.name for rule in RULES.first_boot}
